package source

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// An event is what moves a group from one role to the next. Nothing else does.
type event string

const (
	// evFenced: the catalog has a later epoch, and another host writes it.
	evFenced event = "a later epoch has another writer"
	// evRepeated: the lineage went on after the fence, because another recovery point was
	// failed over to.
	evRepeated event = "the failover was repeated"
	// evCopied: reverse replication begins with a copy of what differs.
	evCopied event = "reverse replication begins with a copy"
	// evFollows: reverse replication goes on from the last write of this side.
	evFollows event = "reverse replication goes on from here"
	// evTakesOver: the catalog names this host, whose journal has all that the new epoch
	// begins with: after a failback, or a failover that was cancelled. See Role.takeover.
	evTakesOver event = "this host takes over"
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
		return r, &redoubt.Error{Op: "change role", Err: fmt.Errorf("%s, and this host is the %s of epoch %d: %w", e, r.Mode, r.Epoch, redoubt.ErrState), Hint: "try again"}
	}
	next := Role{Mode: mode, Epoch: c.epoch, Lineage: c.lineage, Branch: r.Branch}
	switch e {
	case evFenced, evRepeated:
		next = r
		next.Mode, next.FencedBy, next.Reason = mode, c.lineage, c.reason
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
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrInvalid, Hint: fmt.Sprintf("epoch %d is not later than %d", l.Current(), r.Epoch)}
	case r.Unrelated:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrState,
			Hint: "the journal here is a new one or belongs to another history, and what the disks hold is not known. If they are right: redoubt resync; else fail over again, commit, and come back by redoubt reverse"}
	case !ok:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrFenced,
			Hint: fmt.Sprintf("epoch %d of this side is on no path to epoch %d; reverse replicate first", r.Epoch, l.Current())}
	case newest.At != at:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrFenced, Hint: "another writer was active meanwhile; fail over again and reverse replicate"}
	case at == head && r.Whole(head):
		return nil
	case r.Replaced && r.Mode != ModeWriter:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrState,
			Hint: "an image here is another file than before, and what it holds is not known: fail over again, commit, and come back by redoubt reverse, which compares it"}
	case !r.Whole(head):
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrState, Hint: "the copy from the secondary is not complete; reverse replicate again"}
	case at > head:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrGap,
			Hint: fmt.Sprintf("this side ends at LSN %d and the new epoch begins after %d; reverse replicate again", head, at)}
	case r.Mode == ModeReplica || tail > at+1:
		return &redoubt.Error{Op: "take over", Err: redoubt.ErrGap,
			Hint: fmt.Sprintf("the writes %d to %d of this side are not part of the new epoch; reverse replicate first", at+1, head)}
	}
	return nil
}
