package trust

// This file has the sentence that describes a Status, and reads what version 0.3.0 has stored.

import (
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// These texts must not change. Version 0.3.0 stored only the sentence, in the journal and in the
// catalog, and a node returns only the sentence to a host that has lost its own record.
const (
	damageStart  = "possible data damage: the disks, and recovery points and branches after "
	damageMiddle = ", may be wrong even if the sites are equal: "
)

// String returns the sentence that users get.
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

// OldGroup is what version 0.3.0 stored in the host's journal instead of a Group.
type OldGroup struct {
	Suspicion  string           `json:"suspicion"`
	Uncompared bool             `json:"uncompared"`
	Doubted    []redoubt.DiskID `json:"doubted"`
	Damage     Status           `json:"unprovable"` // it has no State, and its Cause can be the whole sentence
}

// Convert returns the trust in a group that has the given disks.
func (r OldGroup) Convert(disks []redoubt.DiskID) (g Group) {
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
