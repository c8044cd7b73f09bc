package catalog

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// PromoteAny is a Promote to a node that accepts any retained point, also one on a branch. With
// PromoteUnplanned it also accepts an unprotected group, and with PromoteChange a failover that is
// committed. It deletes nothing: the history that it replaces becomes a branch. Result: the Group.
//
// It is a command of its own because logs contain Promote commands that were refused in these cases.
type PromoteAny Promote

func (c PromoteAny) kind() kind      { return kindPromoteAny }
func (c *PromoteAny) code(cd *coder) { (*Promote)(c).code(cd) }

func (c PromoteAny) check() error {
	if c.Kind.operation() == OpPlannedFailover {
		return invalid("promote group", string(c.Group), "a planned failover has no choice of recovery points")
	}
	return Promote(c).check()
}

func (c PromoteAny) apply(s *state) (any, error) {
	const op = "promote group"
	g, err := s.groupAt(op, c.Group, c.NewEpoch-1)
	if err != nil {
		return nil, err
	}
	p, from, next := Promote(c), g.State, StateFailedOver
	switch {
	case g.Moved() && c.Kind != PromoteUnplanned:
		// The host may already be overwritten, so this cannot be cancelled, as when a lost node is replaced.
		p.Kind, from = PromoteElsewhere, StateFailedOver
	case g.Moved() || c.Kind == PromoteElsewhere:
		return nil, g.refuseBy(Transitions, c.Kind.operation())
	default:
		if next, err = g.stepBy(Transitions, c.Kind.operation()); err != nil {
			return nil, err
		}
	}
	if from == StatePaused {
		from = g.Prior
	}
	if err := p.checkWriter(s, g, false); err != nil {
		return nil, err
	}
	f, known := g.Lineage.Find(c.Point.Epoch)
	if !known || c.Point.LSN < max(f.At, g.Baseline) || c.Point.LSN > s.head(g.ID, f) {
		return nil, fail(op, string(g.ID), fmt.Errorf("position %s is not a recovery point: %w", c.Point, redoubt.ErrNotFound), "")
	}
	return p.beginEpoch(s, g, from, next)
}

// For returns c if it can promote its point in g, and otherwise the same as a PromoteAny. An ordinary
// failover therefore works before all nodes are upgraded.
func (c Promote) For(g *Group) Command {
	if _, _, err := c.step(g); err == nil && c.checkPoint(g, c.base(g)) == nil {
		return c
	}
	return PromoteAny(c)
}

// ReplacedHead returns the last stored position of the production that the group's last failover
// replaced. A change of the point is a new failover only after a commit. The result is zero if
// the failover's job is no longer kept.
func (c *Catalog) ReplacedHead(g *Group) redoubt.Position {
	uncommitted := g.State == StateFailoverCommitPending
	for _, j := range slices.Backward(c.Jobs(g.ID)) {
		switch {
		case j.Kind == JobCommit:
			uncommitted = true // for the jobs before it
		case j.Kind == JobFailback, j.Kind == JobChange && uncommitted:
		case j.Promoted():
			head, _ := c.Head(g.ID, j.Epoch)
			return redoubt.Position{Epoch: j.Epoch, LSN: head}
		}
	}
	return redoubt.Position{}
}
