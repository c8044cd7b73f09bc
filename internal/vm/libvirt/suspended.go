package libvirt

import (
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Suspension says why a domain cannot be asked to shut down although its guest has state in memory,
// and returns a hint that helps. Both are empty if the domain runs, is starting or is simply off.
func (d *Domain) Suspension() (problem, hint string) {
	const lost = ", so the contents of its memory would be lost"
	name := shell.Quote(d.Name)
	saved, start, wake, destroy, resume := "the VM has a managed save image", "virsh start ", "virsh dompmwakeup ", "virsh destroy ", "virsh resume "
	if d.Kind == vm.Proxmox {
		saved, start, wake, destroy, resume = "the VM is hibernated", "qm start ", "qm resume ", "qm stop ", "qm resume "
	}
	switch {
	case d.Starting:
		return "", ""
	case d.Saved:
		return saved + lost, "start the VM first: " + start + name
	case d.Asleep:
		return "the guest is suspended to RAM" + lost, "wake the VM first: " + wake + name
	case d.Panicked:
		return "the guest has crashed and cannot shut down", "power the VM off first: " + destroy + name
	case d.State == Paused:
		return "the VM is paused" + lost, "resume the VM first: " + resume + name
	}
	return "", ""
}
