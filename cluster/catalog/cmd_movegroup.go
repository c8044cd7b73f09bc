package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// MoveGroup makes another host the source of a group whose VM has moved there. As BeginResync does,
// it begins an epoch in which that host sends the blocks that differ. The new epoch fences the
// previous host. Result: the Group.
type MoveGroup struct {
	Group    redoubt.GroupID
	NewEpoch redoubt.Epoch // the current epoch + 1
	Source   string
	Now      int64
}

const opMove = "change the host of group"

func (c MoveGroup) kind() kind { return kindMoveGroup }

func (c *MoveGroup) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.NewEpoch)
	cd.str(&c.Source, maxName, "source")
	cd.i64(&c.Now)
}

func (c MoveGroup) check() error {
	if err := redoubt.ValidName("source", c.Source); err != nil {
		return err
	}
	return BeginResync{Group: c.Group, NewEpoch: c.NewEpoch}.check()
}

func (c MoveGroup) apply(s *state) (any, error) {
	g, err := s.groupAt(opMove, c.Group, c.NewEpoch-1)
	if err != nil {
		return nil, err
	}
	if err := g.PermitsMove(); err != nil {
		return nil, err
	}
	n := *g
	n.Source, n.SourceAddr, n.Writer = c.Source, "", SourceWriter(c.Source)
	delete(s.lives, g.ID)
	return s.beginResync(n, StateResyncing, c.Now), nil
}

// PermitsMove returns ErrState unless the group is in a state in which it can change its host.
func (g *Group) PermitsMove() error {
	_, mayResync := g.leads(originalTransitions, OpResynchronise)
	if !mayResync && g.State != StateInitialSync || g.Writer != SourceWriter(g.Source) {
		return fail(opMove, string(g.ID), fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), "")
	}
	return nil
}
