package service

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/repair"
	"github.com/redoubt-dr/redoubt/target/scrub"
)

// nodes changes which master targets there are, and tells how they keep their shards.
type nodes struct {
	*secondary
	plans *plans
}

// AddNode invites a node.
func (s *nodes) AddNode(ctx context.Context, r *adminv1.AddNodeRequest) (*adminv1.AddNodeResponse, error) {
	if n := s.clusterNode(r.GetName()); n.GetState() == states.NodeInvited {
		return &adminv1.AddNodeResponse{Node: n}, nil
	}
	if err := s.target.Node.Invite(ctx, redoubt.NodeID(r.GetName())); err != nil {
		return nil, err
	}
	return &adminv1.AddNodeResponse{Node: s.clusterNode(r.GetName())}, nil
}

// DrainNode begins or calls off a drain.
func (s *nodes) DrainNode(ctx context.Context, r *adminv1.DrainNodeRequest) (*adminv1.DrainNodeResponse, error) {
	if !r.GetCancel() && s.draining(r.GetName(), "") {
		return &adminv1.DrainNodeResponse{Node: s.clusterNode(r.GetName())}, nil
	}
	if err := s.target.Node.Drain(ctx, redoubt.NodeID(r.GetName()), r.GetCancel()); err != nil {
		if !r.GetCancel() {
			err = s.suggestMoves(err, redoubt.NodeID(r.GetName()))
		}
		return nil, err
	}
	return &adminv1.DrainNodeResponse{Node: s.clusterNode(r.GetName())}, nil
}

// draining reports whether a node is being replaced by successor, or only drained if that is empty.
func (s *nodes) draining(name, successor string) bool {
	n, _ := s.target.Node.Catalog().Node(redoubt.NodeID(name))
	return n.State == catalog.NodeDraining && string(n.Successor) == successor && n.Leave == (successor != "")
}

// ReplaceNode begins a replacement, and gives the new node the old one's place in the site's settings.
func (s *nodes) ReplaceNode(ctx context.Context, r *adminv1.ReplaceNodeRequest) (*adminv1.ReplaceNodeResponse, error) {
	// This comes first, because a node that is replaced may have little time left once that has begun.
	edits, warnings := s.successorEdits(ctx, r.GetOld(), r.GetWith())
	if err := s.beginReplacement(ctx, r); err != nil {
		return nil, err
	}
	out := &adminv1.ReplaceNodeResponse{Warnings: warnings}
	for _, e := range edits {
		if err := e.apply(ctx); err != nil {
			out.Warnings = append(out.Warnings, stillNames(e.setting, r.GetOld(), err))
		} else {
			out.Updated = append(out.Updated, e.setting)
		}
	}
	out.Node = s.clusterNode(r.GetOld())
	return out, nil
}

func (s *nodes) beginReplacement(ctx context.Context, r *adminv1.ReplaceNodeRequest) error {
	if r.GetWith() != "" && s.draining(r.GetOld(), r.GetWith()) {
		return nil
	}
	if err := s.holdsOnlyCopy("replace node", r.GetOld()); err != nil {
		return err
	}
	if !r.GetAcceptLoss() {
		if err := s.losesWrites(ctx, "replace node", redoubt.NodeID(r.GetOld()), fmt.Sprintf("redoubt node replace %s %s --accept-loss", r.GetOld(), r.GetWith())); err != nil {
			return err
		}
	}
	return s.target.Store.ReplaceNode(ctx, redoubt.NodeID(r.GetOld()), redoubt.NodeID(r.GetWith()))
}

// RemoveNode removes a node that has nothing left, or a dead one.
func (s *nodes) RemoveNode(ctx context.Context, r *adminv1.RemoveNodeRequest) (*adminv1.RemoveNodeResponse, error) {
	givesUpData := r.GetAcceptLoss() || r.GetLoseSegments() > 0
	if n, ok := s.target.Node.Catalog().Node(redoubt.NodeID(r.GetName())); ok && n.State == catalog.NodeRemoved && !givesUpData {
		return &adminv1.RemoveNodeResponse{Node: s.clusterNode(r.GetName())}, nil
	}
	if err := s.holdsOnlyCopy("remove node", r.GetName()); err != nil && !r.GetForce() {
		return nil, err
	}
	if r.GetForce() && !r.GetAcceptLoss() {
		retry := fmt.Sprintf("redoubt node remove %s --force --accept-loss", r.GetName())
		if r.GetLoseSegments() > 0 {
			retry += fmt.Sprintf(" --lose-segments %d", r.GetLoseSegments())
		}
		if err := s.losesWrites(ctx, "remove node", redoubt.NodeID(r.GetName()), retry); err != nil {
			return nil, err
		}
	}
	before := s.clusterNode(r.GetName())
	var err error
	switch id := redoubt.NodeID(r.GetName()); {
	case r.GetForce() && r.GetLoseSegments() > 0:
		err = s.target.Node.AbandonSegments(ctx, id, r.GetLoseSegments())
	case r.GetForce() && r.GetAcceptLoss():
		err = s.target.Node.Abandon(ctx, id)
	default:
		err = s.target.Node.Remove(ctx, id, r.GetForce())
	}
	if err != nil {
		return nil, err
	}
	return &adminv1.RemoveNodeResponse{Node: before}, nil
}

// holdsOnlyCopy returns an error if a node that runs has a branch of unstored writes. Branches do
// not move, and a removed node cannot open them. A dead node must stay replaceable.
func (s *nodes) holdsOnlyCopy(op, name string) error {
	for _, u := range s.target.Exports.Unstored() {
		if string(u.Node) == name && s.target.Node.Alive(u.Node) {
			return &redoubt.Error{Op: op, Object: name, Err: fmt.Errorf("the node has the only copy of writes to %s, in branch %s: %w", u.Group, u.ID, redoubt.ErrState),
				Hint: s.held.adviseOn(dropOf(u), fmt.Sprintf("save what you need with redoubt export --to FILE %[1]s/DISK --branch %[2]s, then run redoubt branch remove %[1]s %[2]s", u.Group, u.ID))}
		}
	}
	return nil
}

// clusterNode describes one node; nil if there is none of this name.
func (s *secondary) clusterNode(name string) *adminv1.ClusterNode {
	for _, n := range s.clusterNodes() {
		if n.Id == name {
			return n
		}
	}
	return nil
}

func (s *secondary) clusterNodes() []*adminv1.ClusterNode {
	owned := map[redoubt.NodeID][]string{}
	for _, g := range s.target.Node.Catalog().Groups() {
		owned[g.Owner] = append(owned[g.Owner], string(g.ID))
	}
	var out []*adminv1.ClusterNode
	st := s.target.Node.Status()
	for _, n := range st.Nodes {
		failed, hint := "", ""
		if n.State.Member() {
			failed = s.target.Store.Failed(n.ID)
		}
		if failed != "" && s.target.Store.LacksKey(n.ID) {
			hint = "for details, run: redoubt key status"
		} else if failed != "" {
			hint = fmt.Sprintf("repair the disk and restart redoubtd on %[1]s, which then rebuilds its missing shards; or take the node out of service with `redoubt node replace %[1]s NEW` or `redoubt node drain %[1]s`", n.ID)
		}
		c := &adminv1.ClusterNode{
			Failed: failed, FailedHint: hint,
			Id: string(n.ID), Address: n.Addr, Alive: n.Alive, Leader: n.ID == st.Leader, LastContact: stamp(n.LastContact),
			RaftIndex: n.Applied, Groups: owned[n.ID], Self: n.ID == redoubt.NodeID(s.node.Name), Role: strings.ToLower(n.Role),
			Domain: n.Domain, State: n.State.String(), Voter: n.Voter, Shards: n.Held.Shards, ShardBytes: n.Held.Bytes,
			ShardsComing: n.Coming, ShardsGoing: n.Going, Successor: string(n.Successor), Holds: n.Holds,
		}
		abandoned := n.State == catalog.NodeRemoved && n.Going == 0 // Its remaining shards may be lost.
		if abandoned || !n.Alive && s.shardsMustMove(n.State) {
			c.NeededSegments = s.target.Node.Catalog().LostWithout(n.ID, func(redoubt.NodeID) bool { return true })
		}
		if r, ok := s.target.Store.Room(n.ID); ok {
			c.FreeBytes, c.SizeBytes, c.Room, c.NeededBytes = proto.Uint64(r.Free), r.Size, r.Level, r.Needed
		}
		out = append(out, c)
	}
	return out
}

// nodeFailure reports that the shard log of n, one of all nodes, has failed. Missing keys have a reason of their own.
func (t *Target) nodeFailure(n *adminv1.ClusterNode, all []*adminv1.ClusterNode) []health.Reason {
	if n.Failed == "" || t.Store.LacksKey(redoubt.NodeID(n.Id)) {
		return nil
	}
	anyWorks := slices.ContainsFunc(all, func(n *adminv1.ClusterNode) bool { return n.Voter && n.Failed == "" })
	return []health.Reason{health.NodeFailed.New(n.Id, n.Failed).WithHint(n.FailedHint).CriticalIf(!anyWorks)}
}

// shardsMustMove reports whether the site is waiting to copy shards from a node in this state.
func (s *secondary) shardsMustMove(state catalog.NodeState) bool {
	return state == catalog.NodeDraining || state == catalog.NodeActive && s.growing()
}

// growing reports whether some segments from a smaller site still lack their copies.
func (s *secondary) growing() bool {
	c := s.target.Node.Catalog()
	return slices.ContainsFunc(c.Groups(), func(g catalog.Group) bool { return c.Redundancy(g.ID).Uncopied > 0 })
}

// Scrub tells how far a node's scrub and repair are, and may begin a pass.
func (s *nodes) Scrub(ctx context.Context, r *adminv1.ScrubRequest) (*adminv1.ScrubResponse, error) {
	if r.GetNow() {
		if err := s.target.Store.ScrubNow(); err != nil {
			return nil, err
		}
	}
	h := healing(s.target.Store)
	return &adminv1.ScrubResponse{Node: s.node.Name, Scrub: h.Scrub, Repair: h.Repair}, nil
}

// healing describes how the store keeps its shards whole.
func healing(st *target.Store) *adminv1.Healing {
	return &adminv1.Healing{Repair: repairStatus(st.Stats().Repair), Scrub: scrubStatus(st.Scrub())}
}

func repairStatus(r repair.Stats) *adminv1.Repair {
	out := &adminv1.Repair{
		MissingSegments: uint64(r.Missing), MissingBytes: uint64(r.MissingBytes), BareSegments: uint64(r.Bare), FailedSegments: uint64(r.Failed),
		BytesPerSecond: r.Rate, AllowedBytesPerSecond: uint64(r.Allowed), Pace: r.Pace, RepairedShards: r.Repaired, RepairedBytes: r.RepairedBytes,
		IngestLagSeconds: r.Lag.Seconds(),
	}
	if r.ETA > 0 || r.Missing == 0 {
		out.EtaSeconds = proto.Float64(r.ETA.Seconds())
	}
	out.LastError = errorText(r.LastErr)
	return out
}

func scrubStatus(c scrub.Stats) *adminv1.Scrub {
	out := &adminv1.Scrub{
		Running: c.Running, Pass: c.Pass, Started: stamp(c.Started), Finished: stamp(c.Finished), Next: stamp(c.Next),
		DoneBytes: uint64(c.Done), TotalBytes: uint64(c.Total), Rate: uint64(c.Rate), IntervalSeconds: c.Every.Seconds(),
		Found: scrubFindings(c.Found), LastFound: scrubFindings(c.Last),
	}
	if c.Rate > 0 {
		out.PassSeconds = proto.Float64(c.Duration.Seconds())
	}
	return out
}

func scrubFindings(f scrub.Findings) *adminv1.ScrubFindings {
	return &adminv1.ScrubFindings{Shards: f.Shards, Bytes: f.Bytes, Rotten: f.Rotten, Missing: f.Missing, Orphans: f.Orphans, Deleted: f.Deleted,
		Files: f.Files, Runs: f.Runs}
}
