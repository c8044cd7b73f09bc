package home

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
)

// refreshEvery is how often a definition is compared with its disk, and a status is reported,
// although nothing seems to have changed.
const refreshEvery = 10 * time.Minute

// publish writes the domain's definition if it has changed. That of a domain which has left the
// group's disks, or one of them, is not theirs: they keep the last one.
func (k *Reconciler) publish(ctx context.Context, d *libvirt.Domain) (err error) {
	def := &vm.Definition{Name: d.Name, XML: d.XML}
	if d.Kind == vm.Proxmox {
		def = &vm.Definition{Kind: d.Kind, Name: d.Name, Config: d.XML}
	}
	for _, disk := range d.Config.Devices.Disks {
		name, _ := k.nameOf(disk)
		if k.isMember(name) && !k.detached(d, name) {
			def.Disks = append(def.Disks, vm.Disk{Name: name, Target: disk.Target.Dev})
		}
	}
	if err := k.records.change(func(r *record) { r.observe(d, k.host.Now()) }); err != nil {
		return err
	}
	if def.Media, err = k.findMedia(ctx, d); err != nil {
		return err
	}
	k.offerToAddressWatcher(d)
	last := k.records.now().LastRun
	if err := k.refreshTPM(ctx, d); err != nil {
		return err
	}
	state, missing := k.locateState(d)
	if def.Observed = (&vm.Observed{Missing: missing, Differences: unsavedHardware(d), Addresses: k.records.now().Addresses}); last != nil {
		def.Observed.Firmware, def.Observed.Agent = last.Firmware, last.Agent
	}
	boot := d.Config.OS
	files := append(slices.Sorted(maps.Values(state.Files())), boot.Kernel, boot.Initrd, boot.DTB)
	for _, m := range def.Media {
		files = append(files, m.Path)
	}
	mark := fingerprint(def, files, k.host.Now()) + fmt.Sprint(k.group.Members(), k.tpm.serial)
	if d.Kind == vm.Proxmox { // each start writes the cloud-init drive, which need not be a file
		mark += fmt.Sprint(d.Run)
	}
	if k.group.Captured() && !k.capture.defined.Load() {
		k.published = ""
	}
	if joining := len(k.group.Disks()) > len(k.group.Members()); joining && len(def.Disks) == 0 {
		k.capture.defined.Store(true) // a disk that replaces all others can join only through cuts
	}
	if len(def.Disks) == 0 || mark == k.published {
		return nil
	}
	if !k.group.Captured() && k.hasLeft(d) {
		k.published = mark
		return nil
	}
	if k.group.Captured() && d.Kind == vm.Libvirt {
		versions, err := k.libvirt.Versions(ctx)
		if err != nil {
			return err
		}
		def.Observed.CaptureLimits = snapshot.Limits(versions, len(def.Disks))
	}
	def.State, err = state.Load()
	for into, path := range map[*[]byte]string{&def.Kernel: boot.Kernel, &def.Initrd: boot.Initrd, &def.DTB: boot.DTB} {
		if path != "" && err == nil {
			*into, err = os.ReadFile(path)
		}
	}
	if err != nil {
		return &redoubt.Error{Op: "copy the definition of VM", Object: d.Name, Err: err,
			Hint: "recovery points keep the VM's previous definition until redoubtd can read the file; its systemd unit hides /tmp and /var/tmp from it"}
	}
	expected := expectedState(d, last, state)
	if len(k.tpm.state) > 0 {
		def.TPM = map[string][]byte{vm.ProxmoxTPM: k.tpm.state}
	} else if k.tpm.err != nil {
		expected.TPM = vm.ProxmoxTPM
	}
	k.keepLastState(def, expected)
	k.loadCloudInit(ctx, d, def)
	loadMedia(def, k.read)
	if err := k.write(ctx, def); err != nil {
		return err
	}
	k.published = mark
	k.capture.defined.Store(true)
	return nil
}

// Prepare writes a captured VM's definition before its group runs. The definition is then compared
// with the secondary site like the other disks; written later, all of it would be sent.
func (k *Reconciler) Prepare(ctx context.Context) {
	k.turn.Lock()
	defer k.turn.Unlock()
	if !k.group.Captured() || k.group.MayWrite() != nil {
		return
	}
	if d, err := k.findCaptured(ctx); err == nil {
		_ = k.publish(ctx, d) // the first round tries again, and reports the error
	}
}

// keepLastState gives def the last copy of the expected state that it lacks. It goes by what was read,
// because a file can disappear between a look at it and the read.
func (k *Reconciler) keepLastState(def *vm.Definition, expected vm.StatePaths) {
	lacksNVRAM, lacksTPM := expected.NVRAM != "" && len(def.NVRAM) == 0, expected.TPM != "" && len(def.TPM) == 0
	if !lacksNVRAM && !lacksTPM {
		return
	}
	last, err := k.read()
	if err != nil {
		return // there is no copy
	}
	if lacksNVRAM {
		def.NVRAM = last.NVRAM
	}
	if lacksTPM {
		def.TPM = last.TPM
	}
}

func (k *Reconciler) isMember(name string) bool {
	return slices.ContainsFunc(k.group.Members(), func(m redoubt.Disk) bool { return m.Name == name })
}

// hasLeft reports whether an overlay or another image has taken the place of a protected disk.
func (k *Reconciler) hasLeft(d *libvirt.Domain) bool {
	last, err := k.read()
	if err != nil {
		return false
	}
	for _, now := range k.disks(d.Config) {
		if now.Missed &&
			slices.ContainsFunc(last.Disks, func(was vm.Disk) bool { return was.Target == now.Target && k.isMember(was.Name) }) {
			return true
		}
	}
	return false
}

// fingerprint changes when def or one of the files does, without reading them.
func fingerprint(def *vm.Definition, files []string, now time.Time) string {
	mark := fmt.Sprint(now.Truncate(refreshEvery).Unix(), def.Disks, def.Text(), def.Media, def.Observed)
	for _, path := range files {
		var st unix.Stat_t
		if unix.Stat(path, &st) == nil {
			// Programs such as cp -p restore the modification time, but cannot set the change time.
			mark += fmt.Sprint(path, st.Size, st.Ino, st.Mtim, st.Ctim)
			if now.Sub(time.Unix(st.Ctim.Unix())).Abs() < time.Second { // another write may get the same time
				mark += now.String()
			}
		}
	}
	return mark
}

func (k *Reconciler) read() (*vm.Definition, error) {
	v, ok := k.group.Volume(vm.DefinitionDisk)
	if !ok {
		return nil, vm.ErrNoDefinition
	}
	return vm.Read(vm.OnVolume(v))
}

func (k *Reconciler) write(ctx context.Context, def *vm.Definition) error {
	v, ok := k.group.Volume(vm.DefinitionDisk)
	if !ok {
		return fmt.Errorf("disk %s: %w", vm.DefinitionDisk, redoubt.ErrNotFound)
	}
	if k.group.Captured() { // each host of a cluster starts with an empty disk
		if err := vm.Prefill(vm.OnVolume(v), def); err != nil {
			return err
		}
	}
	if err := vm.Write(vm.OnVolume(v), def); err != nil {
		return err
	}
	return v.Flush(ctx)
}
