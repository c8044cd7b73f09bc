package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/restore/receipt"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/target/export"
)

// MoveProduction moves a group's production disks to this node. If the request names no node, it
// chooses one and passes the request on.
func (s *failovers) MoveProduction(ctx context.Context, r *adminv1.MoveProductionRequest) (*adminv1.MoveProductionResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if r.GetNode() == "" {
		to, err := s.destination(ctx, id)
		if err != nil {
			return nil, err
		}
		if c, err := s.peers.node(ctx, to); err != nil {
			return nil, err
		} else if c != nil {
			return callOnce(ctx, c, 0, client.MoveProduction, &adminv1.MoveProductionRequest{Group: r.GetGroup(), Node: string(to)})
		}
	}
	m, err := s.target.Exports.Move(asked(ctx), id)
	if err != nil {
		return nil, err
	}
	return &adminv1.MoveProductionResponse{From: string(m.From), Export: s.exportInfo(m.Instance), Epoch: uint64(m.Instance.Epoch), PausedMs: uint64(m.Paused.Milliseconds())}, nil
}

// destination chooses the node that a group's production disks should move to.
func (s *failovers) destination(ctx context.Context, id redoubt.GroupID) (redoubt.NodeID, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return "", err
	}
	g, ok := s.target.Node.Catalog().Group(id)
	if !ok {
		return "", noGroup(id)
	}
	nodes := s.target.Exports.Candidates(g)
	if len(nodes) == 0 {
		return "", &redoubt.Error{Op: "move the production disks of group", Object: string(id), Err: fmt.Errorf("no other active node responds: %w", redoubt.ErrState),
			Hint: "start or add a node; run `redoubt node list` to see the nodes"}
	}
	return nodes[0], nil
}

// productionStatus describes the production disks of g, or returns nil if no node serves them.
func (s *secondary) productionStatus(g catalog.Group) *adminv1.Production {
	node, ok := states.Writer(g.Writer).Node()
	if !ok {
		return nil
	}
	v := export.ServingOf(s.target.Node.Catalog(), g)
	wanted, _ := s.target.Policies.SiteFlush(&g) // Health reports an unreadable document.
	last := v.LastChange()
	p := &adminv1.Production{Node: node, WantedFlush: flushName(wanted), MovingTo: string(v.MovingTo), MoveError: v.Error, TakeoverError: v.TakeoverError,
		From: string(last.From), TakenOver: last.Lost, Moved: stamp(last.At)}
	if v.Pending {
		p.MovingTo = node
	} else {
		p.Standby = string(v.Standby)
	}
	if p.Standby != "" && !s.target.Node.Alive(v.Standby) {
		p.TakeoverError = "it does not respond"
	}
	p.Flush = flushName(p.Standby != "" || s.target.Exports.FlushesOnSite(g))
	return p
}

// movedSince reports whether a node serves the production disks in a later epoch than e. The old node
// keeps its instance open for a moment, but only forwards requests.
func movedSince(g *adminv1.Group, e redoubt.Epoch) bool {
	return g.Production != nil && uint64(e) < g.Epoch
}

// standbyGrace is how long newly opened production disks may lack a standby.
const standbyGrace = 30 * time.Second

// missingStandby warns of production disks that should have a standby and have none.
func missingStandby(g *adminv1.Group) []health.Reason {
	p := g.GetProduction()
	open := min(time.Since(g.GetPromotion().GetPromoted().AsTime()), time.Since(p.GetMoved().AsTime()))
	if p.GetFlush() != policy.FlushSite || p.Standby != "" || open < standbyGrace {
		return nil
	}
	return []health.Reason{health.NoStandby.New(p.Node)}
}

// waitingRequests reports the clients of production, and of this node's test failovers, that wait for unreachable data.
func (s *assessor) waitingRequests(id redoubt.GroupID) (reasons []health.Reason) {
	g, _ := s.target.Node.Catalog().Group(id)
	node, _ := states.Writer(g.Writer).Node()
	if w := s.target.Exports.Fault(g).Waiting; w.Nodes != "" {
		reasons = append(reasons, health.DataUnreachable.New(node, w.Nodes))
	} else if w.Requests > 0 {
		reasons = append(reasons, health.DataUnreachableWithCause.New(node, w.Cause))
	}
	for _, in := range s.target.Exports.Instances() {
		if in.Group != id || in.Kind != export.KindTest {
			continue
		}
		if w := s.target.Exports.Waiting(in); w.Requests > 0 {
			reasons = append(reasons, health.TestDataUnreachable.For(id, in.ID, cmp.Or(w.Cause, "it is on "+w.Nodes)))
		}
	}
	return reasons
}

func (s *assessor) secondProductionWriter(id redoubt.GroupID) []health.Reason {
	g, _ := s.target.Node.Catalog().Group(id)
	return secondWriter(s.target.Exports.Fault(g).Writers)
}

// secondWriter reports a disk that several clients write to, or try to.
func secondWriter(c blockdev.WriterConflict) []health.Reason {
	switch {
	case c.Disk == "":
		return nil
	case c.Refused:
		return []health.Reason{health.WriterRefused.New(c.Clients, c.Disk)}
	}
	return []health.Reason{health.SecondWriter.New(c.Disk, c.Clients)}
}

// weakStandby warns of a standby that lacks writes, and of a node that slows the flushes down.
func (s *assessor) weakStandby(id redoubt.GroupID) (reasons []health.Reason) {
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	node, served := states.Writer(g.Writer).Node()
	if !served {
		return nil
	}
	v := export.ServingOf(c, g)
	if v.Released > 0 {
		reasons = append(reasons, health.StandbyIncomplete.New(node))
	}
	for _, pair := range [][2]redoubt.NodeID{{redoubt.NodeID(node), v.Standby}, {v.Standby, redoubt.NodeID(node)}} {
		if s.target.Node.Slower(pair[0], pair[1]) {
			reasons = append(reasons, health.SlowProduction.For(id, pair[0], pair[1]))
		}
	}
	return reasons
}

// servingIn is like export.ServingOf for an earlier epoch. Only the last production that had a standby
// or moved is remembered.
func servingIn(c *catalog.Catalog, g catalog.Group, e redoubt.Epoch) export.Serving {
	g.Epoch = e
	return export.ServingOf(c, g)
}

// movesOf returns the moves since the last failover of g, even after its failback.
func movesOf(c *catalog.Catalog, g catalog.Group) receipt.Moves {
	v := export.ServingOf(c, g)
	if states.Writer(g.Writer).IsHost() {
		v = servingIn(c, g, g.Promoted.Epoch)
	}
	return receipt.Moves{First: v.First, Last: v.Epoch}
}

func flushName(onSite bool) string {
	if onSite {
		return policy.FlushSite
	}
	return policy.FlushNode
}

// productionActivities returns the recent moves and takeovers of a group.
func productionActivities(c *catalog.Catalog, g catalog.Group) (out []events.Activity) {
	for _, change := range export.ServingOf(c, g).Changes {
		e := events.Event{Time: change.At, Node: string(change.To), Kind: events.KindProduction, Action: "move", Object: "group/" + string(g.ID),
			New: string(change.To), Outcome: events.OK, Text: fmt.Sprintf("the production disks moved from node %s to %s", change.From, change.To)}
		if change.Lost {
			e.Action, e.Codes = "takeover", []string{events.CodeTakenOver}
			e.Text = fmt.Sprintf("%s, and %s took over the production disks; writes that were not flushed may be lost, so clients must be restarted as after a power cut",
				cmp.Or(change.Reason, "node "+string(change.From)+" stopped responding"), change.To)
			e.Hint = "attach and mount the disks again, and restart the applications; VMs at a runner restart automatically"
		} else if change.Reason != "" {
			e.Text += ", because " + change.Reason
		}
		out = append(out, events.Activity{Key: fmt.Sprint("production ", change.Epoch), Event: e})
	}
	return out
}

// suggestMoves adds to the refusal of a drain how the node's production disks can leave it anyway.
func (s *nodes) suggestMoves(refusal error, node redoubt.NodeID) error {
	var served []string
	for _, g := range s.target.Node.Catalog().Groups() {
		if g.Writer == catalog.TargetWriter(node) && len(s.target.Exports.Candidates(g)) > 0 {
			served = append(served, string(g.ID))
		}
	}
	e, ok := errors.AsType[*redoubt.Error](refusal)
	if !ok || len(served) == 0 || !errors.Is(refusal, redoubt.ErrState) || !s.target.Node.Alive(node) {
		return refusal
	}
	hint := "to stop the node only for maintenance, move its production disks instead: redoubt failover move " + served[0]
	if len(served) > 1 {
		hint += ", and likewise for " + strings.Join(served[1:], ", ")
	}
	return &redoubt.Error{Op: e.Op, Object: e.Object, Err: e.Err, Hint: strings.TrimPrefix(e.Hint+"; "+hint, "; ")}
}
