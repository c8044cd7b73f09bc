package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// operationArg is the usage of what findOperation reads.
const operationArg = "GROUP [JOB]|GROUP/JOB|PLAN/RUN"

// findOperation reads what a command is about: a job, or the ID of a run if that is not
// empty. GROUP/JOB and PLAN/RUN look alike, so the node is asked what there is.
func (a *app) findOperation(c *cobra.Command, args []string) (group string, job uint64, run string, err error) {
	name, num, slash := strings.Cut(args[0], "/")
	if !slash || len(args) > 1 {
		job, err = jobID(c, optional(args, 1))
		return args[0], job, "", err
	}
	if job, err = jobID(c, num); err != nil || job == 0 {
		return "", 0, "", cmp.Or(err, usage(c, "run redoubt job list to see the jobs and plan runs", "%s is neither GROUP/JOB nor PLAN/RUN", args[0]))
	}
	_, noJob := ask(c.Context(), a, (*admin.Client).GetJob, &adminv1.GetJobRequest{Group: name, Id: job})
	_, noRun := ask(c.Context(), a, (*admin.Client).GetPlanRun, &adminv1.GetPlanRunRequest{Id: args[0]})
	fail := func(cause error, hint string) error {
		return &redoubt.Error{Op: "find job or plan run", Object: args[0], Err: cause, Hint: hint}
	}
	switch missing := redoubt.ErrNotFound; {
	case noJob != nil && !errors.Is(noJob, missing):
		return "", 0, "", noJob
	case noRun != nil && !errors.Is(noRun, missing):
		return "", 0, "", noRun
	case noJob != nil && noRun != nil:
		return "", 0, "", fail(missing, "run redoubt job list to see the recorded jobs and plan runs")
	case noJob == nil && noRun == nil:
		return "", 0, "", fail(fmt.Errorf("the name matches both a group's job and a plan run: %w", redoubt.ErrInvalid),
			fmt.Sprintf("if you mean the job, run redoubt job %s %s %d; if you mean the recovery plan, run redoubt plan status|cancel %s", c.Name(), name, job, args[0]))
	case noRun == nil:
		return "", 0, args[0], nil
	}
	return name, job, "", nil
}

func printOperations(w io.Writer, list []*adminv1.Operation) {
	t := newTable(w, "JOB", "KIND", "STATE", "STEP", "BEGAN", "TOOK", "BY", "NODE", "ERROR")
	for _, o := range list {
		t.row(operationName(o), o.Kind, o.State, strings.Join(stepsIn(o, states.StepRunning, states.StepWaiting), ", "), stamp(o.Began), tookFrom(o.Began, o.Ended), events.Name(o.By), o.Node, o.Error)
	}
	t.flush()
}

// operationName is how job show and cancel take it, whatever else has the name.
func operationName(o *adminv1.Operation) string {
	if o.Plan != "" {
		return o.Id
	}
	return o.Group + " " + number(o.Number)
}

// stepsIn names the steps that are in one of the wanted states.
func stepsIn(o *adminv1.Operation, wanted ...string) (out []string) {
	for _, s := range o.Steps {
		if slices.Contains(wanted, s.State) {
			out = append(out, s.Step)
		}
	}
	return out
}

// runLines is what status says of runs of plans that are under way. Jobs stand with
// their groups.
func runLines(list []*adminv1.Operation) (out []string) {
	for _, o := range list {
		if o.Plan == "" {
			continue
		}
		line := fmt.Sprintf("plan %s: %s, %s, %d of %d steps", o.Id, o.Kind, o.State, len(stepsIn(o, states.StepDone, states.StepSkipped)), len(o.Steps))
		if now := stepsIn(o, states.StepRunning); len(now) > 0 {
			line += ", step " + strings.Join(now, ", ")
		}
		out = append(out, line)
		for _, s := range stepsIn(o, states.StepWaiting) {
			out = append(out, fmt.Sprintf("plan %s: waiting for confirmation; run redoubt plan confirm %s %s", o.Id, o.Id, s))
		}
		if o.State == states.RunStopped {
			out = append(out, fmt.Sprintf("plan %s: %s; run redoubt plan resume|cancel %s", o.Id, o.Error, o.Id))
		}
	}
	return out
}

func tookFrom(began, ended *timestamppb.Timestamp) string {
	if ended == nil || began == nil {
		return ""
	}
	return ended.AsTime().Sub(began.AsTime()).Round(time.Millisecond).String()
}

// runResponse is the answer of a call about a run of a plan.
type runResponse interface{ GetRun() *adminv1.PlanRun }

// showRun makes a call about a run, and prints the run.
func showRun[Req any, Resp runResponse](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) error {
	r, err := ask(ctx, a, call, req)
	if err != nil {
		return err
	}
	return a.show(r.GetRun(), func(w io.Writer) { printRun(w, r.GetRun()) })
}
