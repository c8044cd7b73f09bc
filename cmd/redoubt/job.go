package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

func jobCommand(a *app) *cobra.Command {
	return parent("job", "list, show and cancel failovers, failbacks, other jobs and runs of recovery plans", jobListCommand(a), jobShowCommand(a), jobCancelCommand(a))
}

func jobListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [GROUP]", Short: "list the jobs of a group, or all jobs and plan runs, newest last", Args: args("[GROUP]"),
		Long: "The last 32 jobs of each group are kept.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListJobs, &adminv1.ListJobsRequest{Group: optional(args, 0)},
				func(w io.Writer, r *adminv1.ListJobsResponse) {
					if len(args) == 0 {
						printOperations(w, r.Operations)
						return
					}
					t := newTable(w, "JOB", "KIND", "STATE", "STEP", "BEGAN", "TOOK", "BY", "NODE", "ERROR")
					for _, j := range r.Jobs {
						t.row(number(j.Id), j.Kind, j.State, j.Step, stamp(j.Began), tookFrom(j.Began, j.Ended), events.Name(j.By), j.Node, j.Error)
					}
					t.flush()
				})
		}),
	}
}

func jobShowCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show " + operationArg, Short: "show the steps of a job (default: the group's newest) or of a plan run", Args: args("GROUP", "[JOB]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			group, id, run, err := a.findOperation(c, args)
			if err != nil {
				return err
			}
			if run != "" {
				return showRun(c.Context(), a, (*admin.Client).GetPlanRun, &adminv1.GetPlanRunRequest{Id: run})
			}
			return askAndShow(c.Context(), a, (*admin.Client).GetJob, &adminv1.GetJobRequest{Group: group, Id: id},
				func(w io.Writer, r *adminv1.GetJobResponse) { printJob(w, r.Job) })
		}),
	}
}

func jobCancelCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cancel " + operationArg, Short: "cancel a job (default: the group's running job) or a plan run", Args: args("GROUP", "[JOB]"),
		Long: `A planned failover or failback that has not yet switched sites is undone, and writes resume at the same site.
A failback through vCenter also removes its rescue image. Other jobs keep their completed steps.
A plan run is cancelled as by "redoubt plan cancel", without waiting.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			group, id, run, err := a.findOperation(c, args)
			if err != nil {
				return err
			}
			if run != "" {
				return showRun(c.Context(), a, (*admin.Client).CancelPlanRun, &adminv1.CancelPlanRunRequest{Id: run})
			}
			return askAndShow(c.Context(), a, (*admin.Client).CancelJob, &adminv1.CancelJobRequest{Group: group, Id: id},
				func(w io.Writer, r *adminv1.CancelJobResponse) {
					if r.Job.GetId() == 0 {
						fmt.Fprintf(w, "cancelled the failback through vCenter; redoubt status %s shows the cleanup\n", group)
						return
					}
					printJob(w, r.Job)
				})
		}),
	}
}

func jobID(c *cobra.Command, s string) (uint64, error) {
	if s == "" {
		return 0, nil
	}
	id, err := strconv.ParseUint(s, 10, 64)
	if err != nil || id == 0 {
		return 0, usage(c, "job numbers start at 1; run redoubt job list GROUP to see them", "invalid job number %q", s)
	}
	return id, nil
}

// downtime returns the label and text of a machine's outage, or else of the write downtime.
func downtime(pausedMs, outageMs uint64) (label, text string) {
	if outageMs > 0 {
		return "outage", span(time.Duration(outageMs)*time.Millisecond) + " from the machine's shutdown to its start, without its boot"
	}
	return "write downtime", millis(pausedMs)
}

func printJob(w io.Writer, j *adminv1.Job) {
	label, down := downtime(j.PausedMs, j.OutageMs)
	if j.PausedMs+j.OutageMs == 0 {
		down = ""
	}
	fields(w, "job", fmt.Sprintf("%d, %s of %s", j.Id, j.Kind, j.Group), "state", j.State, "by", events.Name(j.By), "node", j.Node, "began", stamp(j.Began), "ended", stamp(j.Ended), "took", tookFrom(j.Began, j.Ended),
		label, down, "not flushed", strings.Join(j.Unflushed, "; "), "error", j.Error, "hint", j.Hint)
	if len(j.Steps)+len(j.Step) > 0 {
		fmt.Fprintln(w)
	}
	for _, s := range j.Steps {
		fmt.Fprintf(w, "  %s  %-8s  %s\n", stampFor(w, s.At.AsTime(), "15:04:05.000"), s.Step, s.Note)
	}
	if j.Step != "" {
		fmt.Fprintf(w, "  in progress   %s\n", stepProgress(j))
	}
}

// stepProgress names the step under way, with its progress or what it waits for.
func stepProgress(j *adminv1.Job) string {
	if j.Total == 0 && j.Hint != "" {
		return j.Step + ": " + j.Hint
	}
	return strings.TrimSpace(j.Step + " " + progress(j))
}

// progress says how far the step under way is.
func progress(j *adminv1.Job) string {
	if j.Total == 0 {
		return j.Hint
	}
	if j.Hint != "" && j.Error == "" {
		return fmt.Sprintf("%s of %s: %s", iec(j.Done), iec(j.Total), j.Hint)
	}
	return fmt.Sprintf("%d of %d writes (%s)", j.Done, j.Total, percent(j.Done, j.Total))
}

// hintInProgress reports whether jobLine shows the job's hint as the progress of its step.
func hintInProgress(j *adminv1.Job) bool { return j.Step != "" && (j.Total == 0 || j.Error == "") }

// jobLine is what status says of a job that is under way.
func jobLine(j *adminv1.Job) string {
	line := fmt.Sprintf("job %d: %s, %s", j.Id, j.Kind, j.State)
	if j.Step != "" {
		line += ", step " + stepProgress(j)
	}
	return line
}
