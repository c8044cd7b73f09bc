package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// SetLives says which life of a group's source is the right one, and which are
// not. Result: the Group.
//
// ErrFenced if another life than Was is the right one by now.
type SetLives struct {
	Group redoubt.GroupID
	Was   string // Life of the Lives that these replace
	Lives Lives
	// Found says that the right one is there, after another one had come without
	// what is stored: the resynchronisation that was asked for then is not needed.
	Found bool
	// Resync, if not 0, begins this epoch in the same step, as BeginResync does.
	Resync redoubt.Epoch
	Now    int64
}

func (c SetLives) kind() kind { return kindSetLives }

func (c *SetLives) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.str(&c.Was, maxName, "life")
	cd.lives(&c.Lives)
	cd.bool(&c.Found)
	cd.epoch(&c.Resync)
	cd.i64(&c.Now)
}

func (c SetLives) check() error {
	bad := len(c.Was) > maxName || len(c.Lives.Life) > maxName || len(c.Lives.Addr) > maxAddr || len(c.Lives.Lost) > maxName || len(c.Lives.Others) > MaxOthers
	for _, o := range c.Lives.Others {
		bad = bad || o.Life == "" || len(o.Life) > maxName || len(o.Addr) > maxAddr
	}
	if bad || c.Found && c.Resync != 0 || c.Resync == 1 {
		return invalid("note lives of the source of group", string(c.Group), "bad name, address or epoch")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c SetLives) apply(s *state) (any, error) {
	const op = "note lives of the source of group"
	g, err := s.group(op, c.Group)
	if err != nil {
		return nil, err
	}
	if now := s.lives[c.Group].Life; now != c.Was {
		return nil, fail(op, string(c.Group), fmt.Errorf("%q has taken the place of %q: %w", now, c.Was, redoubt.ErrFenced), "")
	}
	n := *g
	if c.Found {
		s.found(&n)
	}
	if c.Resync != 0 {
		if _, err := (BeginResync{Group: c.Group, NewEpoch: c.Resync, Now: c.Now}).apply(s); err != nil {
			return nil, err
		}
		n = *s.groups[c.Group]
	}
	s.lives[c.Group] = c.Lives
	return s.put(&n), nil
}

// found takes back that the source has lost its journal.
func (s *state) found(g *Group) {
	b := s.bindings[g.ID]
	b.Lost, b.Since = "", 0
	s.bindings[g.ID] = b
	next := StateProtected
	switch {
	case g.Baseline == 0:
		next = StateInitialSync
	case s.openGap(g.ID, g.Epoch) >= 0 || s.standing(g.ID).Gap:
		next = StateResyncing
	}
	g.catchUp(StateResyncRequired, next)
}
