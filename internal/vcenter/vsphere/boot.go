package vsphere

import (
	"context"
	"os"
	"slices"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func (s *session) bootImage(ctx context.Context, ref vcenter.Ref, file string) error {
	image, err := os.Open(file)
	if err != nil {
		return fail(vcenter.ErrInvalid, "build the rescue image again", "%v", err)
	}
	defer image.Close()
	m, err := s.locate(ctx, ref)
	if err != nil {
		return err
	}
	if !m.off() {
		if m.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn && m.imageDrive() != nil {
			return nil
		}
		return fail(vcenter.ErrRunning, "power it off, and try again", "VM %s is running or suspended", m.Name)
	}
	store, err := s.checkBoot(ctx, m)
	if err != nil {
		return err
	}
	change, err := m.insert(store.path.String())
	if err != nil {
		return err
	}
	if err := s.upload(ctx, store, image); err != nil {
		return err
	}
	s.changed(m, vcenter.ChangeUpload, store.path.String())

	// VMware tries only the devices in the order, so the disks follow for the boot after the rescue.
	order := slices.DeleteFunc(bootOf(m).Order, func(d vcenter.BootDevice) bool { return d.Type == object.DeviceTypeCdrom })
	if len(order) == 0 {
		for _, disk := range sortedByKey(m.devices().SelectByType((*types.VirtualDisk)(nil))) {
			order = append(order, vcenter.BootDevice{Type: object.DeviceTypeDisk, Key: disk.GetVirtualDevice().Key})
		}
	}
	if err := s.reconfigure(ctx, m, slices.Insert(order, 0, vcenter.BootDevice{Type: object.DeviceTypeCdrom}), change); err != nil {
		return err
	}
	s.changed(m, vcenter.ChangeAttach, store.path.String())
	return s.start(ctx, m)
}

func (s *session) restoreBoot(ctx context.Context, ref vcenter.Ref, saved vcenter.Boot) error {
	m, err := s.locate(ctx, ref)
	if err != nil {
		return err
	}
	drive := m.imageDrive()
	order := slices.DeleteFunc(slices.Clone(saved.Order), func(d vcenter.BootDevice) bool { return d.Key != 0 && m.devices().FindByKey(d.Key) == nil })
	if drive != nil || !slices.Equal(order, bootOf(m).Order) {
		if err := s.restoreDrive(ctx, m, drive, order, saved.Drives); err != nil {
			return err
		}
		s.changed(m, vcenter.ChangeRestoreBoot, "")
	}
	store, err := s.storeOf(ctx, m)
	if err != nil {
		return err
	}
	if drive != nil {
		store.path.FromString(driveOf(drive).Name) // The VM may have moved to another datastore.
	}
	deleted, err := s.remove(ctx, store)
	if deleted {
		s.changed(m, vcenter.ChangeDeleteImage, store.path.String())
	}
	return err
}

// restoreDrive sets the boot order, and takes the rescue image out of drive, which may be nil. The VM
// cannot start before that is done, so if vCenter refuses, restoreDrive asks for less: first for an empty
// drive instead of the saved one, and then for that alone.
func (s *session) restoreDrive(ctx context.Context, m machine, drive *types.VirtualCdrom, order []vcenter.BootDevice, saved []vcenter.Drive) error {
	if drive == nil {
		return s.reconfigure(ctx, m, order)
	}
	refused := func(err error) bool { return err != nil && !s.passing(err) }
	err := s.reconfigure(ctx, m, order, m.eject(drive, saved))
	if !refused(err) {
		return err
	}
	if err = s.reconfigure(ctx, m, order, emptied(drive)); refused(err) {
		if s.apply(ctx, m, types.VirtualMachineConfigSpec{DeviceChange: []types.BaseVirtualDeviceConfigSpec{emptied(drive)}}) != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if i := slices.IndexFunc(saved, func(d vcenter.Drive) bool { return d.Key == drive.Key }); i >= 0 && saved[i].Name != "" {
		s.changed(m, vcenter.ChangeEmptyDrive, saved[i].Name)
	}
	return err // It is nil unless the order is still wrong.
}

// reconfigure sets the boot order and changes the drive in one step, so that an interruption never
// leaves one without the other.
func (s *session) reconfigure(ctx context.Context, m machine, order []vcenter.BootDevice, changes ...types.BaseVirtualDeviceConfigSpec) error {
	return s.apply(ctx, m, types.VirtualMachineConfigSpec{DeviceChange: changes, BootOptions: &types.VirtualMachineBootOptions{BootOrder: bootOrder(order)}})
}

func (s *session) apply(ctx context.Context, m machine, spec types.VirtualMachineConfigSpec) error {
	task, err := m.api.Reconfigure(ctx, spec)
	if err == nil {
		err = s.wait(ctx, task, func() error { return s.answer(ctx, m) })
	}
	return err
}

// answer overrides the guest's lock on the CD drive if the VM asks about it. Any other question is an
// error, because the task would wait for ever.
func (s *session) answer(ctx context.Context, m machine) error {
	var now mo.VirtualMachine
	if err := s.get(ctx, m.Self, &now, "runtime.question"); err != nil || now.Runtime.Question == nil {
		return err
	}
	question := now.Runtime.Question
	if slices.ContainsFunc(question.Message, func(m types.VirtualMachineMessage) bool { return m.Id == "msg.cdromdisconnect.locked" }) {
		for _, choice := range question.Choice.ChoiceInfo {
			if c := choice.GetElementDescription(); c.Label == "button.yes" || c.Label == "Yes" {
				return m.api.Answer(ctx, question.Id, c.Key)
			}
		}
	}
	return fail(vcenter.ErrRefused, "answer it in the vSphere Client, and try again", "VM %s waits for the answer to a question: %s", m.Name, question.Text)
}

func bootOf(m machine) (boot vcenter.Boot) {
	for _, drive := range m.drives() {
		boot.Drives = append(boot.Drives, driveOf(drive))
	}
	if m.Config.BootOptions == nil {
		return boot
	}
	for _, entry := range m.Config.BootOptions.BootOrder {
		switch e := entry.(type) {
		case *types.VirtualMachineBootOptionsBootableCdromDevice:
			boot.Order = append(boot.Order, vcenter.BootDevice{Type: object.DeviceTypeCdrom})
		case *types.VirtualMachineBootOptionsBootableFloppyDevice:
			boot.Order = append(boot.Order, vcenter.BootDevice{Type: object.DeviceTypeFloppy})
		case *types.VirtualMachineBootOptionsBootableDiskDevice:
			boot.Order = append(boot.Order, vcenter.BootDevice{Type: object.DeviceTypeDisk, Key: e.DeviceKey})
		case *types.VirtualMachineBootOptionsBootableEthernetDevice:
			boot.Order = append(boot.Order, vcenter.BootDevice{Type: object.DeviceTypeEthernet, Key: e.DeviceKey})
		}
	}
	return boot
}

func bootOrder(order []vcenter.BootDevice) (entries []types.BaseVirtualMachineBootOptionsBootableDevice) {
	for _, d := range order {
		switch d.Type {
		case object.DeviceTypeCdrom:
			entries = append(entries, &types.VirtualMachineBootOptionsBootableCdromDevice{})
		case object.DeviceTypeFloppy:
			entries = append(entries, &types.VirtualMachineBootOptionsBootableFloppyDevice{})
		case object.DeviceTypeDisk:
			entries = append(entries, &types.VirtualMachineBootOptionsBootableDiskDevice{DeviceKey: d.Key})
		case object.DeviceTypeEthernet:
			entries = append(entries, &types.VirtualMachineBootOptionsBootableEthernetDevice{DeviceKey: d.Key})
		}
	}
	if len(entries) == 0 { // An empty list changes nothing. An entry without a type clears the order.
		entries = append(entries, &types.VirtualMachineBootOptionsBootableDevice{})
	}
	return entries
}
