package vm

// Held is the state of a machine that home does not start, because its domain has other disks
// than the definition that came back.
const Held = "held"

// The values of adminv1.Machine.ProblemKind, on which the commands and the libvirt hook decide.
const (
	ProblemHalfMerged    = "half-merged"    // a disk has lost its overlay without a pivot
	ProblemStaleOverlays = "stale-overlays" // the machine is Held, and the other site has written to its disks
	ProblemOther         = "other"
)
