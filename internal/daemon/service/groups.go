package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/source"
)

// groups begins, pauses and ends the replication of a group, and changes its disks.
type groups struct{ *roles }

// operate carries out an operation at the catalog, or asks for it from the
// group's source if this node is no master target. here is nil unless it did the latter.
func (s *groups) operate(ctx context.Context, group string, op catalog.Operation, reason string, alone bool) (out *adminv1.GroupOutcome, here *source.Group, err error) {
	id := redoubt.GroupID(group)
	if s.target != nil {
		g, err := s.target.Exports.Operate(ctx, id, op, caller(ctx), reason)
		if err != nil {
			return nil, nil, err
		}
		effect.Note(ctx, true)
		return &adminv1.GroupOutcome{State: g.State.String(), Epoch: uint64(g.Epoch), Agreed: true}, nil, nil
	}
	if here, err = s.source.Group(id); err != nil {
		return nil, nil, err
	}
	o, err := here.Operate(ctx, op.String(), caller(ctx), reason, alone)
	if err != nil {
		return nil, nil, err
	}
	effect.Note(ctx, !o.Repeated)
	if o.State == "" {
		o.State = sourceState(here.Status())
	}
	return &adminv1.GroupOutcome{State: o.State, Epoch: uint64(o.Epoch), Agreed: o.Told}, here, nil
}

// PauseGroup has the source keep its writes to itself, or stops reverse replication.
func (s *groups) PauseGroup(ctx context.Context, r *adminv1.PauseGroupRequest) (*adminv1.PauseGroupResponse, error) {
	o, here, err := s.operate(ctx, r.GetGroup(), catalog.OpPause, r.GetReason(), false)
	if err != nil {
		return nil, err
	}
	out := &adminv1.PauseGroupResponse{Outcome: o}
	if here != nil {
		out.JournalLastsSeconds = lasts(here.Status())
	}
	return out, nil
}

// ResumeGroup goes on where a pause began, or readmits NBD clients.
func (s *groups) ResumeGroup(ctx context.Context, r *adminv1.ResumeGroupRequest) (*adminv1.ResumeGroupResponse, error) {
	if r.GetClients() {
		return &adminv1.ResumeGroupResponse{}, s.readmitClients(ctx, redoubt.GroupID(r.GetGroup()))
	}
	o, _, err := s.operate(ctx, r.GetGroup(), catalog.OpResume, "", false)
	return &adminv1.ResumeGroupResponse{Outcome: o}, err
}

// ProtectGroup begins replication again, with a complete copy.
func (s *groups) ProtectGroup(ctx context.Context, r *adminv1.ProtectGroupRequest) (*adminv1.ProtectGroupResponse, error) {
	o, _, err := s.operate(ctx, r.GetGroup(), catalog.OpProtect, "", false)
	return &adminv1.ProtectGroupResponse{Outcome: o}, err
}

// UnprotectGroup ends the replication of a group, and deletes its points if
// that is wanted.
func (s *groups) UnprotectGroup(ctx context.Context, r *adminv1.UnprotectGroupRequest) (*adminv1.UnprotectGroupResponse, error) {
	if r.GetAlone() && s.target != nil {
		return nil, &redoubt.Error{Op: "unprotect group", Object: r.GetGroup(), Err: redoubt.ErrInvalid, Hint: "--alone only works on the protected host; omit it on a node of the secondary site"}
	}
	id := redoubt.GroupID(r.GetGroup())
	if r.GetDeletePoints() {
		return s.unprotectAndDelete(ctx, id, r.GetReason())
	}
	o, _, err := s.operate(ctx, r.GetGroup(), catalog.OpUnprotect, r.GetReason(), r.GetAlone())
	return &adminv1.UnprotectGroupResponse{Outcome: o}, err
}

// unprotectAndDelete ends replication, unless it has ended, and deletes the
// points. What keeps them is found before anything changes.
func (s *groups) unprotectAndDelete(ctx context.Context, id redoubt.GroupID, reason string) (*adminv1.UnprotectGroupResponse, error) {
	if err := s.target.Exports.Erasable(ctx, id); err != nil {
		return nil, err
	}
	if g, _ := s.target.Node.Catalog().Group(id); g.State != catalog.StateUnprotected {
		if _, _, err := s.operate(ctx, string(id), catalog.OpUnprotect, reason, false); err != nil {
			return nil, err
		}
	}
	before := s.target.Node.Catalog().Standing(id)
	if g, _ := s.target.Node.Catalog().Group(id); before.Erased == g.Epoch && g.Committed.LSN == 0 { // The points were deleted before.
		effect.Note(ctx, false)
		return &adminv1.UnprotectGroupResponse{Outcome: &adminv1.GroupOutcome{State: g.State.String(), Epoch: uint64(g.Epoch), Agreed: true}}, nil
	}
	o, _, err := s.operate(ctx, string(id), catalog.OpDeletePoints, reason, false)
	if err != nil {
		return nil, err
	}
	after := s.target.Node.Catalog().Standing(id)
	return &adminv1.UnprotectGroupResponse{Outcome: o, DeletedSegments: after.ErasedSegments - before.ErasedSegments, DeletedBytes: after.ErasedBytes - before.ErasedBytes}, nil
}

// ForgetGroup takes a group out of the catalog of which nothing is left.
func (s *groups) ForgetGroup(ctx context.Context, r *adminv1.ForgetGroupRequest) (*adminv1.ForgetGroupResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	return &adminv1.ForgetGroupResponse{}, explainForget(s.target.Node.Catalog(), id, s.target.Store.Forget(ctx, id))
}

// GrowDisk makes a protected disk larger.
func (s *groups) GrowDisk(ctx context.Context, r *adminv1.GrowDiskRequest) (*adminv1.GrowDiskResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if r.GetHost() != "" {
		if err := (siteRequest{s.node, "grow a disk of", r.GetGroup()}).allowed(); err != nil {
			return nil, err
		}
	} else if meansProduction(s.source, s.target, id) {
		before, in, err := s.target.Exports.Grow(ctx, id, r.GetDisk(), r.GetSize())
		if err != nil {
			return nil, err
		}
		effect.Note(ctx, before.Size != r.GetSize())
		return &adminv1.GrowDiskResponse{Before: before.Size, After: r.GetSize(), FailedOver: true,
			Clients: sharing.OtherClients(in.Clients(before.Name), before.ID, s.target.Shares.SharesOf(in))}, nil
	}
	g, err := s.source.Group(id)
	if err != nil {
		return nil, err
	}
	o, err := g.Grow(ctx, r.GetDisk(), source.GrowOptions{Size: r.GetSize(), Zero: r.GetZero()})
	if err != nil {
		return nil, err
	}
	effect.Note(ctx, o.Before.Size != o.After.Size)
	return &adminv1.GrowDiskResponse{Before: o.Before.Size, After: o.After.Size, CopyBytes: o.CopyBytes,
		Clients: sharing.OtherClients(g.Status().Clients[o.After.Name], o.After.ID, s.node.Shares.Shares(g))}, nil
}

// RemoveDisk takes a disk out of its group.
func (s *groups) RemoveDisk(ctx context.Context, r *adminv1.RemoveDiskRequest) (*adminv1.RemoveDiskResponse, error) {
	if r.GetHost() != "" {
		if err := (siteRequest{s.node, "remove a disk from", r.GetGroup()}).mayRemove(s.source, r.GetDisk()); err != nil {
			return nil, err
		}
	}
	if err := s.node.refuseShared("remove a disk from", r.GetGroup(), r.GetDisk()); err != nil {
		return nil, err
	}
	var warnings []string
	if g, err := s.source.Group(redoubt.GroupID(r.GetGroup())); err == nil && g.DiskInDoubt(r.GetDisk()) {
		warnings = append(warnings, "the image of disk "+r.GetDisk()+" may not hold what its clients wrote: it was changed outside Redoubt, or differs from the secondary site. "+
			"Compare it with an earlier recovery point before you use it or add it again")
	}
	d, forgotten, err := s.node.Groups.RemoveDisk(ctx, r.GetGroup(), r.GetDisk(), func() error { return s.mayDisconnect(ctx, r) })
	if err != nil {
		return nil, err
	}
	return &adminv1.RemoveDiskResponse{Id: uint32(d.ID), Size: d.Size, Forgotten: forgotten, Warnings: warnings}, nil
}

// mayDisconnect checks once more when a disk is removed, because clients may have connected since the call began.
func (s *groups) mayDisconnect(ctx context.Context, r *adminv1.RemoveDiskRequest) error {
	const op = "remove a disk from"
	if r.GetHost() != "" {
		return siteRequest{s.node, op, r.GetGroup()}.hasClients(r.GetDisk())
	}
	g, err := s.source.Group(redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return err
	}
	return admin.RequireAccepted(ctx, op, r.GetGroup(), []*adminv1.Consequence{s.node.disconnected(g, r.GetGroup(), r.GetDisk())})
}

// explainForget says which of its causes a refusal of group forget has. The catalog's own text
// names them all, and cannot change, because nodes of different versions must agree on it.
func explainForget(c *catalog.Catalog, id redoubt.GroupID, err error) error {
	g, ok := c.Group(id)
	if !ok || !errors.Is(err, redoubt.ErrState) {
		return err
	}
	why, hint := "the group still has recovery points", fmt.Sprintf("first delete the recovery points: redoubt group unprotect %s --delete-points", id)
	switch {
	case g.State != catalog.StateUnprotected:
		why = fmt.Sprintf("the group is still in use (%s)", g.State)
		hint = fmt.Sprintf("first unprotect the group and delete its recovery points: redoubt group unprotect %s --delete-points", id)
	case len(c.Standing(id).Left) > 0:
		why, hint = "the group's recovery points are still being deleted", fmt.Sprintf("try again when `redoubt status %s` shows that all nodes have finished deleting", id)
	}
	return &redoubt.Error{Op: "forget group", Object: string(id), Err: fmt.Errorf("%s: %w", why, redoubt.ErrState), Hint: hint}
}
