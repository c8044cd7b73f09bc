package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
)

func checkBisectCommand(a *app) *cobra.Command {
	r := &adminv1.BisectRequest{Bad: "latest"}
	c := &cobra.Command{
		Use: "bisect GROUP", Short: "find the last recovery point that passes a check, such as the one before a mistake", Args: args("GROUP"),
		Long: `Runs a check script on recovery points as "redoubt check run" does, and halves the range until it has found the
last good point. Without --good, it first searches backwards for one. If the script exits with 75 or times out,
the point is skipped. The result is pinned for a week. Ctrl-C ends the search, and leaves nothing open.

The exit code is 3 if no point is good, and 4 if the newest point is good.`,
		Example: "  redoubt check bisect shop --script orders\n  redoubt check bisect shop --script orders --good yesterday\n  redoubt check bisect vm1 --boot",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group = args[0]
			ctx := c.Context()
			if c.Flags().Changed("timeout") {
				var cancel context.CancelFunc
				ctx, cancel = within(ctx, a.timeout)
				defer cancel()
			}
			found, err := a.bisect(ctx, r)
			if ctx.Err() != nil {
				return &redoubt.Error{Op: "finish the search in", Object: r.Group, Err: ctx.Err(), Hint: "the search has ended, and the node closes its copy of the disks; to resume it, give the last results as --good and --bad"}
			} else if err != nil {
				return err
			}
			a.warn(found.Warnings)
			return a.show(found, func(w io.Writer) { printBisect(w, r.Group, found) })
		}),
	}
	f := c.Flags()
	f.StringVar(&r.Script, "script", "", "name of the script to run, from the node's directory of check scripts")
	f.BoolVar(&r.Boot, "boot", false, "find the last point at which the group's VM boots, instead of running a script")
	timeFlag(f, &r.Good, firstPoint, "good", "a recovery point from before the mistake, written as for --at (default: search for one)")
	timeFlag(f, &r.Bad, groupPoint, "bad", "a recovery point from after the mistake")
	f.StringVar(&r.Node, "node", "", "node that runs the checks (default: the node that receives the command)")
	c.MarkFlagsOneRequired("script", "boot")
	c.MarkFlagsMutuallyExclusive("script", "boot")
	return c
}

// bisect runs a search, and prints a line for each point that it has tested.
func (a *app) bisect(ctx context.Context, r *adminv1.BisectRequest) (*adminv1.BisectResponse, error) {
	a.awaitBacklog(ctx, r.Group, r.Bad)
	c, err := a.dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, w := a.waitFor(ctx, "the search in "+r.Group, r.Group)
	defer w.end()
	var runs, left uint32
	return c.FindLastGood(ctx, r, func(m *adminv1.BisectResponse) {
		if m.Step == nil {
			left = m.RunsLeft
			w.report("%s", oneLine(m.Progress))
			return
		}
		runs++
		line := fmt.Sprintf("run %d: %s is %s", runs, join(m.Step.Point, stamp(m.Step.Time)), m.Step.Verdict)
		if left > 1 {
			line += fmt.Sprintf(" (about %d more)", left-1)
		}
		if m.Step.Verdict != string(bisect.Good) {
			line += ": " + admin.StepReason(m.Step)
		}
		if a.showsWaits() {
			w.print(oneLine(line))
		}
	})
}

func printBisect(w io.Writer, group string, r *adminv1.BisectResponse) {
	bad, unjudged, pin := "none; the newest points could not be judged", "", ""
	if r.FirstBad != nil {
		bad = join(r.FirstBad.Point, stamp(r.FirstBad.Time))
	}
	if r.UnjudgedPoints > 0 {
		unjudged = fmt.Sprintf("%d points after the last good one, so the mistake is somewhere in this range", r.UnjudgedPoints)
	}
	if r.Pin != "" {
		pin = join(r.Pin, "until "+stamp(r.PinnedUntil))
		if r.PinnedUntil == nil {
			pin = r.Pin
		}
	}
	fields(w, "last good point", join(r.Point, stamp(r.Time)), "first bad point", bad, "not judged", unjudged, "runs", fmt.Sprint(r.Runs), "pinned as", pin)
	fmt.Fprintf(w, "\nto open a copy of it:   redoubt failover test %s --at %s\n", group, r.Point)
	fmt.Fprintf(w, "to roll the host back:  redoubt rollback %s --at %s\n", group, r.Point)
}
