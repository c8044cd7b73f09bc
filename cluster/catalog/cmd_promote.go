package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// PromoteKind says which operation a Promote carries out. The numbers are part
// of the stored formats.
type PromoteKind uint8

// The kinds of a Promote.
const (
	// PromoteUnplanned: the old writer is gone; any point of the present history may be chosen.
	PromoteUnplanned PromoteKind = 1
	// PromotePlanned: the source was stopped and drained; the point must be the committed head.
	PromotePlanned PromoteKind = 2
	// PromoteChange: another point, before the failover is committed.
	PromoteChange PromoteKind = 3
	// PromoteFailback: back to the source; the point must be the committed head.
	PromoteFailback PromoteKind = 4
	// PromoteElsewhere: the node that has production is lost; another one opens a point of what is
	// stored. The group is FailedOver at once: a cancel would give it to its source, which lacks
	// what was written since.
	PromoteElsewhere PromoteKind = 5
)

func (k PromoteKind) operation() Operation {
	switch k {
	case PromoteUnplanned, PromoteElsewhere:
		return OpUnplannedFailover
	case PromotePlanned, PromoteFailback:
		return OpPlannedFailover
	case PromoteChange:
		return OpChangeRecoveryPoint
	}
	return 0
}

// String returns the kind's name in lower case.
func (k PromoteKind) String() string {
	switch k {
	case PromoteUnplanned:
		return "unplanned"
	case PromotePlanned:
		return "planned"
	case PromoteChange:
		return "change"
	case PromoteFailback:
		return "failback"
	case PromoteElsewhere:
		return "elsewhere"
	}
	return fmt.Sprintf("kind-%d", uint8(k))
}

// Promote begins a new epoch at a committed point and gives it to Writer.
// Everything of older epochs is refused from then on. Result: the Group.
//
// ErrState if the table does not allow it; ErrFenced if NewEpoch is taken
// already; ErrInvalid if the point is not on the history that may be promoted.
type Promote struct {
	Group    redoubt.GroupID
	Kind     PromoteKind
	Point    redoubt.Position // parent epoch and its last LSN that stays
	NewEpoch redoubt.Epoch    // the current epoch + 1
	Writer   string           // TargetWriter(node), or SourceWriter(the group's source) on the way back
	// What is known of the old writer; for the bound on the loss.
	KnownHead     redoubt.LSN
	KnownHeadTime int64
	LastContact   int64
	Now           int64
}

func (c Promote) kind() kind { return kindPromote }

func (c *Promote) code(cd *coder) {
	cd.groupID(&c.Group)
	enum(cd, &c.Kind)
	cd.pos(&c.Point)
	cd.epoch(&c.NewEpoch)
	cd.str(&c.Writer, maxAddr, "writer")
	cd.lsn(&c.KnownHead)
	cd.i64(&c.KnownHeadTime)
	cd.i64(&c.LastContact)
	cd.i64(&c.Now)
}

func (c Promote) check() error {
	if c.Kind.operation() == 0 || c.NewEpoch < 2 || c.Point.Epoch == 0 {
		return invalid("promote group", string(c.Group), "bad kind, point or epoch")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c Promote) apply(s *state) (any, error) {
	g, err := s.groupAt("promote group", c.Group, c.NewEpoch-1)
	if err != nil {
		return nil, err
	}
	next, from, err := c.step(g)
	back := from == StateReverseReplicating
	if err != nil {
		return nil, err
	}
	// A log is replayed as it was applied: nodes of a cluster without a name took this.
	if next == StateNone && s.cluster != "" {
		return nil, fail("promote group", string(g.ID), fmt.Errorf("it has become %s meanwhile: %w", from, redoubt.ErrState),
			"the source goes on; fail over when redoubt status says Protected")
	}
	if err := c.checkWriter(s, g, back); err != nil {
		return nil, err
	}
	if err := c.checkPoint(g, c.base(g)); err != nil {
		return nil, err
	}
	return c.beginEpoch(s, g, from, next)
}

// base returns the end of the history from which the point is chosen.
func (c Promote) base(g *Group) redoubt.Position {
	if c.Kind == PromoteChange {
		return g.Before
	}
	return g.Committed
}

// beginEpoch promotes the point, if it is retained and lies in no gap.
func (c Promote) beginEpoch(s *state, g *Group, from, next State) (any, error) {
	if err := s.retained("promote group", g, g.Written(c.Point)); err != nil {
		return nil, err
	}
	if err := s.visible("promote group", g, c.Point); err != nil {
		return nil, err
	}
	n := *g
	if c.Kind != PromoteChange {
		n.Prior = from
	}
	n.begin(s, redoubt.Fork{Epoch: c.NewEpoch, Parent: c.Point.Epoch, At: c.Point.LSN}, c.Writer, next)
	n.Promoted, n.PromotedAt = c.Point, c.Now
	n.Receipt = nil // it was for another point
	if from == StateReverseReplicating {
		s.unbind(g.ID)
	}
	if c.Kind != PromoteChange {
		base := g.Committed
		n.KnownHead, n.KnownHeadTime, n.LastContact = c.KnownHead, c.KnownHeadTime, c.LastContact
		if base.LSN > c.KnownHead { // more was committed while this was on its way
			n.KnownHead, n.KnownHeadTime, n.LastContact = base.LSN, g.CommittedTime, max(c.LastContact, g.CommittedTime)
		}
		n.Before = redoubt.Position{}
		if next == StateFailoverCommitPending {
			n.Before = base
		}
	}
	return s.put(&n), nil
}

// step finds where the promotion leads, and where it comes from: the state under
// a pause or a job.
func (c Promote) step(g *Group) (next, from State, err error) {
	op := c.Kind.operation()
	from = g.State
	if from == StatePaused || from == StateFailingOver {
		from = g.Prior
	}
	back := from == StateReverseReplicating
	if c.Kind == PromoteElsewhere {
		if !g.Moved() {
			return 0, 0, g.refuse(op)
		}
		return StateFailedOver, StateFailedOver, nil
	}
	if g.State == StateFailingOver && op == OpPlannedFailover {
		next, _ = Allowed(from, op) // the job that made it FailingOver ends
	} else if next, err = g.step(op); err != nil {
		return 0, 0, err
	}
	if c.Kind == PromoteFailback && !back || c.Kind == PromotePlanned && back {
		return 0, 0, g.refuse(op)
	}
	return next, from, nil
}

// Moved reports whether production is at the secondary for good: see PromoteElsewhere.
func (g *Group) Moved() bool {
	return g.State == StateFailedOver || g.State == StateReverseReplicating || g.State == StatePaused && g.Prior == StateReverseReplicating
}

func (c Promote) checkWriter(s *state, g *Group, back bool) error {
	id, isTarget := strings.CutPrefix(c.Writer, TargetWriter(""))
	if back {
		if c.Writer != SourceWriter(g.Source) {
			return invalid("promote group", string(g.ID), "the way back leads to "+SourceWriter(g.Source)+" only")
		}
		return nil
	}
	if _, known := s.nodes[redoubt.NodeID(id)]; !isTarget || !known {
		return invalid("promote group", string(g.ID), fmt.Sprintf("writer %q is not a node", c.Writer))
	}
	return nil
}

// checkPoint: the point must lie on the history that leads to base, between
// the end of the first copy and what is committed.
func (c Promote) checkPoint(g *Group, base redoubt.Position) error {
	const op = "promote group"
	if g.Baseline == 0 {
		return fail(op, string(g.ID), fmt.Errorf("the first copy is not complete: %w", redoubt.ErrState), "there is no recovery point yet")
	}
	drained := c.Kind == PromotePlanned || c.Kind == PromoteFailback
	if drained && c.Point != base {
		return invalid(op, string(g.ID), fmt.Sprintf("point %s is not the head %s: writes would be lost", c.Point, base))
	}
	for e, limit := base.Epoch, base.LSN; e != 0; {
		f, _ := g.Lineage.Find(e)
		if e == c.Point.Epoch && c.Point.LSN >= f.At && c.Point.LSN <= limit && c.Point.LSN >= g.Baseline {
			return nil
		}
		e, limit = f.Parent, min(limit, f.At)
	}
	return fail(op, string(g.ID), fmt.Errorf("no recovery point %s on the way to %s: %w", c.Point, base, redoubt.ErrInvalid),
		"redoubt points lists what can be promoted")
}

// begin starts an epoch.
func (g *Group) begin(s *state, f redoubt.Fork, writer string, next State) {
	at := s.timeAt(g, redoubt.Position{Epoch: f.Parent, LSN: f.At})
	next = s.inherit(g, f, next)
	g.Lineage = append(slices.Clone(g.Lineage), f)
	g.Epoch, g.Writer, g.State = f.Epoch, writer, next
	g.Committed, g.CommittedTime = redoubt.Position{Epoch: f.Epoch, LSN: f.At}, at
	g.Disks = s.disksAt(g, redoubt.Position{Epoch: f.Epoch, LSN: f.At})
	g.settle()
	s.passOnGap(g)
}
