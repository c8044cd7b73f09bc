package source

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// An event is what moves a group from one role to the next. Nothing else does.
type event string

const (
	// evFenced: the catalog has a later epoch, and another host writes it.
	evFenced event = "another site or host has taken over the group"
	// evRepeated: the lineage went on after the fence, because another recovery point was
	// failed over to.
	evRepeated event = "the failover was switched to another recovery point"
	// evCopied: reverse replication begins with a copy of what differs.
	evCopied event = "reverse replication starts copying the blocks that differ"
	// evFollows: reverse replication goes on from the last write of this side.
	evFollows event = "reverse replication continues from this host's last write"
	// evTakesOver: the catalog names this host, whose journal has all that the new epoch
	// begins with: after a failback, or a failover that was cancelled. See Role.takeover.
	evTakesOver event = "the group returns from the secondary site to this host"
	// evCompared: the catalog names this host, whose disks are to be compared.
	evCompared event = "a resynchronisation begins"
	// evProtected: the group is protected again, and copied whole.
	evProtected event = "the group is protected again"
)

// transitions has the mode that follows. What is not in it is refused; above all, a
// writer is fenced before anything else writes to its disks.
var transitions = map[event]map[Mode]Mode{
	evFenced:    {ModeWriter: ModeFenced},
	evRepeated:  {ModeFenced: ModeFenced},
	evCopied:    {ModeFenced: ModeReplica, ModeReplica: ModeReplica},
	evFollows:   {ModeFenced: ModeReplica, ModeReplica: ModeReplica},
	evTakesOver: {ModeWriter: ModeWriter, ModeFenced: ModeWriter, ModeReplica: ModeWriter},
	evCompared:  {ModeWriter: ModeWriter, ModeFenced: ModeWriter, ModeReplica: ModeWriter},
	evProtected: {ModeWriter: ModeWriter, ModeFenced: ModeWriter, ModeReplica: ModeWriter},
}

// cause is what the catalog says of an event.
type cause struct {
	epoch   redoubt.Epoch // that this side belongs to from then on; a fence does not change it
	lineage redoubt.Lineage
	reason  string      // of a fence
	head    redoubt.LSN // of evFollows: where the disks are whole
}

// after returns the role that follows r when e happens.
func (r Role) after(e event, c cause) (Role, error) {
	mode, ok := transitions[e][r.Mode]
	if !ok {
		return r, &redoubt.Error{Op: "change the group's mode", Err: fmt.Errorf("this host did not expect the change \"%s\" while its role for the group is %s (epoch %d): %w", e, r.Mode, r.Epoch, redoubt.ErrState), Hint: "try again"}
	}
	next := Role{Mode: mode, Epoch: c.epoch, Lineage: c.lineage, Branch: r.Branch}
	switch e {
	case evFenced, evRepeated:
		next = r
		next.Mode, next.FencedBy, next.Reason = mode, c.lineage, c.reason
		if r.Mode == ModeWriter { // the new loss receipt must not name the branch of an earlier failover
			next.Branch = ""
		}
	case evCopied:
		next.Replaced, next.Unrelated = r.Replaced, r.Unrelated // until the copy has begun
	case evFollows:
		next.WholeAt = max(c.head, 1)
	case evTakesOver:
		next.Replaced = r.Replaced
		next = next.goesOn(r)
	case evCompared, evProtected:
		next = next.goesOn(r)
	}
	return next, nil
}

// takeover decides whether this side, in role r with its journal between tail
// and head, may become the writer of the lineage's current epoch. It returns
// nil if it may.
//
// After a failback the fork is exactly the replica's head. After a cancelled
// failover it is at or below the head of the writer that never stopped: the
// records above the fork were not shipped and become the new epoch's
// first writes, so they must all still be there.
func (r Role) takeover(l redoubt.Lineage, tail, head redoubt.LSN) error {
	at, ok := l.ForkFrom(r.Epoch)
	newest, _ := l.Find(l.Current())
	switch {
	case l.Current() <= r.Epoch:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrInvalid, Hint: fmt.Sprintf("the secondary site's epoch %d is not later than this host's epoch %d", l.Current(), r.Epoch)}
	case r.Unrelated:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrState,
			Hint: "this host's journal is new or does not match the secondary site's history of writes, so the content of the disks is unknown. If the disks hold the right data, run redoubt resync; otherwise fail over again, commit, and run redoubt reverse"}
	case !ok:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrFenced,
			Hint: fmt.Sprintf("this host's epoch %d is not part of the history of the new epoch %d; run reverse replication first", r.Epoch, l.Current())}
	case newest.At != at:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrFenced, Hint: "the group was written to elsewhere, and this host's disks lack those writes; to copy them to this host, fail over again and run reverse replication"}
	case at == head && r.Whole(head):
		return nil
	case r.Replaced && r.Mode != ModeWriter:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrState,
			Hint: "an image on this host was replaced, so its content is unknown: fail over again, commit, and run redoubt reverse, which compares the image"}
	case !r.Whole(head):
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrState, Hint: "the copy from the secondary site is not complete; run reverse replication again"}
	case at > head:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrGap,
			Hint: fmt.Sprintf("this host lacks writes: it has them up to LSN %d, but the new epoch needs them up to LSN %d; run reverse replication again", head, at)}
	case r.Mode == ModeReplica || tail > at+1:
		return &redoubt.Error{Op: "let this host accept the group's writes", Err: redoubt.ErrGap,
			Hint: fmt.Sprintf("this host's writes with LSNs %d to %d are not part of the new epoch; run reverse replication first", at+1, head)}
	}
	return nil
}
