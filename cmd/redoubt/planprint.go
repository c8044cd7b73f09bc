package main

import (
	"fmt"
	"io"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func printRun(w io.Writer, r *adminv1.PlanRun) {
	fields(w,
		"run", fmt.Sprintf("%s, version %d of the plan", r.Id, r.Version),
		"kind", r.Kind+" "+r.Direction,
		"point", r.Point,
		"state", fmt.Sprintf("%s, %d of %d steps", runState(r), r.Done, r.Total),
		"failed", number(uint64(r.Failed)),
		"run by node", fmt.Sprintf("%s, Raft term %d", r.Node, r.Term),
		"started", join(stamp(r.Started), "by "+events.Name(r.By)),
		"ended", stamp(r.Ended),
	)
	fmt.Fprintln(w)
	t := newTable(w, "STEP", "TYPE", "STATE", "NODE", "TOOK", "ATTEMPTS", "BY")
	for _, s := range r.Steps {
		if undoing(s) && s.State == states.StepPending {
			continue
		}
		t.row(s.Key, s.Type, s.State, s.Node, tookFrom(s.Started, s.Ended), number(s.Attempt), events.Name(s.By))
	}
	t.flush()
	for _, s := range r.Steps {
		printStep(w, s)
	}
	if len(r.Next) > 0 {
		fmt.Fprintf(w, "\nnext: redoubt plan %s %s\n", strings.Join(r.Next, "|"), r.Id)
	}
	if len(r.Uncommitted) > 0 {
		fmt.Fprintf(w, "\nnot committed: %s\nto commit all of these groups, run redoubt plan commit %s\n", strings.Join(r.Uncommitted, ", "), r.Id)
	}
}

// runState is the state of a run, which does not call it plainly done if steps were skipped.
func runState(r *adminv1.PlanRun) string {
	if r.Skipped > 0 {
		return fmt.Sprintf("%s (%d skipped)", r.State, r.Skipped)
	}
	return r.State
}

func undoing(s *adminv1.PlanStep) bool { return s.Type == "cleanup" || s.Type == "close" }

// printStep prints what there is to read about a step: its question, its
// error, its warnings, the end of its output.
func printStep(w io.Writer, s *adminv1.PlanStep) {
	if s.State == states.StepWaiting {
		fmt.Fprintf(w, "\n%s is waiting for confirmation: %s\n", s.Key, s.Question)
	}
	if s.Error != "" {
		fmt.Fprintf(w, "\n%s: %s\n", s.Key, s.Error)
		if s.Hint != "" {
			fmt.Fprintf(w, "  hint: %s\n", s.Hint)
		}
	}
	if s.State == states.StepSkipped {
		fmt.Fprintf(w, "  skipped by %s\n", events.Name(s.By))
	}
	for _, warning := range s.Warnings {
		fmt.Fprintf(w, "\n%s: warning: %s\n", s.Key, warning)
	}
	if s.Output == "" || undoing(s) && s.State == states.StepDone {
		return
	}
	fmt.Fprintf(w, "\n%s", s.Key)
	if s.OutputBytes > uint64(len(s.Output)) {
		fmt.Fprintf(w, ", last part of the step's output (the full output is %s long, sha256 %s)", iec(s.OutputBytes), s.OutputSha256)
	}
	fmt.Fprintf(w, ":\n  %s\n", strings.ReplaceAll(strings.TrimRight(s.Output, "\n"), "\n", "\n  "))
}
