package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// OpenGap says that what the writer ships from here on is no longer every
// write: there is no recovery point after what is committed, until a segment
// with a Baseline closes the gap. A protected group is Resyncing meanwhile. An
// open gap of the epoch stays as it is. Result: the Group.
//
// ErrFenced: the epoch or the owner term is over. ErrGap: something was
// committed after After.
type OpenGap struct {
	Group     redoubt.GroupID
	Epoch     redoubt.Epoch
	OwnerTerm uint64
	After     redoubt.LSN // what is committed
	Cause     timeline.GapCause
	Now       int64
}

func (c OpenGap) kind() kind { return kindOpenGap }

func (c *OpenGap) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.Epoch)
	cd.uvar(&c.OwnerTerm)
	cd.lsn(&c.After)
	enum(cd, &c.Cause)
	cd.i64(&c.Now)
}

func (c OpenGap) check() error {
	if c.Epoch == 0 || c.Cause != timeline.GapOverflow && c.Cause != timeline.GapResync {
		return invalid("open gap of group", string(c.Group), "bad epoch or cause")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c OpenGap) apply(s *state) (any, error) {
	const op = "open gap of group"
	g, err := s.groupAt(op, c.Group, c.Epoch)
	if err != nil {
		return nil, err
	}
	switch {
	case c.OwnerTerm != g.OwnerTerm:
		return nil, fail(op, string(g.ID), fmt.Errorf("owner term %d, the present one is %d: %w", c.OwnerTerm, g.OwnerTerm, redoubt.ErrFenced),
			"the group's stream belongs to node "+string(g.Owner))
	case s.openGap(g.ID, c.Epoch) >= 0:
		return *g, nil
	case c.After != g.Committed.LSN:
		return nil, fail(op, string(g.ID), fmt.Errorf("after LSN %d, what is committed ends at %d: %w", c.After, g.Committed.LSN, redoubt.ErrGap), "")
	}
	s.addGap(g.ID, timeline.Gap{Epoch: c.Epoch, After: c.After, Since: g.CommittedTime, Opened: c.Now, Cause: c.Cause})
	n := *g
	n.catchUp(StateProtected, StateResyncing)
	return s.put(&n), nil
}

// catchUp moves the group from one state to the other, also under a pause or a
// job that is under way.
func (g *Group) catchUp(from, to State) {
	if g.State == from {
		g.State = to
	}
	if g.Prior == from {
		g.Prior = to
	}
}

func (cd *coder) gaps(gaps *[]timeline.Gap) {
	var last timeline.Gap
	list(cd, gaps, maxLineage, "number of gaps", func(g *timeline.Gap) {
		cd.epoch(&g.Epoch)
		cd.lsn(&g.After)
		cd.lsn(&g.Whole)
		cd.i64(&g.Since)
		cd.i64(&g.Until)
		cd.i64(&g.Opened)
		enum(cd, &g.Cause)
		if !gapMayFollow(*g, last) {
			cd.bad("a gap record is invalid")
		}
		last = *g
	})
}

// gapMayFollow reports whether g is valid after last, which is zero before the first gap.
func gapMayFollow(g, last timeline.Gap) bool {
	wellFormed := g.Epoch != 0 && (g.Whole == 0 || g.Whole > g.After)
	if g.Epoch != last.Epoch {
		return wellFormed && g.Epoch > last.Epoch
	}
	notInOpenGap := !last.Open() || g.Cause == timeline.GapReread
	return wellFormed && g.After >= last.After && notInOpenGap
}
