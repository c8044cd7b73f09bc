package trust

// Doubt is the strength of the evidence that a disk differs from the secondary site. The numbers are stored.
type Doubt int

// The doubts, from the weakest to the strongest.
const (
	NoDoubt    Doubt = 0
	Unverified Doubt = 1 // nothing suggests a change, but one could have been missed
	Overruled  Doubt = 2 // there was a sign, but a copy has taken the disk as it is, or is doing so
	Possible   Doubt = 3 // the sign was weak, or a verification has listed the change or could not look for it
	Suspected  Doubt = 4 // something has changed, perhaps because an operator restored the host
	Observed   Doubt = 5 // another program has changed the disk, and nobody knows how
)

// Disk is the trust in one disk. A damaged disk keeps its doubt, which counts again once the damage is accepted.
type Disk struct {
	Doubt   Doubt `json:"doubt,omitempty"`
	Damaged bool  `json:"damaged,omitempty"`
}

// State returns the disk's state.
func (d Disk) State() State {
	switch {
	case d.Damaged:
		return Damaged
	case d.Doubt != NoDoubt:
		return InDoubt
	}
	return Trusted
}

// Event is something that happened to a disk.
type Event int

// The events. Detectors report the first five.
const (
	StoppedUncleanly Event = iota
	PossibleChange
	SuspectedChange
	ObservedChange
	FoundDamaged // the only copy of some writes is known to be lost
	Copied       // the disk is read for replication, or its copy begins or ends
	Approved     // a resynchronisation begins, so the operator has chosen the disk's content
	Examined     // a verification that began after the last doubt has ended, with any result
	FoundEqual   // such a verification has found the disk equal at both sites
	Accepted     // an operator has accepted the damage
	numEvents
)

// Raises returns the doubt that an event is evidence for.
func (e Event) Raises() Doubt {
	return [numEvents]Doubt{StoppedUncleanly: Unverified, PossibleChange: Possible, SuspectedChange: Suspected, ObservedChange: Observed}[e]
}

// Copy is the circumstance of an event: how the disk's content is being copied to the secondary site.
type Copy int

// The kinds of copy. They differ in the doubts that somebody has cleared.
const (
	Safe          Copy = iota // there is none, checksums cover it, or it is the group's first
	Continuing                // an operator began it, which cleared the doubts of that time
	Ordered                   // it begins by the order of an operator who could see the host's health
	OrderedUnseen             // it begins by an order that was given before the host could report
	Unchecked                 // nobody has cleared it
	numCopies
)

// next is the table of transitions. The first row that fits decides.
func next(d Disk, e Event, c Copy) Disk {
	switch {
	case e == FoundDamaged:
		return Disk{d.Doubt, true}
	case e == Accepted:
		return Disk{d.Doubt, false}

	// The rule. A change is noticed after it was made, so a copy that is under way may have read it.
	case e.Raises() >= Possible && c != Safe:
		return Disk{max(d.Doubt, e.Raises()), true}
	case e == Copied && c == Unchecked && d.Doubt >= Possible:
		return Disk{Overruled, true} // otherwise the next read would undo the acceptance of the damage
	case e == Copied && c == OrderedUnseen && d.Doubt >= Suspected:
		return Disk{d.Doubt, true}
	case e == Copied && c == Ordered && d.Doubt == Observed:
		return Disk{d.Doubt, true}

	case e == Approved && d.Doubt != Observed:
		return Disk{min(d.Doubt, Overruled), d.Damaged}
	case e == Examined && d.Doubt >= Possible:
		return Disk{Possible, d.Damaged}
	case e == Examined, e == FoundEqual:
		return Disk{NoDoubt, d.Damaged}
	}
	return Disk{max(d.Doubt, e.Raises()), d.Damaged}
}
