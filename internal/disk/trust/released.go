package trust

// Version 0.3.0 stores and sends one sentence for doubt and damage. This file converts it.

import (
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Version 0.3.0 recognises damage, and finds its position, by these texts. They must not change.
const (
	damageStart  = "possible data damage: the disks, and recovery points and branches after "
	damageMiddle = ", may be wrong even if the sites are equal: "
)

// String returns the sentence that users and version 0.3.0 get.
func (s Status) String() string {
	if s.State != Damaged {
		return s.Cause
	}
	return damageStart + s.After.String() + damageMiddle + s.Cause
}

// Or returns s if it was stored or sent, and otherwise the status that the sentence beside it describes.
func (s Status) Or(sentence string) Status {
	rest, damaged := strings.CutPrefix(sentence, damageStart)
	switch {
	case s.State != "":
		return s
	case sentence == "":
		return Status{State: Trusted}
	case !damaged:
		return Status{State: InDoubt, Cause: sentence}
	}
	position, cause, _ := strings.Cut(rest, damageMiddle)
	after, _ := redoubt.ParsePosition(position) // without one, every point is affected
	return Status{Damaged, after, cause}
}

// Released is what version 0.3.0 stored in the host's journal instead of a Group.
type Released struct {
	Suspicion  string           `json:"suspicion"`
	Uncompared bool             `json:"uncompared"`
	Doubted    []redoubt.DiskID `json:"doubted"`
	Damage     Status           `json:"unprovable"` // it has no State, and its Cause can be the whole sentence
}

// Convert returns the trust in a group that has the given disks.
func (r Released) Convert(disks []redoubt.DiskID) (g Group) {
	g = g.Apply(Report{Event: PossibleChange, Cause: "an image was changed or found to differ before redoubtd was upgraded"}, r.Doubted...)
	if r.Suspicion != "" {
		event, suspected := SuspectedChange, r.Doubted
		if r.Uncompared {
			event = ObservedChange
		}
		if len(suspected) == 0 {
			suspected = disks
		}
		g = g.Apply(Report{Event: event, Cause: r.Suspicion}, suspected...)
	}
	damage := r.Damage
	if whole := damage.Or(damage.Cause); whole.State == Damaged {
		damage = whole
	}
	if damage.Cause != "" {
		g = g.Apply(Report{Event: FoundDamaged, After: damage.After, Damage: damage.Cause}, disks...)
	}
	return g
}
