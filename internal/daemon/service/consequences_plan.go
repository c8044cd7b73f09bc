package service

import (
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/target"
)

// The rules of recovery plans.
//
// A call that starts, resumes or undoes a run has the consequences of all the groups that the run
// will move. What the call accepts is stored in the catalog, so it reaches the steps on whichever node
// carries them out. Each step makes the same call as an operator, and is checked again then.
//
// A consequence needs no acceptance at the start if the plan declares its kind. Neither do the
// clients of a group that follows a script or a confirmation, because those may stop them.

var (
	acceptedByRuns  = target.NewAcceptances("accepted-by-runs", runStarts)
	acceptedByUndos = target.NewAcceptances("accepted-by-undos", runStarts)
)

func runStarts(c *catalog.Catalog, name string) (starts []int64, exists bool) {
	for _, r := range c.Runs(name) {
		starts = append(starts, r.Started)
	}
	_, exists = c.RecoveryPlan(name)
	return starts, exists
}

func init() {
	addRule("StartPlan", (*Service).ofStartPlan)
	addRule("ResumePlanRun", (*Service).ofResumeRun)
	addRule("CancelPlanRun", func(s *Service, ctx context.Context, r *adminv1.CancelPlanRunRequest) ([]*adminv1.Consequence, error) {
		run, err := s.plans.run(r.GetId())
		if err != nil || !r.GetUndo() && run.Kind != catalog.RunTest {
			return nil, err
		}
		return s.ofUndo(ctx, &run)
	})
	addRule("CleanupPlanRun", func(s *Service, ctx context.Context, r *adminv1.CleanupPlanRunRequest) ([]*adminv1.Consequence, error) {
		run, err := s.plans.run(r.GetId())
		if err != nil || !slices.Contains(plan.Next(&run), "cleanup") {
			return nil, err
		}
		return s.ofUndo(ctx, &run)
	})
}

func (s *plans) ofStartPlan(ctx context.Context, r *adminv1.StartPlanRequest) ([]*adminv1.Consequence, error) {
	kind, direction, err := runKind(r.GetKind(), r.GetDirection())
	if err != nil || kind == catalog.RunTest {
		return nil, err
	}
	if err := s.target.Node.Barrier(ctx); err != nil { // The plan may have just been stored through another node.
		return nil, err
	}
	rp, err := s.plan(r.GetName())
	if err != nil {
		return nil, err
	}
	return s.ofRun(ctx, &catalog.Run{Plan: rp.Name, Text: rp.Text, Kind: kind, Direction: direction}, "")
}

func (s *plans) ofResumeRun(ctx context.Context, r *adminv1.ResumePlanRunRequest) ([]*adminv1.Consequence, error) {
	run, err := s.run(r.GetId())
	if err != nil || run.Kind == catalog.RunTest || !slices.Contains(plan.Next(&run), "resume") {
		return nil, err
	}
	return s.ofRun(ctx, &run, r.GetSkip())
}

// ofRun returns the consequences of the steps that a failover or failback has yet to do, except for skip.
func (s *plans) ofRun(ctx context.Context, run *catalog.Run, skip string) ([]*adminv1.Consequence, error) {
	p, err := plan.Stored(run.Text)
	if err != nil {
		return nil, &redoubt.Error{Op: "read plan", Object: run.Plan, Err: err}
	}
	steps := slices.DeleteFunc(p.Steps(run.Kind, run.Direction), func(step plan.Step) bool {
		st := run.Step(step.Key)
		over := st != nil && (st.State == catalog.TaskDone || st.State == catalog.TaskSkipped)
		return step.Undoing() || step.Key == skip || over
	})
	earlier, _ := acceptedByRuns.Get(s.target.Node.Catalog(), run.Plan, run.Started)
	f := s.site.failovers
	return s.ofSteps(ctx, steps, slices.Concat(p.Accept, earlier), func(ctx context.Context, step plan.Step, g catalog.Group) ([]*adminv1.Consequence, error) {
		switch {
		case run.Direction == catalog.RunFailback:
			return f.ofAllSteps(ctx, g, step.Group.NoMachine, step.Group.CreateVM)
		case g.State == catalog.StateFailoverCommitPending: // The step finds its work done, or fails.
			return nil, nil
		case run.Kind == catalog.RunUnplanned:
			return f.ofUnplanned(ctx, g), nil
		}
		return f.ofPlanned(ctx, g), nil
	})
}

// ofUndo returns the consequences of closing what a run has opened.
func (s *plans) ofUndo(ctx context.Context, run *catalog.Run) ([]*adminv1.Consequence, error) {
	p, err := plan.Stored(run.Text)
	if err != nil {
		return nil, &redoubt.Error{Op: "read plan", Object: run.Plan, Err: err}
	}
	steps := slices.DeleteFunc(p.Steps(run.Kind, run.Direction), func(step plan.Step) bool { return !step.Undoing() })
	f := s.site.failovers
	return s.ofSteps(ctx, steps, p.Accept, func(ctx context.Context, step plan.Step, g catalog.Group) ([]*adminv1.Consequence, error) {
		if run.Kind == catalog.RunTest {
			return f.ofCleanup(ctx, &adminv1.CleanupTestRequest{Group: string(g.ID), Label: run.ID()}, f.nodesWithTests(g.ID)), nil
		}
		if opened := run.Step(step.Stage + "/group/" + step.Group.Name); opened != nil && s.awaitsCommit(run, opened, step.Group.Name) {
			return f.ofCancel(ctx, g), nil
		}
		return nil, nil
	})
}

type stepRule func(context.Context, plan.Step, catalog.Group) ([]*adminv1.Consequence, error)

// ofSteps applies a rule to the groups of all steps at once. accepted needs no further acceptance.
func (s *plans) ofSteps(ctx context.Context, steps []plan.Step, accepted []string, of stepRule) ([]*adminv1.Consequence, error) {
	firstAction := slices.IndexFunc(steps, func(step plan.Step) bool { return step.Action != nil })
	lists, errs := make([][]*adminv1.Consequence, len(steps)), make([]error, len(steps))
	var groupSteps []int
	for i, step := range steps {
		if step.Group != nil {
			groupSteps = append(groupSteps, i)
		}
	}
	askEach(groupSteps, len(groupSteps), func(i int) bool { // All at once, so that lost hosts cost only one wait.
		g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(steps[i].Group.Name))
		if !ok { // The step reports it.
			return false
		}
		waived := accepted
		if afterAction := firstAction >= 0 && firstAction < i; afterAction {
			waived = slices.Concat(accepted, []string{admin.KindClients})
		}
		lists[i], errs[i] = of(admin.Accepting(ctx, waived...), steps[i], g)
		for _, c := range lists[i] {
			c.NeedsAcceptance = !acceptsAll(admin.Accepting(context.Background(), waived...), c)
			if c.Disk != "" { // The other texts name their group.
				c.Text = "group " + c.Group + ": " + c.Text
			}
		}
		return true
	})
	return slices.Concat(lists...), errors.Join(errs...)
}

// recordStart stores what the call that starts a run accepts.
func (s *plans) recordStart(ctx context.Context, c catalog.StartRun) error {
	if len(admin.Accepted(ctx)) == 0 {
		return nil
	}
	return acceptedByRuns.Put(ctx, s.target.Node, c.Plan, c.Now, admin.Accepted(ctx))
}

// recordAccepted stores what a call that resumes or undoes a run accepts. A resumed run keeps what
// was accepted before, but accepting a failover does not accept its undoing.
func (s *plans) recordAccepted(ctx context.Context, id string, event catalog.RunEvent) error {
	run, err := s.run(id)
	if err != nil {
		return err
	}
	table, accepted := acceptedByUndos, admin.Accepted(ctx)
	if event == catalog.EventResume {
		if !slices.Contains(plan.Next(&run), "resume") { // The call is refused.
			return nil
		}
		table = acceptedByRuns
	}
	earlier, _ := table.Get(s.target.Node.Catalog(), run.Plan, run.Started)
	if event == catalog.EventResume {
		accepted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(earlier, accepted))))
	}
	if slices.Equal(accepted, earlier) {
		return nil
	}
	return table.Put(ctx, s.target.Node, run.Plan, run.Started, accepted)
}

// accepting returns a context whose calls accept what the run's plan declares, and what table has for the run.
func (p planSite) accepting(ctx context.Context, table target.Acceptances, m plan.Move) context.Context {
	name, number, _ := catalog.ParseRunID(m.Run) // Without the run, nothing is accepted.
	run, _ := p.target.Node.Catalog().Run(name, number)
	accepted, _ := table.Get(p.target.Node.Catalog(), name, run.Started)
	if text, err := plan.Stored(run.Text); err == nil {
		accepted = append(accepted, text.Accept...)
	}
	return admin.Accepting(ctx, accepted...)
}

// withRetryHint replaces the hint of a step that lacks acceptance, because repeating the operator's
// command would not help. command is what does.
func withRetryHint(err error, op string, m plan.Move, command string) error {
	refusal, ok := errors.AsType[*admin.ConsentError](err)
	if !ok {
		return err
	}
	return &redoubt.Error{Op: op, Object: string(m.Group), Err: refusal, Hint: "remove the cause and run " + command + ", or accept it with " + command + " --yes"}
}
