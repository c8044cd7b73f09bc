package service

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/target/export"
)

// This file delays the deletion of a group's recovery points and branches.

func deletionKey(group string) string { return "points/" + group }

// guardDeletePoints unprotects the group at once, and postpones the deletion.
func guardDeletePoints(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.UnprotectGroupRequest)
	g, _ := c.catalog().Group(redoubt.GroupID(q.GetGroup()))
	deletes := q.GetDeletePoints() && !q.GetAlone()   // The handler refuses --alone.
	if !c.rules.On() || !deletes || g.Baseline == 0 { // Without a baseline there are no points.
		return c.next(ctx)
	}
	if err := c.site.Exports.Erasable(ctx, g.ID); err != nil {
		return nil, err
	}
	if g.State != catalog.StateUnprotected {
		var err error
		if g, err = c.site.Exports.Operate(ctx, g.ID, catalog.OpUnprotect, caller(ctx), q.GetReason()); err != nil {
			return nil, err
		}
	}
	out := &adminv1.UnprotectGroupResponse{Outcome: &adminv1.GroupOutcome{State: g.State.String(), Epoch: uint64(g.Epoch), Agreed: true}}
	return c.postpone(ctx, c.method, &adminv1.UnprotectGroupRequest{Group: q.GetGroup(), DeletePoints: true}, requests.Request{
		Summary: "delete all recovery points of group " + q.GetGroup(), Urgent: true,
		Key: deletionKey(q.GetGroup()), Subject: map[string]string{"epoch": fmt.Sprint(g.Epoch)},
	}, connect.NewResponse(out))
}

// protectedAgain goes by the epoch, which also changes if the group is protected only for a moment.
func protectedAgain(s *Service, r *requests.Request) string {
	g, why := s.sameGroup(r)
	if why == "" && (g.State != catalog.StateUnprotected || fmt.Sprint(g.Epoch) != r.Subject["epoch"]) {
		return "the group is in use again"
	}
	return why
}

// deletePoints differs from the handler in that it never unprotects the group.
func deletePoints(s *Service, ctx context.Context, r *requests.Request) error {
	g, _ := s.sameGroup(r)
	_, err := s.router.target.Exports.Operate(ctx, g.ID, catalog.OpDeletePoints, r.By, "request "+r.ID)
	return err
}

// guardForget lets "group forget" follow a deletion that is pending, as it follows one that is done.
func guardForget(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	group := groupOf(c.request)
	deletion, err := c.requestStore.Find(func(r *requests.Request) bool { return r.State == requests.Pending && r.Key == deletionKey(group) })
	if err != nil {
		return nil, err
	}
	if deletion == nil {
		return c.next(ctx)
	}
	stored, err := c.submit(ctx, c.method, c.request, requests.Request{
		Summary: fmt.Sprintf("forget group %s after request %s", group, deletion.ID), Subject: map[string]string{"after": deletion.ID},
		Delay: max(deletion.Delay-c.requestStore.Waited(deletion), 0), SkipsApproval: true,
	})
	if err != nil {
		return nil, err
	}
	return c.announce(connect.NewResponse(&adminv1.ForgetGroupResponse{}), stored), nil
}

func deletionUndone(s *Service, r *requests.Request) string {
	coming := s.mayStillRun(r.Subject["after"]) // first, because it ends after the group has changed
	g, why := s.sameGroup(r)
	if pointsStay := g.Baseline != 0 && !coming; why == "" && (g.State != catalog.StateUnprotected || pointsStay) {
		return "the group's recovery points were not deleted"
	}
	return why
}

// mayStillRun reports whether a request is open, or cannot be read.
func (s *heldRequests) mayStillRun(id string) bool {
	r, err := s.requestStore.Get(id)
	return err != nil || r != nil && r.State.Open()
}

func stillHasPoints(s *Service, r *requests.Request) bool {
	c := s.router.target.Node.Catalog()
	g, _ := s.sameGroup(r)
	return g.Baseline != 0 || slices.ContainsFunc(c.Standing(g.ID).Left, func(id redoubt.NodeID) bool {
		n, _ := c.Node(id)
		return n.State.Member()
	})
}

// guardRemoveHost lets "host remove" follow the pending requests to forget all groups of the host.
// The host is revoked at once.
func guardRemoveHost(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	h, err := c.site.Registrar.Find(subject(c.request))
	if err != nil || len(h.Groups) == 0 {
		return guardRevoke(ctx, c)
	}
	r := requests.Request{Summary: fmt.Sprintf("remove the host %s after its groups", h.ID()), SkipsApproval: true,
		Groups: map[string]string{}, Subject: map[string]string{"host": h.ID().String(), "key": string(h.Key)}}
	for _, id := range h.Groups {
		forget, _ := c.requestStore.Find(func(r *requests.Request) bool {
			return r.State.Open() && r.Method == "ForgetGroup" && r.Groups[string(id)] != ""
		})
		if forget == nil {
			return guardRevoke(ctx, c) // The handler refuses.
		}
		r.Groups[string(id)], r.Subject["after/"+string(id)] = forget.Groups[string(id)], forget.ID
		r.Delay = max(r.Delay, forget.Delay-c.requestStore.Waited(forget))
	}
	revoked, err := c.site.Registrar.Revoke(ctx, h.ID().String())
	if err != nil {
		return nil, err
	}
	stored, err := c.submit(ctx, c.method, &adminv1.HostRequest{Name: h.ID().String()}, r)
	if err != nil {
		return nil, err
	}
	return c.announce(connect.NewResponse(&adminv1.HostResponse{Host: fromHost(revoked.Host)}), stored), nil
}

func hostStays(s *Service, r *requests.Request) string {
	for name, uuid := range r.Groups {
		coming := s.mayStillRun(r.Subject["after/"+name])
		if g, _ := s.router.target.Node.Catalog().Group(redoubt.GroupID(name)); g.UUID == uuid && !coming {
			return "group " + name + " was not forgotten"
		}
	}
	if stillHasGroups(s, r) {
		return ""
	}
	return applicantChanged(s, r)
}

func stillHasGroups(s *Service, r *requests.Request) bool {
	for name, uuid := range r.Groups {
		if g, _ := s.router.target.Node.Catalog().Group(redoubt.GroupID(name)); g.UUID == uuid {
			return true
		}
	}
	return false
}

func guardDropBranch(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.DropBranchRequest)
	if c.site.unflushedBranch(q.GetId()) { // Approvals still apply.
		c.rules.Delay = 0
	}
	if !c.rules.On() || !c.router.isSiteOf(q.GetGroup()) || c.forwardedByExecutor(ctx) {
		return c.next(ctx)
	}
	branch, err := c.droppable(ctx, q)
	if err != nil {
		return nil, err
	}
	return c.postpone(ctx, c.method, q, requests.Request{
		Summary: fmt.Sprintf("delete branch %s of group %s, with %d writes", q.GetId(), q.GetGroup(), branch.GetRecords()),
	}, connect.NewResponse(&adminv1.DropBranchResponse{Dropped: branch}))
}

// unflushedBranch reports whether a branch has only writes that a power cut could have lost too.
// The deletion of such a branch is not delayed.
func (t *Target) unflushedBranch(id string) bool {
	return slices.ContainsFunc(t.Exports.Unstored(), func(u *export.Unstored) bool { return u.ID == id && u.Unflushed })
}

// droppable returns the branch that a call would drop.
func (s *branches) droppable(ctx context.Context, q *adminv1.DropBranchRequest) (*adminv1.Branch, error) {
	list, err := s.ListBranches(ctx, &adminv1.ListBranchesRequest{Group: q.GetGroup()})
	if err != nil {
		return nil, err
	}
	for _, b := range list.GetBranches() {
		if b.GetId() == q.GetId() && b.GetKeptBy() != "history" {
			return b, nil
		}
	}
	if slices.ContainsFunc(list.GetBranches(), func(b *adminv1.Branch) bool { return b.GetId() == q.GetId() }) {
		return nil, &redoubt.Error{Op: "drop branch", Object: q.GetGroup() + "/" + q.GetId(), Err: fmt.Errorf("no host or node keeps this branch: %w", redoubt.ErrNotFound),
			Hint: "it is part of the group's history, so its recovery points stay until retention prunes them"}
	}
	cause := fmt.Errorf("no host or node keeps this branch: %w", redoubt.ErrNotFound)
	if list.GetSourceError() != "" {
		cause = fmt.Errorf("the group's host cannot be asked (%s): %w", list.GetSourceError(), redoubt.ErrUnavailable)
	}
	return nil, &redoubt.Error{Op: "drop branch", Object: q.GetGroup() + "/" + q.GetId(), Err: cause, Hint: "to see the branches, run redoubt branch list " + q.GetGroup()}
}

// forwardedByExecutor reports whether another node is running a request for this very call.
func (c *guardedCall) forwardedByExecutor(ctx context.Context) bool {
	p, _ := admin.PeerFrom(ctx)
	body, _ := proto.MarshalOptions{Deterministic: true}.Marshal(c.request)
	running, _ := c.requestStore.Find(func(r *requests.Request) bool {
		return r.State == requests.Running && r.Method == c.method && bytes.Equal(r.Body, body)
	})
	return p.Role == pki.RoleTarget && running != nil
}
