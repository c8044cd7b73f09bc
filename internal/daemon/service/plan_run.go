package service

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/timeline"
)

// StartPlan begins a run; the driver of this node carries it out.
func (s *plans) StartPlan(ctx context.Context, r *adminv1.StartPlanRequest) (*adminv1.StartPlanResponse, error) {
	kind, direction, err := runKind(r.GetKind(), r.GetDirection())
	if err != nil {
		return nil, err
	}
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	rp, err := s.plan(r.GetName())
	if err != nil {
		return nil, err
	}
	point, err := s.planPoint(rp, kind, r.GetPoint())
	if err != nil {
		return nil, err
	}
	if err := s.checkPoint(ctx, rp, kind, point); err != nil {
		return nil, err
	}
	run, err := s.driver.Start(ctx, rp.Name, kind, direction, point, caller(ctx))
	if err != nil {
		return nil, err
	}
	return &adminv1.StartPlanResponse{Run: s.planRun(ctx, &run)}, nil
}

// planPoint is the point of all groups: for a test the same instant.
func (s *plans) planPoint(rp catalog.RecoveryPlan, kind catalog.RunKind, point string) (string, error) {
	switch {
	case kind == catalog.RunPlanned:
		if point != "" && point != "latest" {
			return "", &redoubt.Error{Op: "start plan", Object: rp.Name, Err: fmt.Errorf("a planned failover or failback always uses the latest write as its recovery point: %w", redoubt.ErrInvalid), Hint: "omit --point"}
		}
		return "latest", nil
	case kind == catalog.RunTest && point == "":
		p, err := plan.Stored(rp.Text)
		if err != nil {
			return "", &redoubt.Error{Op: "read plan", Object: rp.Name, Err: err}
		}
		at, err := s.commonInstant(p.GroupNames())
		return at.UTC().Format(time.RFC3339Nano), err
	case point == "":
		return "latest", nil
	}
	spec, err := admin.ParsePoint(point)
	if err != nil {
		return "", err
	}
	switch spec.GetAt().(type) {
	case *adminv1.PointSpec_Lsn, *adminv1.PointSpec_Position:
		return "", &redoubt.Error{Op: "start plan", Object: rp.Name, Err: fmt.Errorf("recovery point %s is specific to one group, so a plan cannot use it: %w", point, redoubt.ErrInvalid), Hint: "specify latest, a time, or bookmark:NAME"}
	}
	return admin.FormatPoint(spec), nil
}

// commonInstant is the latest time of which the secondary has the writes of all groups.
func (s *plans) commonInstant(groups []string) (time.Time, error) {
	var at time.Time
	for _, id := range groups {
		g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(id))
		if !ok {
			return at, noGroup(redoubt.GroupID(id))
		}
		if g.Baseline == 0 || g.CommittedTime == 0 {
			return at, &redoubt.Error{Op: "find a time to which all of the plan's groups can be recovered, including group", Object: id, Err: fmt.Errorf("the group has no recovery point yet: %w", redoubt.ErrState), Hint: "wait until the first copy has finished"}
		}
		t := time.Unix(0, g.CommittedTime)
		// A group that is idle has everything up to its writer's last word.
		if head, _, contact := s.target.Store.Head(g.ID); head <= g.Committed.LSN && contact.After(t) {
			t = contact
		}
		if cut, captured := s.target.Node.Catalog().NewestCut(g.ID); captured {
			t = time.Unix(0, cut.Time)
		}
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at, nil
}

// checkPoint refuses a bookmark that is outdated or would mix two sets. It also refuses a test at a
// point that a group does not have: there is time to choose another one.
func (s *plans) checkPoint(ctx context.Context, rp catalog.RecoveryPlan, kind catalog.RunKind, point string) error {
	p, err := plan.Stored(rp.Text)
	if err != nil {
		return &redoubt.Error{Op: "read plan", Object: rp.Name, Err: err}
	}
	if _, err := s.startingPoints(ctx, p.GroupNames(), point); err != nil || kind != catalog.RunTest {
		return err
	}
	at, err := timeline.ParsePoint(point)
	if err != nil {
		return err
	}
	for _, g := range p.GroupNames() {
		if _, _, gerr := s.target.Store.History().Resolve(ctx, redoubt.GroupID(g), at); gerr != nil {
			err = errors.Join(err, gerr)
		}
	}
	return err
}

// GetPlanRun returns a run with its steps.
func (s *plans) GetPlanRun(ctx context.Context, r *adminv1.GetPlanRunRequest) (*adminv1.GetPlanRunResponse, error) {
	run, err := s.run(r.GetId())
	if err != nil {
		return nil, err
	}
	return &adminv1.GetPlanRunResponse{Run: s.planRun(ctx, &run)}, nil
}

func (s *plans) run(id string) (catalog.Run, error) {
	name, number, err := catalog.ParseRunID(id)
	if err != nil {
		return catalog.Run{}, err
	}
	r, ok := s.target.Node.Catalog().Run(name, number)
	if !ok {
		return r, &redoubt.Error{Op: "find run", Object: id, Err: redoubt.ErrNotFound, Hint: "run `redoubt plan show " + name + "` to see the recorded runs"}
	}
	return r, nil
}

// tell has an operator's wish noted, and returns the run after it.
func (s *plans) tell(ctx context.Context, id string, c catalog.AdvanceRun) (*adminv1.PlanRun, error) {
	var err error
	if c.Plan, c.Number, err = catalog.ParseRunID(id); err != nil {
		return nil, err
	}
	if c.Event != catalog.EventConfirm {
		if err := s.recordAccepted(ctx, id, c.Event); err != nil {
			return nil, err
		}
	}
	c.By, c.Now = caller(ctx), time.Now().UnixNano()
	var cmd catalog.Command = plan.Event(c)
	if c.Reopens() {
		cmd = catalog.ReopenRun(plan.Event(c))
	}
	if _, err := s.target.Node.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	run, err := s.run(id)
	return s.planRun(ctx, &run), err
}

// ConfirmPlanStep answers a step that waits for an operator.
func (s *plans) ConfirmPlanStep(ctx context.Context, r *adminv1.ConfirmPlanStepRequest) (*adminv1.ConfirmPlanStepResponse, error) {
	run, err := s.run(r.GetId())
	if err != nil {
		return nil, err
	}
	if err := mayAnswer(ctx, &run, r.GetStep(), r.GetRefuse()); err != nil {
		return nil, err
	}
	st := catalog.RunStep{Key: r.GetStep(), State: catalog.TaskDone}
	if r.GetRefuse() {
		st.State = catalog.TaskFailed
	}
	info, err := s.tell(ctx, r.GetId(), catalog.AdvanceRun{Event: catalog.EventConfirm, Step: st})
	return &adminv1.ConfirmPlanStepResponse{Run: info}, err
}

// mayAnswer refuses an operator who is not among those that the plan names for a step. So that no
// failover is stuck without them, root on a node may refuse or skip the step, but not confirm it.
func mayAnswer(ctx context.Context, run *catalog.Run, step string, refusesOrSkips bool) error {
	who, _ := admin.PeerFrom(ctx)
	if who.Local && refusesOrSkips {
		return nil
	}
	p, err := plan.Stored(run.Text)
	if err != nil {
		return &redoubt.Error{Op: "read the recovery plan of the plan run", Object: run.ID(), Err: err}
	}
	for _, s := range p.Steps(run.Kind, run.Direction) {
		if s.Key != step || s.Action == nil || len(s.Action.Operators) == 0 {
			continue
		}
		if who.Role != pki.RoleOperator || !pki.ListsPerson(s.Action.Operators, who.Name) {
			return &redoubt.Error{Op: "answer step", Object: step, Err: fmt.Errorf("%s is not one of the operators who may confirm or skip this step: %w", who, redoubt.ErrDenied),
				Hint: "the plan allows these operators: " + strings.Join(s.Action.Operators, ", ") + "; they must use their own certificate (--server https://HOST:PORT --identity DIR) or sign in to the console" +
					fmt.Sprintf("; without them, root on a node can run redoubt plan confirm %[1]s %[2]s --refuse, then redoubt plan resume %[1]s --skip %[2]s", run.ID(), step)}
		}
	}
	return nil
}

// CancelPlanRun ends a run where it is, or takes it back.
func (s *plans) CancelPlanRun(ctx context.Context, r *adminv1.CancelPlanRunRequest) (*adminv1.CancelPlanRunResponse, error) {
	run, err := s.tell(ctx, r.GetId(), catalog.AdvanceRun{Event: catalog.EventCancel, Undo: r.GetUndo()})
	return &adminv1.CancelPlanRunResponse{Run: run}, err
}

// ResumePlanRun goes on after an error.
func (s *plans) ResumePlanRun(ctx context.Context, r *adminv1.ResumePlanRunRequest) (*adminv1.ResumePlanRunResponse, error) {
	if r.GetSkip() != "" {
		run, err := s.run(r.GetId())
		if err == nil {
			err = mayAnswer(ctx, &run, r.GetSkip(), true)
		}
		if err != nil {
			return nil, err
		}
	}
	run, err := s.tell(ctx, r.GetId(), catalog.AdvanceRun{Event: catalog.EventResume, Step: catalog.RunStep{Key: r.GetSkip()}})
	return &adminv1.ResumePlanRunResponse{Run: run}, err
}

// CleanupPlanRun ends the test failovers of a test run.
func (s *plans) CleanupPlanRun(ctx context.Context, r *adminv1.CleanupPlanRunRequest) (*adminv1.CleanupPlanRunResponse, error) {
	run, err := s.tell(ctx, r.GetId(), catalog.AdvanceRun{Event: catalog.EventCleanup})
	return &adminv1.CleanupPlanRunResponse{Run: run}, err
}

// planRun describes a run with its steps.
func (s *plans) planRun(ctx context.Context, r *catalog.Run) *adminv1.PlanRun {
	out := &adminv1.PlanRun{Id: r.ID(), Plan: r.Plan, Version: r.Version, Kind: r.Kind.String(), Direction: r.Direction.String(), State: r.State.String(),
		Point: r.Point, By: r.By, Started: admin.FromNanos(r.Started), Ended: admin.FromNanos(r.Ended), Node: string(r.Holder), Term: r.Term,
		Next: plan.Next(r), Over: !r.Open()}
	steps := map[string]plan.Step{}
	if p, err := plan.Stored(r.Text); err == nil {
		for _, step := range p.Steps(r.Kind, r.Direction) {
			steps[step.Key] = step
		}
	}
	for i := range r.Steps {
		st := &r.Steps[i]
		step := steps[st.Key]
		info := &adminv1.PlanStep{Key: st.Key, Type: st.Type.String(), State: stepState(st.State, r.State.String()), Node: string(st.Node), Attempt: st.Attempt,
			Started: admin.FromNanos(st.Started), Ended: admin.FromNanos(st.Ended), By: st.By, Error: st.Error,
			Output: strings.ToValidUTF8(string(st.Output), "?"), OutputBytes: st.Bytes, OutputSha256: hex.EncodeToString(st.Digest)}
		info.Hint, info.Warnings = plan.SplitHint(st.Hint)
		hideOutput(ctx, step, info)
		if step.Action != nil {
			info.Question = step.Action.Confirm
		}
		if step.Type == catalog.TaskGroup && s.awaitsCommit(r, st, step.Group.Name) {
			out.Uncommitted = append(out.Uncommitted, step.Group.Name)
		}
		if limit := step.Limit(); limit > 0 {
			info.Limit = durationpb.New(limit)
		}
		out.Steps = append(out.Steps, info)
		if step.Undoing() || st.Type == catalog.TaskClose || st.Type == catalog.TaskSweep {
			continue
		}
		out.Total++
		switch st.State {
		case catalog.TaskDone:
			out.Done++
		case catalog.TaskSkipped:
			out.Skipped++
		case catalog.TaskFailed:
			out.Failed++
		}
	}
	return out
}

// stepState names the state of a step in a run that is in runState. The catalog leaves a
// confirmation waiting when its run is cancelled or undone, although it can no longer be answered.
func stepState(state catalog.TaskState, runState string) string {
	if state == catalog.TaskWaiting && runState != catalog.RunRunning.String() {
		return states.StepCancelled
	}
	return state.String()
}

// awaitsCommit reports whether the failover that a step of the run made is neither committed nor cancelled.
func (s *plans) awaitsCommit(r *catalog.Run, st *catalog.RunStep, group string) bool {
	if failsOver := r.Kind != catalog.RunTest && r.Direction == catalog.RunFailover; !failsOver || r.State == catalog.RunUndoing || st.Attempt == 0 {
		return false
	}
	g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(group))
	m := plan.Move{Run: r.ID(), By: r.By, Before: redoubt.Epoch(st.Mark)}
	return ok && g.State == catalog.StateFailoverCommitPending && ownsFailover(m, g, s.target.Node.Catalog().Jobs(g.ID))
}
