package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// jobPoll is how often a job that is waited for is looked at.
const jobPoll = 200 * time.Millisecond

// resumeWait is how long a job that is over waits for its source to say that it
// goes on.
const resumeWait = 10 * time.Second

func plannedCommand(a *app) *cobra.Command {
	var node string
	var stop time.Duration
	var hydrate, noWait, dryRun bool
	l := &launch{app: a}
	c := &cobra.Command{
		Use: "planned GROUP", Short: "move production to the secondary site without losing writes", Args: args("GROUP"),
		Long: `Run it on a secondary node. It waits until replication has nearly caught up, stops writes on the protected
host, replicates and verifies the rest, and opens the production disks at the secondary site. If a step fails
before the disks are opened, the host resumes writing.

First stop the applications and unmount the disks. File systems that are still mounted are flushed, but their
applications fail, and clients stay disconnected, even after the failback. The command therefore asks first, or needs
--yes. The job fails if a client that you have not accepted connects before the writes are stopped.

A VM is shut down on its host and started at the secondary site. If no hypervisor there can start it, the
failover is refused unless --no-machine is given. If the start fails nevertheless, the failover is cancelled.

Ctrl-C does not cancel the job: use "redoubt failover cancel".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if stop < 0 {
				return usage(c, "give a positive duration, such as --stop-limit 2m", "invalid --stop-limit %s", stop)
			}
			if dryRun {
				return a.checkFailover(c.Context(), &adminv1.CheckFailoverRequest{Group: args[0], Kind: catalog.JobPlanned.String(), Node: node, NoMachine: l.noMachine})
			}
			r, err := ask(c.Context(), a, (*admin.Client).PlannedFailover, &adminv1.PlannedFailoverRequest{Group: args[0], Node: node, LimitMs: uint64(stop.Milliseconds()), Hydrate: hydrate, NoMachine: l.noMachine})
			if err != nil {
				return err
			}
			j := r.Job
			if !noWait {
				if j, err = a.waitJob(c.Context(), j); err != nil {
					return err
				}
				unflushed := admin.UnflushedWarnings(j.Unflushed)
				a.warn(unflushed)
				r.Warnings = append(r.Warnings, unflushed...)
				r.Job, r.Placement = j, l.followProduction(c.Context(), j.Group)
				if r.Placement == nil && l.failure != nil { // The failover was cancelled.
					return l.failure
				}
				r.Shares = a.awaitShares(c.Context(), j.Group)
				l.unshared = shareFailure(j.Group, r.Shares)
				a.warn(sharing.Warnings(r.Shares))
				r.Warnings = append(r.Warnings, sharing.Warnings(r.Shares)...)
				if r.Placement != nil { // The outage has ended only now. The failover stands without the figure.
					after, _ := ask(c.Context(), a, (*admin.Client).GetJob, &adminv1.GetJobRequest{Group: j.Group, Id: j.Id})
					j.OutageMs = after.GetJob().GetOutageMs()
				}
			}
			return l.end(a.show(r, func(w io.Writer) { a.printPlanned(c.Context(), w, j, r.Placement, r.Shares...) }))
		}),
	}
	hydrateFlag(c, &hydrate)
	dryRunChecksFlag(c, &dryRun)
	l.flags(c)
	c.Flags().StringVar(&node, "node", "", "node that must serve the disks (default: the node that receives the command, or, if it fails, the node that receives the group's writes)")
	c.Flags().DurationVar(&stop, "stop-limit", time.Minute, "cancel the failover if writes on the host are stopped for longer than this")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the failover job has started")
	c.MarkFlagsMutuallyExclusive("no-wait", "screenshot")
	return c
}

// printPlanned says what came of it, and where the disks are.
func (a *app) printPlanned(ctx context.Context, w io.Writer, j *adminv1.Job, machine *adminv1.Placement, shares ...*adminv1.Share) {
	printJob(w, j)
	if j.State != states.JobDone {
		return
	}
	switch x, err := a.exportOf(ctx, j.Group); {
	case err != nil: // the failover is done all the same
	case x != nil:
		fmt.Fprintln(w)
		printExport(w, x)
	default:
		fmt.Fprintf(w, "\nnode %s serves the disks; to see them, run redoubt export list %s on that node\n", j.Node, j.Group)
		printPlacement(w, machine)
		printConnect(w, shares...)
	}
	fmt.Fprintf(w, "\nnext: redoubt failover commit|change|cancel %s\nto commit and return to the host: redoubt failback %[1]s --all-steps\n", j.Group)
}

func (a *app) exportOf(ctx context.Context, group string) (*adminv1.Export, error) {
	r, err := ask(ctx, a, (*admin.Client).ListExports, &adminv1.ListExportsRequest{Group: group})
	if err != nil {
		return nil, err
	}
	for _, x := range r.Exports {
		if x.Kind == "failover" {
			return x, nil
		}
	}
	return nil, nil
}

// waitJob reports the steps of a job until it ends, and returns an error unless it succeeded.
// The node may be unreachable for up to --timeout at a time; the wait itself has no limit.
func (a *app) waitJob(ctx context.Context, j *adminv1.Job) (*adminv1.Job, error) {
	name := fmt.Sprintf("%s/%d", j.Group, j.Id)
	var failingSince, cancellingSince time.Time
	active := func() bool {
		mayResume := cancellingSince.IsZero() || time.Since(cancellingSince) < resumeWait
		return j.State == states.JobRunning || j.State == states.JobCancelling && mayResume
	}
	said, line := 0, ""
	for ctx := range a.poll(ctx, "job "+name, j.Group, jobPoll) {
		if active() {
			r, err := ask(ctx, a, (*admin.Client).GetJob, &adminv1.GetJobRequest{Group: j.Group, Id: j.Id})
			if err != nil {
				failingSince = cmp.Or(failingSince, time.Now())
				if a.timeout == 0 || time.Since(failingSince) < a.timeout {
					continue
				}
				return nil, err
			}
			j, failingSince = r.Job, time.Time{}
			if j.State == states.JobCancelling {
				cancellingSince = cmp.Or(cancellingSince, time.Now())
			}
			said, line = a.sayJob(j, said, line)
		}
		if j.State == states.JobDone {
			return j, nil
		}
		if !active() {
			return nil, failedJob(j)
		}
	}
	return nil, &redoubt.Error{Op: "wait for job", Object: name, Err: ctx.Err(), Hint: "the job continues; to see its progress, run redoubt job show " + j.Group}
}

// sayJob says what is new since said steps and line.
func (a *app) sayJob(j *adminv1.Job, said int, line string) (int, string) {
	if a.json {
		return said, line
	}
	for ; said < len(j.Steps); said++ {
		s := j.Steps[said]
		fmt.Fprintf(a.err, "%s: %s\n", s.Step, s.Note)
	}
	if now := j.Step + ": " + progress(j); j.Step != "" && progress(j) != "" && now != line {
		fmt.Fprintln(a.err, now)
		line = now
	}
	return said, line
}

func failedJob(j *adminv1.Job) error {
	out := jobFailure{text: fmt.Sprintf("job %d %s: %s", j.Id, j.State, j.Error), is: redoubt.ErrUnavailable}
	if j.State == states.JobCancelled {
		out.is = redoubt.ErrState
	}
	return &redoubt.Error{Op: "complete the " + j.Kind + " of", Object: j.Group, Err: out, Hint: j.Hint}
}

// jobFailure is what a job's record says; it names its cause already.
type jobFailure struct {
	text string
	is   error
}

func (e jobFailure) Error() string { return e.text }
func (e jobFailure) Unwrap() error { return e.is }
