package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/plan"
)

const (
	previewLimit    = 20 * time.Second // for all groups together
	previewParallel = 64               // groups that are checked at the same time
)

// preview says what the step of each group would find if it began now.
func (s *plans) preview(ctx context.Context, rp catalog.RecoveryPlan, p *plan.Plan, steps []plan.Step, kind catalog.RunKind, direction catalog.RunDirection, wanted string, placed map[redoubt.GroupID]redoubt.NodeID) ([]*adminv1.PredictedGroup, error) {
	point, err := s.planPoint(rp, kind, wanted)
	if err != nil && wanted != "" {
		return nil, err
	} else if err != nil {
		point = "latest" // a group has no point, which its own check reports
	}
	points, err := s.startingPoints(ctx, p.GroupNames(), point)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, previewLimit)
	defer cancel()
	steps = slices.DeleteFunc(slices.Clone(steps), func(step plan.Step) bool { return step.Type != catalog.TaskGroup })
	return askEach(steps, previewParallel, func(step plan.Step) *adminv1.PredictedGroup {
		v := groupPreview{&adminv1.PredictedGroup{Group: step.Group.Name}}
		step.Node = cmp.Or(step.Node, string(placed[redoubt.GroupID(v.Group)]))
		if text := step.Relocated(); text != "" {
			v.add("node", states.CheckWarning, text, "correct the plan, and store it with redoubt plan put")
		}
		s.previewGroup(ctx, v, step, kind, direction, points[v.Group])
		return v.PredictedGroup
	}), nil
}

// predictNodes says where the groups would be opened, and what each node would then serve.
func (s *plans) predictNodes(steps []plan.Step) (placed map[redoubt.GroupID]redoubt.NodeID, out []*adminv1.PredictedNode) {
	placed, nodes := s.target.place(steps)
	for _, n := range nodes {
		p := &adminv1.PredictedNode{Node: string(n.ID), Groups: uint32(n.Groups), DiskBytes: n.DiskBytes, SpaceNeeded: n.SpaceNeeded, SpaceFree: n.Free,
			MemoryNeeded: n.MemoryNeeded, Memory: n.Memory, Problem: shortage(n)}
		if p.Problem != "" {
			p.Hint = "production may fail there; make room or add a node, and let the plan choose the nodes"
		}
		out = append(out, p)
	}
	return placed, out
}

// groupPreview collects the checks of one group.
type groupPreview struct{ *adminv1.PredictedGroup }

func (v groupPreview) add(name, result, text, hint string) {
	if !slices.ContainsFunc(v.Checks, func(c *adminv1.PlanCheck) bool { return c.Text == text }) {
		v.Checks = append(v.Checks, &adminv1.PlanCheck{Name: name, Result: result, Text: text, Hint: hint})
	}
}

func (s *plans) previewGroup(ctx context.Context, v groupPreview, step plan.Step, kind catalog.RunKind, direction catalog.RunDirection, at groupPoint) {
	g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(v.Group))
	if !ok {
		v.add("state", states.CheckFailed, "the secondary site has no such group", "remove the group from the plan, or protect it")
		return
	}
	request := &adminv1.CheckFailoverRequest{Group: v.Group, Kind: catalog.JobPlanned.String(), Node: step.Node, NoMachine: step.Group.NoMachine}
	if s.target.Node.Alive(g.Owner) {
		request.Node = cmp.Or(step.Node, string(g.Owner))
	}
	switch {
	case kind == catalog.RunTest:
		request.Kind = testFailoverKind
		if request.Point = s.previewPoint(ctx, v, at); request.Point == nil {
			return
		}
	case kind == catalog.RunUnplanned:
		request.Kind = catalog.JobUnplanned.String()
		if request.Point = s.previewPoint(ctx, v, at); request.Point == nil {
			return
		}
		s.previewSilence(v, &g)
	case direction == catalog.RunFailover:
	case g.State == catalog.StateFailoverCommitPending:
		v.add("state", states.CheckFailed, "the group's failover is not committed", fmt.Sprintf("first commit the failover with `redoubt plan commit RUN` or `redoubt failover commit %s`", g.ID))
		return
	case states.Writer(g.Writer).IsNode() && s.target.hasVM(g.ID):
		request.Kind, request.Node, request.AllSteps = catalog.JobFailback.String(), "", true
		request.CreateVm, request.RescueAddress = step.Group.CreateVM, step.Group.RescueAddress
	case g.State == catalog.StateFailedOver: // the checks of a failback would refuse what the run does first
		if err := s.site.failovers.oldPrimaryAnswers(ctx, g); err != nil {
			result := states.CheckFailed
			if ctx.Err() != nil { // The preview ran out of time, which says nothing about the host.
				result = states.CheckWarning
			}
			v.add("reachable", result, cmp.Or(errors.Unwrap(err), err).Error(), redoubt.Hint(err)) // The list names the group already.
			return
		}
		v.add("state", states.CheckWarning, fmt.Sprintf("reverse replication is not running: the plan will start it and wait until %s has caught up", g.Source), "")
		return
	default:
		request.Kind, request.Node = catalog.JobFailback.String(), ""
	}
	r, err := ask(ctx, s.site.router, "CheckFailover", request, s.site.failovers.CheckFailover)
	if err != nil {
		v.add("checks", states.CheckWarning, "the checks could not be run: "+err.Error(), redoubt.Hint(err))
	}
	for _, c := range r.GetChecks() {
		v.add(c.Name, c.Result, c.Text, c.Hint)
	}
}

// previewSilence says what is lost with a source that does not answer.
func (s *plans) previewSilence(v groupPreview, g *catalog.Group) {
	head, _, heard := s.target.Store.Head(g.ID)
	if g.Writer != catalog.SourceWriter(g.Source) || time.Since(heard) < contactFresh {
		return
	}
	text := fmt.Sprintf("%s does not respond: any writes it made after the recovery point are lost", g.Source)
	_, captured := s.target.Node.Catalog().NewestCut(g.ID) // its host reports snapshots, not writes
	if !heard.IsZero() && !captured {
		text = fmt.Sprintf("the last contact with %s was at %s: any writes it made since then are lost", g.Source, heard.UTC().Format(time.RFC3339))
	}
	if head > g.Committed.LSN && !captured {
		text += fmt.Sprintf(", and so are the writes that the host reported but had not yet replicated (%d in total)", head-g.Committed.LSN)
	}
	v.add("silent", states.CheckWarning, text, "the host may still be running: isolate it before users start working at the secondary site")
}

// previewPoint notes the point that the step would open, and returns it. It returns nil if there is none.
func (s *plans) previewPoint(ctx context.Context, v groupPreview, at groupPoint) *adminv1.PointSpec {
	spec, err := admin.ParsePoint(at.point)
	if err == nil {
		v.Point, err = s.points.ResolvePoint(ctx, &adminv1.ResolvePointRequest{Group: v.Group, Point: at.point})
	}
	if err != nil {
		v.add("point", states.CheckFailed, err.Error(), redoubt.Hint(err))
		return nil
	}
	for _, warning := range slices.Concat(at.warnings, v.Point.Warnings) {
		v.add("point", states.CheckWarning, warning, "")
	}
	return spec
}
