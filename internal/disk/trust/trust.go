// Package trust decides whether the disks of a protected host may be believed. It does no I/O.
//
// A disk is trusted, in doubt, or damaged. Metadata can only raise a doubt, and a comparison with
// the secondary site settles it. But a copy makes the sites equal, right or wrong, and no comparison
// can tell afterwards. So there is one rule: copying a disk in doubt marks it damaged, unless
// checksums or an operator have cleared that copy. Only an operator ends damage.
package trust

import (
	"maps"

	"github.com/redoubt-dr/redoubt"
)

// State is how far a disk can be trusted.
type State string

// The states, as they are stored and sent.
const (
	Trusted State = "trusted"
	InDoubt State = "in-doubt" // a verification decides
	Damaged State = "damaged"  // recovery points after a position may be wrong at both sites
)

// Status is the state of a group's worst disk.
type Status struct {
	State State            `json:"state"`
	After redoubt.Position `json:"after,omitzero"` // if Damaged, the last position that is not affected
	Cause string           `json:"cause,omitempty"`
}

// Group is the trust in a group's disks. Its zero value trusts them all, and it is never changed in place.
type Group struct {
	Disks map[redoubt.DiskID]Disk `json:"disks,omitempty"` // without the trusted ones
	Cause string                  `json:"cause,omitempty"` // of the latest doubt that matters
	// Damage is the first since an operator last accepted any. The damaged disks share it, because a
	// recovery point covers them all.
	Damage Status `json:"damage,omitzero"`
}

// Report is an event with its circumstances.
type Report struct {
	Event Event
	Cause string // of the doubt that the event raises
	Copy  Copy
	// After and Damage are the position and the cause of the damage, if that is the result.
	After  redoubt.Position
	Damage string
}

// Apply returns the trust after a report about some disks.
func (g Group) Apply(r Report, ids ...redoubt.DiskID) Group {
	out := Group{Disks: map[redoubt.DiskID]Disk{}, Cause: g.Cause, Damage: g.Damage}
	maps.Copy(out.Disks, g.Disks)
	for _, id := range ids {
		out.Disks[id] = next(g.Disks[id], r.Event, r.Copy)
	}
	maps.DeleteFunc(out.Disks, func(_ redoubt.DiskID, d Disk) bool { return d == Disk{} })
	worst := out.Worst()
	if worst.Doubt == NoDoubt {
		out.Cause = ""
	} else if len(ids) > 0 && r.Event.Raises() >= min(worst.Doubt, Suspected) {
		out.Cause = r.Cause
	}
	if !worst.Damaged {
		out.Damage = Status{}
	} else if g.Damage.State != Damaged {
		out.Damage = Status{Damaged, r.After, r.Damage}
	}
	return out
}

// Worst returns the strongest doubt about any disk, and whether any is damaged.
func (g Group) Worst() (worst Disk) {
	for _, d := range g.Disks {
		worst = Disk{max(worst.Doubt, d.Doubt), worst.Damaged || d.Damaged}
	}
	return worst
}

// AwaitsVerification reports whether a disk has a doubt that any new verification would reduce.
func (g Group) AwaitsVerification() bool {
	for _, d := range g.Disks {
		if next(d, Examined, Safe) != d {
			return true
		}
	}
	return false
}

// Status returns the state of the worst disk.
func (g Group) Status() Status {
	if state := g.Worst().State(); state != Damaged {
		return Status{State: state, Cause: g.Cause}
	}
	return g.Damage
}

// Warning returns what health shows, or "". A crash alone is no warning, because it would raise one
// for every group of a host, and neither is a difference, which has its own.
func (g Group) Warning() string {
	if worst := g.Worst(); !worst.Damaged && worst.Doubt < Suspected {
		return ""
	}
	return g.Status().String()
}
