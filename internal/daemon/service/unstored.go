package service

import (
	"context"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/target/export"
)

// This file presents the writes that nodes keep outside the history (export.Unstored) as branches.

func unstoredBranch(u *export.Unstored) *adminv1.Branch {
	return &adminv1.Branch{Id: u.ID, KeptBy: catalog.TargetWriter(u.Node), Epoch: uint64(u.After.Epoch), AfterLsn: uint64(u.After.LSN), HeadLsn: uint64(max(u.Head, u.After.LSN)),
		Records: u.Writes, Bytes: u.Bytes, FirstTime: admin.FromNanos(u.FirstTime), LastTime: admin.FromNanos(u.LastTime)}
}

func (s *branches) unstoredBranches(ctx context.Context, id redoubt.GroupID) (out []*adminv1.Branch) {
	g, _ := s.target.Node.Catalog().Group(id)
	for _, u := range s.target.Exports.Unstored() {
		if u.Group == id {
			b := unstoredBranch(u)
			if t, err := s.target.Exports.UnstoredTail(u); err != nil {
				b.Problem = err.Error()
			} else {
				b.Problem = s.baseProblem(ctx, g, t)
			}
			out = append(out, b)
		}
	}
	return out
}

// unstoredTail returns a tail that reads the writes from the node that keeps them.
func (s *branches) unstoredTail(ctx context.Context, id redoubt.GroupID, branch string) (export.Tail, error) {
	u, err := s.target.Exports.FindUnstored(ctx, id, branch)
	if err != nil {
		return export.Tail{}, err
	}
	t, err := s.target.Exports.UnstoredTail(u)
	if err != nil || u.Node == redoubt.NodeID(s.node.Name) {
		return t, err
	}
	t.Read = func(ctx context.Context, fn func([]redoubt.Write) error) error {
		c, err := s.peers.node(ctx, u.Node)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.ReadBranch(ctx, id, branch, fn)
	}
	return t, nil
}

// readKept calls fn with the writes of a branch that is not in the history.
func (s *branches) readKept(ctx context.Context, id redoubt.GroupID, branch string, fn func([]redoubt.Write) error) error {
	if s.target != nil && export.IsUnstored(branch) {
		t, err := s.unstoredTail(ctx, id, branch)
		if err != nil {
			return err
		}
		return t.Read(ctx, fn)
	}
	g, err := s.source.Group(id)
	if err != nil {
		return err
	}
	return g.ReadBranch(ctx, branch, fn)
}

// dropUnstored has the node that keeps the writes delete them. If that node has been removed from
// the site, only the record of them is deleted.
func (s *branches) dropUnstored(ctx context.Context, r *adminv1.DropBranchRequest) (*adminv1.DropBranchResponse, error) {
	u, err := s.target.Exports.FindUnstored(ctx, redoubt.GroupID(r.GetGroup()), r.GetId())
	if err != nil {
		return nil, err
	}
	if n, ok := s.target.Node.Catalog().Node(u.Node); u.Node == redoubt.NodeID(s.node.Name) || !ok || !n.State.Member() {
		return &adminv1.DropBranchResponse{Dropped: unstoredBranch(u)}, s.target.Exports.DropUnstored(ctx, u)
	}
	c, err := s.peers.node(ctx, u.Node)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.DropBranch(ctx, r)
}

// leftovers reports what the group's former exports have left for an operator to decide on.
func (s *assessor) leftovers(id redoubt.GroupID) (out []health.Reason) {
	for _, u := range s.target.Exports.Unstored() {
		if u.Group == id {
			out = append(out, s.unstoredReasons(u)...)
		}
	}
	tests := s.target.Exports.DamagedTests(id)
	for _, test := range slices.Sorted(maps.Keys(tests)) {
		out = append(out, health.TestDamaged.For(id, test, tests[test].Error()))
	}
	return out
}

// unstoredWithoutGroup reports the unstored writes of groups that the site no longer has.
func (s *assessor) unstoredWithoutGroup() (out []health.Reason) {
	for _, u := range s.target.Exports.Unstored() {
		if _, ok := s.target.Node.Catalog().Group(u.Group); !ok {
			out = append(out, s.unstoredReasons(u)...)
		}
	}
	return out
}

// unstoredReasons warns of a branch, unless its deletion only waits for the site's delay.
func (s *assessor) unstoredReasons(u *export.Unstored) []health.Reason {
	if s.held.decided(dropOf(u)) {
		return nil
	}
	r := unstoredReason(u)
	return []health.Reason{r.WithHint(s.held.adviseOn(dropOf(u), r.Hint))}
}

func unstoredReason(u *export.Unstored) health.Reason {
	if u.Problem != "" {
		return health.UnstoredWritesDamaged.For(u.Group, u.Node, u.ID, u.Problem, u.Dir)
	}
	if u.Relayed() {
		return health.RelayedWrites.For(u.Group, u.Writes, admin.FormatSize(u.Bytes), u.Node, u.ID)
	}
	if u.Unflushed {
		return health.UnflushedWrites.For(u.Group, u.Node, u.Writes, u.ID)
	}
	return health.UnstoredWrites.For(u.Group, u.Node, u.Writes, u.After, admin.FormatSize(u.Bytes), u.ID)
}
