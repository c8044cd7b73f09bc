package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func planTestCommand(a *app) *cobra.Command {
	var at string
	var noWait bool
	c := &cobra.Command{
		Use: "test NAME", Short: "test a recovery plan without affecting production", Args: args("NAME"),
		Long: `Opens all groups of the plan as test failovers at the same point in time, and runs the plan's scripts.
Production and replication continue. End the test with "redoubt plan cleanup RUN".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return advanceRun(c.Context(), a, (*admin.Client).StartPlan, &adminv1.StartPlanRequest{Name: args[0], Kind: "test", Point: at}, noWait)
		}),
	}
	timeFlag(c.Flags(), &at, planPoint, "time", "point in time to test: a time such as -1h, latest, latest-clean, or bookmark:NAME (default: the latest time up to which all groups are replicated)")
	noWaitFlag(c, &noWait)
	return c
}

func planRunCommand(a *app) *cobra.Command {
	r := &adminv1.StartPlanRequest{}
	relays := &relayWait{app: a}
	var noWait bool
	c := &cobra.Command{
		Use: "run NAME", Short: "run a recovery plan to fail over or fail back its groups", Args: args("NAME"),
		Long: `A planned run loses no writes and stops at the first error; you can then resume or cancel it. An unplanned run
is for a lost primary site: it continues after errors and lists them at the end. The exit code is 1 if the run
stopped or a step failed. Ctrl-C does not cancel the run.

If the run would cut off clients or lose writes, the command asks first, or needs --yes, unless the plan's key accept
lists that. Each step checks again; continue a refused one with "redoubt plan resume RUN --yes".

A failback returns each server that is matched to a VMware VM through vCenter, and overwrites that VM's disks. The group's
keys create_vm and rescue_address do what --create-vm and --rescue-address do for "redoubt failback".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if r.Kind != "planned" && r.Kind != "unplanned" {
				return usage(c, "to test the plan instead, run redoubt plan test "+args[0], "--kind planned or --kind unplanned must be given")
			}
			r.Name = args[0]
			a.warnBeforeRun(c.Context(), r)
			if r.Kind == "unplanned" {
				p, err := ask(c.Context(), a, (*admin.Client).GetPlan, &adminv1.GetPlanRequest{Name: r.Name})
				if err != nil {
					return err
				}
				left, err := relays.before(c.Context(), p.Plan.GetGroups()...)
				if err != nil {
					return err
				}
				a.warn(left)
			}
			return advanceRun(c.Context(), a, (*admin.Client).StartPlan, r, noWait)
		}),
	}
	c.Flags().StringVar(&r.Kind, "kind", "", "kind of run: planned or unplanned (required)")
	timeFlag(c.Flags(), &r.Point, planPoint, "point", "recovery point of an unplanned run: latest (default), latest-clean, a time such as -1h, or bookmark:NAME")
	directionFlag(c, &r.Direction)
	relays.flag(c)
	noWaitFlag(c, &noWait)
	return c
}

// advanceRun makes a call about a run, follows the run unless noWait is set, and prints it. A run
// that has stopped or failed is an error.
func advanceRun[Req any, Resp runResponse](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), req Req, noWait bool) error {
	answer, err := ask(ctx, a, call, req)
	if err != nil {
		return err
	}
	r := answer.GetRun()
	if !noWait {
		if r, err = a.followRun(ctx, r); err != nil {
			return err
		}
	}
	if err := a.show(r, func(w io.Writer) { printRun(w, r) }); err != nil {
		return err
	}
	switch r.State {
	case states.RunStopped, states.RunFailed:
		return &redoubt.Error{Op: "complete run", Object: r.Id, Err: fmt.Errorf("the run is in state %s, and %d steps failed", r.State, r.Failed),
			Hint: "fix the cause and run redoubt plan resume " + r.Id + ", or end the run with redoubt plan cancel " + r.Id}
	case catalog.RunUndone.String():
		for _, s := range r.Steps {
			if s.Type == catalog.TaskClose.String() && s.State == catalog.TaskFailed.String() {
				return &redoubt.Error{Op: "undo run", Object: r.Id, Err: fmt.Errorf("step %s failed: %s", s.Key, s.Error), Hint: s.Hint}
			}
		}
	}
	return nil
}

// followRun reports the steps of a run until it no longer advances by itself. The cluster
// drives the run, so interrupting the wait does not cancel it.
func (a *app) followRun(ctx context.Context, r *adminv1.PlanRun) (*adminv1.PlanRun, error) {
	active := func() bool { return r.State == states.RunRunning || r.State == states.RunUndoing }
	said := map[string]string{}
	for ctx, w := range a.poll(ctx, "run "+r.Id, "", 300*time.Millisecond) {
		if a.sayProgress(r, said); active() {
			now, err := ask(ctx, a, (*admin.Client).GetPlanRun, &adminv1.GetPlanRunRequest{Id: r.Id})
			if err != nil {
				return nil, &redoubt.Error{Op: "follow run", Object: r.Id, Err: err, Hint: "the run continues; to ask another node, run redoubt --server https://NODE plan status " + r.Id}
			}
			r = now.Run
		}
		if a.sayProgress(r, said); !active() {
			return r, nil
		}
		w.report("%s", strings.Join(activeSteps(r), ", "))
	}
	return nil, &redoubt.Error{Op: "follow run", Object: r.Id, Err: ctx.Err(), Hint: "the run continues; to see its progress, run redoubt plan status " + r.Id}
}

// activeSteps describes the steps of a run that are under way or need an answer.
func activeSteps(r *adminv1.PlanRun) (steps []string) {
	for _, s := range r.Steps {
		if s.State == states.StepRunning || s.State == states.StepWaiting {
			steps = append(steps, s.Key+" is "+s.State)
		}
	}
	return steps
}

// sayProgress prints every step whose state is another one than before.
func (a *app) sayProgress(r *adminv1.PlanRun, said map[string]string) {
	if a.json {
		return
	}
	for _, s := range r.Steps {
		if s.State == states.StepPending || said[s.Key] == s.State {
			continue
		}
		said[s.Key] = s.State
		fmt.Fprintf(a.err, "%s: %s %s\n", r.Id, s.Key, s.State)
		if s.State == states.StepWaiting {
			fmt.Fprintf(a.err, "  %s\n  redoubt plan confirm %s %s\n", s.Question, r.Id, s.Key)
		}
	}
}

func planStatusCommand(a *app) *cobra.Command {
	var follow bool
	c := &cobra.Command{
		Use: "status RUN", Short: "show a plan run and its steps (RUN is PLAN/NUMBER)", Args: args("RUN"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			req := &adminv1.GetPlanRunRequest{Id: args[0]}
			if follow {
				return advanceRun(c.Context(), a, (*admin.Client).GetPlanRun, req, false)
			}
			return showRun(c.Context(), a, (*admin.Client).GetPlanRun, req)
		}),
	}
	c.Flags().BoolVar(&follow, "follow", false, "print the steps as they run, until the run ends, stops or is waiting for cleanup")
	return c
}

func planConfirmCommand(a *app) *cobra.Command {
	var refuse bool
	c := &cobra.Command{
		Use: "confirm RUN STEP", Short: "confirm or refuse a step that is waiting for an operator", Args: args("RUN", "STEP"),
		Long: `Continues the run and records who confirmed the step. "redoubt plan status RUN" shows the names of the steps.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return showRun(c.Context(), a, (*admin.Client).ConfirmPlanStep, &adminv1.ConfirmPlanStepRequest{Id: args[0], Step: args[1], Refuse: refuse})
		}),
	}
	c.Flags().BoolVar(&refuse, "refuse", false, "refuse the confirmation, which makes the step fail")
	return c
}

func planResumeCommand(a *app) *cobra.Command {
	var skip string
	var noWait bool
	c := &cobra.Command{
		Use: "resume RUN", Short: "continue a plan run after an error", Args: args("RUN"),
		Long: "Failed steps are retried. Completed steps are not repeated.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return advanceRun(c.Context(), a, (*admin.Client).ResumePlanRun, &adminv1.ResumePlanRunRequest{Id: args[0], Skip: skip}, noWait)
		}),
	}
	c.Flags().StringVar(&skip, "skip", "", "skip this failed step instead of retrying it")
	noWaitFlag(c, &noWait)
	return c
}

func planCancelCommand(a *app) *cobra.Command {
	var undo, noWait bool
	c := &cobra.Command{
		Use: "cancel RUN", Short: "cancel a plan run", Args: args("RUN"),
		Long: `Aborts the steps in progress. A test run is cleaned up. Other runs leave everything as it is, unless --undo is
given: then the cleanup scripts run, and the run's uncommitted failovers are cancelled.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return advanceRun(c.Context(), a, (*admin.Client).CancelPlanRun, &adminv1.CancelPlanRunRequest{Id: args[0], Undo: undo}, noWait)
		}),
	}
	c.Flags().BoolVar(&undo, "undo", false, "also run the cleanup scripts and cancel the run's uncommitted failovers")
	noWaitFlag(c, &noWait)
	return c
}

func planCleanupCommand(a *app) *cobra.Command {
	var noWait bool
	c := &cobra.Command{
		Use: "cleanup RUN", Short: "close the test failovers of a test run", Args: args("RUN"),
		Long: `Runs the plan's cleanup scripts and discards the test's writes. Unreachable nodes are retried until they
answer.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return advanceRun(c.Context(), a, (*admin.Client).CleanupPlanRun, &adminv1.CleanupPlanRunRequest{Id: args[0]}, noWait)
		}),
	}
	noWaitFlag(c, &noWait)
	return c
}
