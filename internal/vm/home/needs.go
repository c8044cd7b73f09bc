package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// probeStart opens or looks up what the domain needs to start. d is nil if it could not be
// inspected, for the reason in unseen.
func (k *Reconciler) probeStart(ctx context.Context, d *libvirt.Domain, unseen error) (r Readiness) {
	if d == nil {
		addLine(&r.Lacks, "%v", unseen)
		return r
	}
	for _, nic := range d.Config.Devices.Interfaces {
		if err := k.probeInterface(ctx, nic.Source); err != nil {
			addLine(&r.Lacks, "%v", err)
		}
	}
	files := storage.NewHost(k.virt, "")
	open := func(what, path string) {
		if !filepath.IsAbs(path) {
			return
		}
		err := files.CheckFile(ctx, path)
		if errors.Is(err, fs.ErrPermission) && libvirt.HasOwnUser(d.Config) {
			addLine(&r.Risks, "%s: %v", what, err)
		} else if err != nil {
			addLine(&r.Lacks, "%s: %v", what, err)
		}
	}
	for _, disk := range d.Config.Devices.Disks {
		if libvirt.IsOverlay(disk, k.socket) {
			addLine(&r.Lacks, "disk %s is a snapshot overlay, so the VM will not be started until you pass the output of redoubt vm definition to virsh define", disk.Target.Dev)
			continue
		}
		if disk.Source == nil || disk.Source.StartupPolicy == "optional" {
			continue
		}
		for _, layer := range libvirt.Layers(disk) {
			path, err := k.virt.PathOf(ctx, layer)
			if err != nil {
				addLine(&r.Lacks, "drive %s: %v", disk.Target.Dev, err)
			}
			// Proxmox creates the device of a volume when it starts the VM.
			if inactive := d.Kind == vm.Proxmox && layer.Volume != nil && strings.HasPrefix(path, "/dev/"); !inactive {
				open("drive "+disk.Target.Dev, path)
			}
		}
	}
	open("emulator", d.Config.Devices.Emulator)
	if boot := d.Config.OS; boot != nil {
		open("kernel", boot.Kernel)
		open("initrd", boot.Initrd)
		open("device tree", boot.DTB)
		if boot.Loader != nil {
			open("firmware", boot.Loader.Path)
		}
	}
	for _, path := range passedThrough(d.Config.Devices) {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			addLine(&r.Lacks, "%s is passed through to the VM, but was not found", path)
		}
	}
	return r
}

func (k *Reconciler) probeInterface(ctx context.Context, s *libvirtxml.DomainInterfaceSource) error {
	find := func(kind, name string) error {
		if !k.virt.HasInterface(ctx, name) {
			return fmt.Errorf("the network %s %s was not found", kind, name)
		}
		return nil
	}
	switch {
	case s == nil:
	case s.Network != nil:
		problem, err := k.libvirt.NetworkProblem(ctx, s.Network.Network)
		if problem != "" {
			return errors.New(problem)
		}
		return err
	case s.Bridge != nil:
		return find("bridge", s.Bridge.Bridge)
	case s.Direct != nil:
		return find("interface", s.Direct.Dev)
	}
	return nil
}

// passedThrough returns the paths of the host's directories and PCI devices that a guest uses.
func passedThrough(devices *libvirtxml.DomainDeviceList) (paths []string) {
	for _, shared := range devices.Filesystems {
		if s := shared.Source; s != nil && s.Mount != nil && s.Mount.Dir != "" {
			paths = append(paths, s.Mount.Dir)
		}
	}
	value := func(n *uint) uint { return *cmp.Or(n, new(uint)) }
	for _, device := range devices.Hostdevs {
		if pci := device.SubsysPCI; pci != nil && pci.Source != nil && pci.Source.Address != nil {
			a := pci.Source.Address
			paths = append(paths, fmt.Sprintf("/sys/bus/pci/devices/%04x:%02x:%02x.%x", value(a.Domain), value(a.Bus), value(a.Slot), value(a.Function)))
		}
	}
	return paths
}
