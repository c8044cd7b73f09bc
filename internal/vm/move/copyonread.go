package move

import (
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// vetCopyOnRead refuses the live release of a disk with copy_on_read. A pivot leaves libvirt's
// copy-on-read filter on the old storage, which QEMU then cannot close. Once the group is gone,
// QEMU hangs at the guest's shutdown while it tries to connect to the export again.
func (m *mover) vetCopyOnRead(d *libvirt.Domain, p *plan) error {
	if d.State == libvirt.Off {
		return nil
	}
	for _, k := range p.Disks {
		if driver := attached(d.Live, k.Target).Driver; driver != nil && driver.CopyOnRead == "on" {
			return refusal("shut the VM down (virsh shutdown "+shell.Word(m.name)+") and run this command again",
				"disk %s has copy_on_read, and libvirt cannot switch such a disk to other storage while %s is running", k.Target, m.name)
		}
	}
	return nil
}
