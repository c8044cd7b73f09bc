package catalog

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// MoveProduction gives the production disks of a failed-over group to another node, in an epoch that
// begins at the committed head. The failover itself is unchanged: the group keeps its state, its
// recovery point and its loss receipt. Result: the Group.
//
// ErrFenced if the epoch is over; ErrExists if the document has another version; ErrState if Head is
// not committed, or if PermitsProductionMove refuses.
type MoveProduction struct {
	Group redoubt.GroupID
	Head  redoubt.Position // in the current epoch
	To    redoubt.NodeID
	// Force ends any job of the group, and accepts a node that is draining.
	Force bool
	// Document is replaced together with the move, as by PutDocuments.
	Document Document
	Now      int64
}

const opMoveProduction = "move the production disks of group"

func (c MoveProduction) kind() kind { return kindMoveProduction }

func (c *MoveProduction) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.pos(&c.Head)
	cd.nodeID(&c.To)
	cd.bool(&c.Force)
	cd.document(&c.Document)
	cd.i64(&c.Now)
}

func (c MoveProduction) put() PutDocuments { return PutDocuments{Documents: []Document{c.Document}} }

func (c MoveProduction) check() error {
	if err := redoubt.ValidName("node", string(c.To)); err != nil {
		return err
	}
	if err := c.put().check(); err != nil {
		return err
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c MoveProduction) apply(s *state) (any, error) { return c.move(s, false) }

// ResumeProduction is a MoveProduction to a node that has the writes after Head in a log of its own.
// The new epoch begins at the SafeHead after Head, and the points after that become a branch.
//
// ErrNotFound if that position is no longer a recovery point.
type ResumeProduction MoveProduction

func (c ResumeProduction) kind() kind                  { return kindResumeProduction }
func (c *ResumeProduction) code(cd *coder)             { (*MoveProduction)(c).code(cd) }
func (c ResumeProduction) check() error                { return MoveProduction(c).check() }
func (c ResumeProduction) apply(s *state) (any, error) { return MoveProduction(c).move(s, true) }

func (c MoveProduction) move(s *state, fromSafe bool) (any, error) {
	g, err := s.groupAt(opMoveProduction, c.Group, c.Head.Epoch)
	if err != nil {
		return nil, err
	}
	if err := s.permitsProductionMove(g, c.To, c.Force); err != nil {
		return nil, err
	}
	if g.Committed.LSN < c.Head.LSN {
		return nil, fail(opMoveProduction, string(g.ID), fmt.Errorf("the writes up to %s are not stored: %w", c.Head, redoubt.ErrState), "")
	}
	at := g.Committed
	if fromSafe {
		at.LSN = s.safeHead(g.ID, redoubt.Position{Epoch: g.Epoch, LSN: max(c.Head.LSN, g.Base().LSN)}, redoubt.NodeID(strings.TrimPrefix(g.Writer, TargetWriter(""))))
	}
	if at != g.Committed {
		if err := cmp.Or(s.retained(opMoveProduction, g, g.Written(at)), s.visible(opMoveProduction, g, at)); err != nil {
			return nil, err
		}
	}
	if _, err := c.put().apply(s); err != nil {
		return nil, err
	}
	if j := s.jobs[g.ID].running(); j != nil {
		s.putJob(s.jobs[g.ID], j.over(JobCancelled, c.Now, "the production disks moved to node "+string(c.To), ""))
	}
	if js := s.jobs[g.ID]; js != nil && js.Planned == g.Epoch {
		s.jobs[g.ID] = &Jobs{Next: js.Next, Planned: g.Epoch + 1, List: js.List}
	}
	n := *g
	n.begin(s, redoubt.Fork{Epoch: g.Epoch + 1, Parent: g.Epoch, At: at.LSN}, TargetWriter(c.To), g.State)
	if s.nodes[c.To].State == NodeActive {
		n.Owner, n.OwnerTerm = c.To, g.OwnerTerm+1
	}
	return s.put(&n), nil
}

// SafeHead returns the last LSN up to which the stored writes that follow a position in its epoch can
// be read without a node. Segments that are lost or have no parity do not count, because no repair
// will change them.
func (c *Catalog) SafeHead(id redoubt.GroupID, after redoubt.Position, without redoubt.NodeID) redoubt.LSN {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.safeHead(id, after, without)
}

func (s *state) safeHead(id redoubt.GroupID, after redoubt.Position, without redoubt.NodeID) redoubt.LSN {
	h := s.history(id, after.Epoch)
	if h.len() == 0 {
		return after.LSN
	}
	for i, _ := h.find(after.LSN + 1); i < h.len() && h.tally.bare > 0; i++ {
		r := h.at(i)
		if p := &s.places.list[r.place]; p.m > 0 && bits.OnesCount32(r.stored) == int(p.k) {
			if shard := slices.Index(p.nodes, without); shard >= 0 && r.stored&(1<<shard) != 0 {
				return max(after.LSN, r.first-1)
			}
		}
	}
	return max(after.LSN, h.at(h.len()-1).last)
}

// PermitsProductionMove returns why the production disks of g cannot move to a node now.
func (c *Catalog) PermitsProductionMove(g *Group, to redoubt.NodeID) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return reword(c.s.permitsProductionMove(g, to, false))
}

func (s *state) permitsProductionMove(g *Group, to redoubt.NodeID, force bool) error {
	refuse := func(cause error, hint, format string, v ...any) error {
		return fail(opMoveProduction, string(g.ID), fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), cause), hint)
	}
	const listNodes = "run redoubt node list to see the nodes"
	node, known := s.nodes[to]
	switch job := s.jobs[g.ID].running(); {
	case !g.Moved() && g.State != StateFailoverCommitPending:
		return refuse(redoubt.ErrState, "only a group that has failed over can move between nodes", "the group is %s", g.State)
	case !known || !node.State.Member():
		return refuse(redoubt.ErrNotFound, listNodes, "node %s", to)
	case force:
	case node.State != NodeActive:
		return refuse(redoubt.ErrState, listNodes, "node %s is %s", to, node.State)
	case job != nil && job.Kind != JobReverse: // That job only waits for the host, as the new node will.
		return s.busy(g.ID, job)
	}
	return nil
}

// Base returns the position at which the group's current epoch began.
func (g *Group) Base() redoubt.Position {
	f, _ := g.Lineage.Find(g.Epoch)
	return redoubt.Position{Epoch: f.Parent, LSN: f.At}
}
