package service

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/export"
)

// This file presents the writes that only a former production has (export.Unstored) as branches.

func unstoredBranch(u *export.Unstored) *adminv1.Branch {
	return &adminv1.Branch{Id: u.ID, KeptBy: catalog.TargetWriter(u.Node), Epoch: uint64(u.After.Epoch), AfterLsn: uint64(u.After.LSN), HeadLsn: uint64(max(u.Head, u.After.LSN)),
		Records: u.Writes, Bytes: u.Bytes, FirstTime: admin.FromNanos(u.FirstTime), LastTime: admin.FromNanos(u.LastTime)}
}

func (s *branches) unstoredBranches(id redoubt.GroupID) (out []*adminv1.Branch) {
	for _, u := range s.target.Exports.Unstored() {
		if u.Group == id {
			out = append(out, unstoredBranch(u))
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
func (s *health) leftovers(id redoubt.GroupID) (out []*adminv1.HealthReason) {
	for _, u := range s.target.Exports.Unstored() {
		if u.Group == id {
			out = append(out, unstoredReason(u))
		}
	}
	tests := s.target.Exports.DamagedTests(id)
	for _, test := range slices.Sorted(maps.Keys(tests)) {
		out = append(out, &adminv1.HealthReason{Level: admin.HealthWarning, Code: "test-damaged",
			Text: fmt.Sprintf("the disks of test failover %s are unavailable: %v", test, tests[test]), Hint: fmt.Sprintf("to delete the test failover, run redoubt failover cleanup %s %s", id, test)})
	}
	return out
}

// unstoredWithoutGroup reports the unstored writes of groups that the site no longer has.
func (s *health) unstoredWithoutGroup() (out []*adminv1.HealthReason) {
	for _, u := range s.target.Exports.Unstored() {
		if _, ok := s.target.Node.Catalog().Group(u.Group); !ok {
			out = append(out, unstoredReason(u))
		}
	}
	return out
}

func unstoredReason(u *export.Unstored) *adminv1.HealthReason {
	r := &adminv1.HealthReason{Level: admin.HealthWarning, Code: "unstored-writes",
		Text: fmt.Sprintf("node %s has the only copy of acknowledged writes to %s that are in no recovery point: %d writes after position %s (%s), in branch %s",
			u.Node, u.Group, u.Writes, u.After, admin.FormatSize(u.Bytes), u.ID),
		Hint: fmt.Sprintf("to open the disks with these writes, run redoubt failover test %s --branch %s", u.Group, u.ID)}
	if u.Problem != "" {
		r.Text = fmt.Sprintf("node %s may have the only copy of acknowledged writes to %s, in branch %s, which cannot be opened: %s", u.Node, u.Group, u.ID, u.Problem)
		r.Hint = "the branch's files are in " + u.Dir + " on that node"
	}
	r.Hint += fmt.Sprintf("; to delete the writes, run redoubt branch drop %s %s", u.Group, u.ID)
	return r
}
