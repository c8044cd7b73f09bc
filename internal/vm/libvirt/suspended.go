package libvirt

import "github.com/redoubt-dr/redoubt/internal/base/shell"

// Suspension says why a domain cannot be asked to shut down although its guest has state in memory,
// and returns a hint that helps. Both are empty if the domain runs, is starting or is simply off.
func (d *Domain) Suspension() (problem, hint string) {
	const lost = ", and what it has in memory would be lost"
	name := shell.Quote(d.Name)
	switch {
	case d.Starting:
		return "", ""
	case d.Saved:
		return "it is saved" + lost, "let it run first: virsh start " + name
	case d.Asleep:
		return "its guest is asleep" + lost, "wake it first: virsh dompmwakeup " + name
	case d.Panicked:
		return "its guest has crashed and cannot shut down", "turn it off first: virsh destroy " + name
	case d.State == Paused:
		return "it is paused" + lost, "let it run first: virsh resume " + name
	}
	return "", ""
}
