package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/relay"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/target/export"
)

// This file has the rules of the calls that delete recovery points, branches and records outright.

func init() {
	addRule("UnprotectGroup", (*Service).assessUnprotect)
	addRule("ForgetGroup", (*Service).assessForget)
	addRule("DropBranch", (*Service).assessDropBranch)
	addRule("DropSpool", (*Service).assessDropSpool)
	addRule("DeletePlan", (*Service).assessDeletePlan)
	addRule("ApproveRequest", (*Service).assessApproval)
	addRule("RemoveNode", (*Service).assessRemoveNode)
	addRule("ReplaceNode", (*Service).assessReplaceNode)
}

// branchListLimit is how long the deletion of a group's points waits to hear of the host's branches.
// That host is often gone.
const branchListLimit = 2 * time.Second

// A pointTally adds up recovery points. oldest is in Unix nanoseconds, or 0 if it is unknown.
type pointTally struct {
	count  uint64
	oldest int64
}

func (t *pointTally) add(count uint64, oldest int64) {
	t.count += count
	if oldest != 0 && (t.oldest == 0 || oldest < t.oldest) {
		t.oldest = oldest
	}
}

func (t pointTally) String() string {
	text := countOf(t.count, "recovery point")
	if t.oldest != 0 {
		text += ", the oldest from " + nanosText(t.oldest)
	}
	return text
}

// countOf returns a number with a noun whose plural ends with s.
func countOf(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func nanosText(unixNanos int64) string { return time.Unix(0, unixNanos).UTC().Format(time.RFC3339) }

func (s *Service) assessUnprotect(ctx context.Context, r *adminv1.UnprotectGroupRequest) ([]*adminv1.Consequence, error) {
	if !r.GetDeletePoints() || r.GetAlone() {
		return nil, nil
	}
	t, id := s.router.target, redoubt.GroupID(r.GetGroup())
	if err := t.Exports.Erasable(ctx, id); err != nil {
		return nil, err
	}
	g, _ := t.Node.Catalog().Group(id)
	if g.Baseline == 0 { // Without a baseline there are no points.
		return nil, nil
	}
	var all pointTally
	tiers, _ := t.Store.Retention().Tiers(ctx, id) // The points are lost whether or not they can be counted.
	for _, tier := range tiers {
		all.add(tier.Points, tier.Oldest)
	}
	text := fmt.Sprintf("the whole history of group %s would be deleted", id)
	if all.count > 0 {
		text += fmt.Sprintf(" (%s; pinned points: %d)", all, len(t.Node.Catalog().Retention(id).Pins))
	}
	history := loss(admin.KindIrreversible, "points "+g.UUID, text, "to keep the recovery points, omit --delete-points")
	history.Group, history.Count, history.Oldest = r.GetGroup(), all.count, admin.FromNanos(all.oldest)
	return s.undoable(append([]*adminv1.Consequence{history}, s.orphanedBranches(ctx, r.GetGroup())...)), nil
}

// orphanedBranches describes the branches that cannot be read without the group's recovery points.
func (s *Service) orphanedBranches(ctx context.Context, group string) (list []*adminv1.Consequence) {
	ctx, cancel := context.WithTimeout(ctx, branchListLimit)
	defer cancel()
	kept, err := s.ListBranches(ctx, &adminv1.ListBranchesRequest{Group: group})
	for _, b := range kept.GetBranches() {
		if b.KeptBy != "history" {
			list = append(list, lostBranch(group, b, "would become unreadable, because it needs the deleted recovery points"))
		}
	}
	if err != nil || kept.GetSourceError() != "" {
		list = append(list, notice("the group's host cannot be asked for its branches; any that it has would become unreadable"))
	}
	return list
}

// lostBranch describes what becomes of a branch. Only the ID of b has to be known.
func lostBranch(group string, b *adminv1.Branch, fate string) *adminv1.Consequence {
	what := "branch " + b.Id
	if b.KeptBy != "" {
		what += fmt.Sprintf(" on %s, the only copy of %s (%s),", b.KeptBy, countOf(b.Records, "write"), admin.FormatSize(b.Bytes))
	}
	c := loss(admin.KindWrites, "branch "+group+" "+b.Id, what+" "+fate,
		fmt.Sprintf("to save it first, run on a node: redoubt export --to FILE %s/DISK --branch %s", group, b.Id))
	_, c.Place, _ = strings.Cut(b.KeptBy, "/")
	c.Group, c.Count, c.Bytes, c.Oldest = group, b.Records, b.Bytes, b.FirstTime
	return c
}

// assessForget returns only notices, because a group can be forgotten only after its points are deleted.
func (s *Service) assessForget(_ context.Context, r *adminv1.ForgetGroupRequest) ([]*adminv1.Consequence, error) {
	g, ok := s.router.target.Node.Catalog().Group(redoubt.GroupID(r.GetGroup()))
	if !ok || g.State != catalog.StateUnprotected {
		return nil, nil
	}
	c := notice(fmt.Sprintf("the site's record of group %s would be deleted, including who unprotected it and when", g.ID))
	c.Group = r.GetGroup()
	list := []*adminv1.Consequence{c}
	for _, rp := range s.plans.state.plansThat(func(p *plan.Plan) bool { return slices.Contains(p.GroupNames(), r.GetGroup()) }) {
		list = append(list, notice(fmt.Sprintf("plan %s names group %s, so its runs would fail until you edit it", rp.Name, g.ID)))
	}
	return list, nil
}

func (s *Service) assessDropBranch(ctx context.Context, r *adminv1.DropBranchRequest) ([]*adminv1.Consequence, error) {
	if len(admin.ForwardedBy(ctx)) > 0 { // The first node has checked the call, and knows the site's delay.
		return nil, nil
	}
	b, err := s.branchToDrop(ctx, r)
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil, nil
	} else if err != nil { // A branch that cannot be read can still be deleted.
		b = &adminv1.Branch{Id: r.GetId()}
	}
	list := []*adminv1.Consequence{lostBranch(r.GetGroup(), b, "would be deleted")}
	if s.router.isSiteOf(r.GetGroup()) && !s.router.target.unflushedBranch(r.GetId()) {
		return s.undoable(list), nil
	}
	return list, nil
}

// branchToDrop is like droppable, but does not ask the host for a branch that a node keeps.
func (s *Service) branchToDrop(ctx context.Context, r *adminv1.DropBranchRequest) (*adminv1.Branch, error) {
	if s.router.target == nil || !export.IsUnstored(r.GetId()) {
		return s.droppable(ctx, r)
	}
	u, err := s.router.target.Exports.FindUnstored(ctx, redoubt.GroupID(r.GetGroup()), r.GetId())
	if err != nil {
		return nil, err
	}
	return unstoredBranch(u), nil
}

// assessDropSpool has nothing to add without force, because the relay then refuses to delete an only copy.
func (s *Service) assessDropSpool(_ context.Context, r *adminv1.DropSpoolRequest) (list []*adminv1.Consequence, _ error) {
	if !r.GetForce() {
		return nil, nil
	}
	spools := slices.DeleteFunc(s.relays.relay.Status().Groups, func(g relay.GroupStatus) bool { return g.Host != r.GetHost() || string(g.Group) != r.GetGroup() })
	onlyStranded := slices.ContainsFunc(spools, func(g relay.GroupStatus) bool { return g.Stranded })
	for _, g := range spools {
		if g.Held <= g.Committed || onlyStranded && !g.Stranded {
			continue
		}
		writes := uint64(g.Held - g.Committed)
		c := loss(admin.KindWrites, fmt.Sprint("spool ", g.UUID, " ", g.Epoch),
			fmt.Sprintf("what may be the only copy of %s to group %s (%s) would be deleted", countOf(writes, "write"), g.Group, admin.FormatSize(uint64(g.Bytes))), "")
		c.Group, c.Place, c.Count, c.Bytes, c.Oldest = r.GetGroup(), s.relays.name, writes, uint64(g.Bytes), stamp(g.Oldest)
		list = append(list, c)
	}
	return forced(list), nil
}

// assessDeletePlan counts only the runs as a loss, because the event log keeps the plan's text, apart from
// the arguments of its scripts.
func (s *Service) assessDeletePlan(_ context.Context, r *adminv1.DeletePlanRequest) ([]*adminv1.Consequence, error) {
	c := s.router.target.Node.Catalog()
	_, exists := c.RecoveryPlan(r.GetName())
	runs := c.Runs(r.GetName())
	switch {
	case !exists || slices.ContainsFunc(runs, func(run catalog.Run) bool { return run.Open() }):
		return nil, nil
	case len(runs) == 0:
		return []*adminv1.Consequence{notice("plan " + r.GetName() + " would be deleted")}, nil
	}
	records := loss(admin.KindIrreversible, "plan "+r.GetName(), fmt.Sprintf("plan %s and the records of %s would be deleted", r.GetName(), countOf(uint64(len(runs)), "run")), "")
	records.Count = uint64(len(runs))
	return []*adminv1.Consequence{records}, nil
}

// assessApproval shows the request. Its author has accepted what it destroys, unless it could be undone.
func (s *Service) assessApproval(ctx context.Context, r *adminv1.ApproveRequestRequest) ([]*adminv1.Consequence, error) {
	held, err := s.requestStore.Get(r.GetId())
	if err != nil {
		return nil, err
	}
	if held == nil || held.State != requests.Pending || person(ctx) == "" {
		return nil, nil
	}
	list := []*adminv1.Consequence{notice(fmt.Sprintf("you would approve request %s of %s to %s (%s)", held.ID, events.Name(held.By), held.Summary, strings.TrimSpace(held.Method+" "+held.Details)))}
	if r.GetSkipDelay() && held.Delay > 0 {
		list = append(list, loss(admin.KindIrreversible, "skip the delay of "+held.ID,
			fmt.Sprintf("once two approvers have agreed to skip its delay, the request to %s runs and cannot be undone", held.Summary), ""))
	}
	return list, nil
}

// assessRemoveNode shows what the request's own flags give up. The handler refuses without them.
func (s *Service) assessRemoveNode(_ context.Context, r *adminv1.RemoveNodeRequest) (list []*adminv1.Consequence, _ error) {
	node, id := s.router.target.Node, redoubt.NodeID(r.GetName())
	for _, setting := range s.settingsNaming(r.GetName()) {
		list = append(list, notice(fmt.Sprintf("%s would still name node %s, and needs to be edited", setting, id)))
	}
	if !r.GetForce() || node.Alive(id) {
		return list, nil
	}
	if r.GetAcceptLoss() {
		list = append(list, s.abandonedWrites(id)...)
	}
	if lost := node.Catalog().LostWithout(id, node.Alive); lost > 0 && (r.GetAcceptLoss() || r.GetLoseSegments() > 0) {
		c := loss(admin.KindIrreversible, "segments of "+r.GetName(), fmt.Sprintf("%s could not be rebuilt without node %s, so some recovery points would stay unreadable", countOf(lost, "segment"), id), "start the node again if you can")
		c.Place = r.GetName()
		list = append(list, c)
	}
	return forced(list), nil
}

func (s *Service) assessReplaceNode(_ context.Context, r *adminv1.ReplaceNodeRequest) (list []*adminv1.Consequence, _ error) {
	for _, setting := range s.settingsNaming(r.GetOld()) {
		list = append(list, notice(fmt.Sprintf("%s would be changed to name %s instead of %s", setting, r.GetWith(), r.GetOld())))
	}
	if r.GetAcceptLoss() {
		list = append(list, forced(s.abandonedWrites(redoubt.NodeID(r.GetOld())))...)
	}
	return list, nil
}

func (s *Service) abandonedWrites(id redoubt.NodeID) []*adminv1.Consequence {
	why, remedy := s.soleWrites(id)
	if why == "" {
		return nil
	}
	c := loss(admin.KindWrites, "writes of node "+string(id), fmt.Sprintf("writes would be given up with node %s: %s", id, why), remedy)
	c.Place = string(id)
	return []*adminv1.Consequence{c}
}
