package runner

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Finding is a problem of a VM and its fix. The zero value means that there is no problem.
type Finding struct {
	Problem string `json:"problem"`
	Hint    string `json:"hint"`
}

// Observation is the current state of a VM, as far as it matters for leaving its runner.
type Observation struct {
	UnprotectedDisk Finding `json:"astray,omitzero"`
	OffAfter        int     `json:"off_after,omitempty"` // the Order.Start after which it was switched off

	// Suspended says that the guest has state in memory and cannot be asked to shut down.
	Suspended Finding `json:"suspended,omitzero"`
}

func (m *machine) look(ctx context.Context) (Observation, error) {
	d, err := m.inspect(ctx)
	s := Observation{UnprotectedDisk: m.unprotectedDisk(d)}
	if d != nil {
		problem, hint := d.Suspension()
		if d.Saved { // Only the runner's own start is sure to serve the disks.
			hint = "start the VM first: redoubt vm start " + m.group
		}
		s.Suspended = Finding{problem, vm.Printable(hint)}
	}
	if err == nil && isOff(d) && !m.crashed(d) {
		s.OffAfter = m.Started
	}
	return s, err
}

// unprotectedDisk finds a disk of a production VM whose writes, now or after the next start, do
// not go to its export.
func (m *machine) unprotectedDisk(d *libvirt.Domain) Finding {
	if d == nil || m.Test != "" {
		return Finding{}
	}
	return m.r.backend.unprotectedDisk(m, d)
}

func unprotected(d *libvirt.Domain, target, what, hint string) Finding {
	return Finding{vm.Printable(fmt.Sprintf("disk %s of VM %s %s, so writes to it are not replicated back to the protected host", target, d.Name, what)), vm.Printable(hint)}
}

func (libvirtBackend) unprotectedDisk(m *machine, d *libvirt.Domain) Finding {
	for _, domain := range []*libvirtxml.Domain{d.Live, d.Config} {
		scope := "--config"
		if !isOff(d) && domain == d.Live {
			scope = "--live"
		}
		for _, disk := range domain.Devices.Disks {
			what, hint := m.checkDisk(disk, scope)
			if what != "" {
				return unprotected(d, disk.Target.Dev, what, hint)
			}
		}
	}
	return Finding{}
}

// isEmpty reports whether a drive has no medium.
func isEmpty(s *libvirtxml.DomainDiskSource) bool {
	return s == nil || s.File != nil && s.File.File == ""
}

// checkDisk returns why the writes to a disk do not reach its export, and the fix.
func (m *machine) checkDisk(disk libvirtxml.DomainDisk, scope string) (what, hint string) {
	exported := libvirt.IsExport(disk.Source, m.r.socket(m.id))
	name := shell.Quote(m.Domain)
	which := name + " " + disk.Target.Dev
	switch {
	case exported && !libvirt.IsPlain(disk):
		return "has a slice, encryption or a format that the host's VM lacks", "undo that change with virsh edit " + name
	case disk.ReadOnly != nil, isEmpty(disk.Source), exported && disk.Mirror == nil:
		return "", ""
	case exported:
		return "is being copied to other storage", "cancel the copy: virsh blockjob " + which + " --abort"
	case libvirt.IsOverlay(disk, m.r.socket(m.id)):
		return "is a snapshot overlay", "merge the overlay while the VM is running: virsh blockcommit " + which + " --active --pivot"
	}
	if export, ok := m.Exports[disk.Target.Dev]; ok {
		return "no longer uses its NBD export", fmt.Sprintf("with the VM off, copy the data back with qemu-img convert -n -O raw IMAGE 'nbd+unix:///%s?socket=%s', and point the disk's <source> element at that NBD export again with virsh edit %s", export, m.r.socket(m.id), name)
	}
	return "is not protected", "copy the data that you need to a protected disk, then run virsh detach-disk " + which + " " + scope
}
