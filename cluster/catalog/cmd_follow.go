package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// FollowEpoch goes on from the epoch of a group's source, which a catalog does not
// know that was made anew or put back to a copy of before a failover. Result: the Group.
//
// A group without a point begins the epoch after it, into which the source copies
// its disks whole. Points are kept: the group takes that epoch itself, in which nothing
// is stored, and is ResyncRequired.
//
// ErrState if the source is not the writer.
type FollowEpoch struct {
	Group  redoubt.GroupID
	Epoch  redoubt.Epoch // the current one
	Source redoubt.Epoch // that of the source; the current one or a later one
	Reason string
	Now    int64
}

// maxAhead bounds how far the epoch of a source may be ahead: no group fails over so often.
const maxAhead = 1 << 32

func (c FollowEpoch) kind() kind { return kindFollowEpoch }

func (c *FollowEpoch) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.Epoch)
	cd.epoch(&c.Source)
	cd.str(&c.Reason, maxText, "reason")
	cd.i64(&c.Now)
}

func (c FollowEpoch) check() error {
	if c.Epoch == 0 || c.Source < c.Epoch || c.Source-c.Epoch > maxAhead || c.Reason == "" || len(c.Reason) > maxText {
		return invalid("follow the source of group", string(c.Group), fmt.Sprintf("epoch %d after %d, or a bad reason", c.Source, c.Epoch))
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c FollowEpoch) apply(s *state) (any, error) {
	const op = "follow the source of group"
	g, err := s.groupAt(op, c.Group, c.Epoch)
	if err != nil {
		return nil, err
	}
	n := *g
	fork := redoubt.Fork{Epoch: c.Source, Parent: g.Epoch, At: g.Committed.LSN}
	switch {
	case g.Writer != SourceWriter(g.Source) || g.State == StateFailingOver:
		return nil, fail(op, string(g.ID), fmt.Errorf("the group is %s, and %s writes it: %w", g.State, g.Writer, redoubt.ErrState), "")
	case g.Baseline == 0:
		fork.Epoch++
		for _, from := range []State{StateResyncRequired, StateResyncing} {
			n.catchUp(from, StateInitialSync)
		}
		st := s.standing(g.ID)
		st.Anew, st.Gap = fork.Epoch, false
		s.stands[g.ID] = &st
		s.unbind(g.ID)
	case c.Source == g.Epoch:
		return nil, fail(op, string(g.ID), fmt.Errorf("it has points, and the source's epoch: %w", redoubt.ErrState), "")
	default:
		for _, from := range []State{StateProtected, StateResyncing} {
			n.catchUp(from, StateResyncRequired)
		}
		b := s.bindings[g.ID]
		b.Lost, b.Since = c.Reason, c.Now
		s.bindings[g.ID] = b
	}
	delete(s.lives, g.ID) // of another past than the source's
	n.begin(s, fork, g.Writer, n.State)
	return s.put(&n), nil
}
