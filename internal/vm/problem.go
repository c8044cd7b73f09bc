package vm

import "strings"

// Held is the state of a machine that home does not start, because its domain has other disks
// than the definition that came back.
const Held = "held"

// The values of adminv1.Machine.ProblemKind, on which the commands and the libvirt hook decide.
const (
	ProblemHalfMerged    = "half-merged"    // a disk has lost its overlay without a pivot
	ProblemStaleOverlays = "stale-overlays" // the machine is Held, and the other site has written to its disks
	ProblemOther         = "other"
)

// Version 0.3.0 has no ProblemKind, and looks for these texts instead. They must not change.
const (
	HalfMerged   = "a disk may be half merged"                                                                    // in the problem
	StaleOverlay = "Do not start it before, and merge no overlay: that would overwrite what the other site wrote" // in the hint
)

// Status is what ProblemKind needs of an *adminv1.Machine.
type Status interface {
	GetProblemKind() string
	GetProblem() string
	GetHint() string
}

// ProblemKind returns the kind of a machine's problem. For a daemon of version 0.3.0, it derives
// the kinds other than ProblemOther from the texts.
func ProblemKind(m Status) string {
	switch {
	case m.GetProblemKind() != "":
	case strings.Contains(m.GetProblem(), HalfMerged):
		return ProblemHalfMerged
	case strings.Contains(m.GetHint(), StaleOverlay):
		return ProblemStaleOverlays
	}
	return m.GetProblemKind()
}
