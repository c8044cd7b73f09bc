package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func planDryRunCommand(a *app) *cobra.Command {
	var kind, direction, point string
	c := &cobra.Command{
		Use: "dry-run NAME", Short: "show what running a recovery plan would do and how long it would take", Args: args("NAME"),
		Long: `Changes nothing. EXPECTED and LONGEST are the median and the maximum duration of each step in earlier runs;
for steps without earlier timings, the output states what it assumes. Steps with the same number run in
parallel. For each group, the command shows the recovery point, the writes that would be lost, and the checks
that would warn or fail now. For each node, it shows the groups that it would serve, and what they need.
The exit code is 4 if a group would fail.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).PredictPlan, &adminv1.PredictPlanRequest{Name: args[0], Kind: kind, Direction: direction, Point: point})
			if err == nil {
				err = a.show(r, func(w io.Writer) { printPrediction(w, r) })
			}
			return cmp.Or(err, predictedFailure(r))
		}),
	}
	c.Flags().StringVar(&kind, "kind", "unplanned", "kind of run to preview: test, planned or unplanned")
	timeFlag(c.Flags(), &point, planPoint, "point", "recovery point of a test or unplanned run: latest (default), a time such as -1h, or bookmark:NAME")
	directionFlag(c, &direction)
	return c
}

// predictedFailure returns an error if a check of any group has failed.
func predictedFailure(r *adminv1.PredictPlanResponse) error {
	failing := 0
	for _, g := range r.GetGroups() {
		if slices.ContainsFunc(g.Checks, func(c *adminv1.PlanCheck) bool { return c.Result == states.CheckFailed }) {
			failing++
		}
	}
	if failing == 0 {
		return nil
	}
	return &redoubt.Error{Op: "check plan", Object: r.Plan, Err: redoubt.NewRemoteError(fmt.Sprintf("%d of %d groups would fail", failing, len(r.Groups)), redoubt.ErrState),
		Hint: "nothing was changed; the output above lists each failed check"}
}

func directionFlag(c *cobra.Command, d *string) {
	c.Flags().StringVar(d, "direction", "failover", "direction of the run: failover (to the secondary site) or failback (to the primary site)")
}

func printPrediction(w io.Writer, r *adminv1.PredictPlanResponse) {
	t := newTable(w, "", "STEP", "NODE", "WHAT", "EXPECTED", "LONGEST", "MEASURED")
	var unsure []string
	for _, s := range r.Steps {
		expected, worst := planTime(s.Expected), planTime(s.Worst)
		if s.Type == "confirm" {
			expected = "(manual)"
		}
		t.row(fmt.Sprint(s.Batch+1), s.Key, s.Node, s.What, expected, worst, fmt.Sprintf("%d times", s.Measured))
		if s.Assumes != "" {
			unsure = append(unsure, s.Key+": "+s.Assumes)
		}
	}
	t.flush()
	fmt.Fprintf(w, "\nrecovery time (RTO) of plan %s (version %d), %s %s: %s expected, %s at worst\n", r.Plan, r.Version, r.Kind, r.Direction, planTime(r.Expected), planTime(r.Worst))
	if len(unsure) > 0 {
		fmt.Fprintln(w, "assumptions:")
	}
	for _, u := range unsure {
		fmt.Fprintf(w, "  %s\n", u)
	}
	printPlanPoints(w, r.Groups)
	printPlanNodes(w, r.Nodes)
	printPlanAddresses(w, r.Groups)
	if lines := planFindings(r); len(lines) > 0 {
		fmt.Fprintf(w, "\nproblems if the run started now:\n  %s\n", strings.Join(lines, "\n  "))
	}
	if len(r.Consequences) > 0 {
		fmt.Fprintln(w, "\nconsequences:")
		printAcceptance(w, r.Consequences)
	}
}

// printPlanPoints lists the point that each group would open. A planned run has none.
func printPlanPoints(w io.Writer, groups []*adminv1.PredictedGroup) {
	if !slices.ContainsFunc(groups, func(g *adminv1.PredictedGroup) bool { return g.Point != nil }) {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "GROUP", "POINT", "TIME", "LATER REPLICATED WRITES")
	for _, g := range groups {
		t.row(g.Group, g.Point.GetPoint(), stamp(g.Point.GetTime()), strconv.FormatUint(g.Point.GetLaterWrites(), 10))
	}
	t.flush()
}

// printPlanAddresses lists the addresses that each machine would get.
func printPlanAddresses(w io.Writer, groups []*adminv1.PredictedGroup) {
	heading := "\naddresses:\n"
	for _, g := range groups {
		for _, c := range g.Checks {
			if c.Name == "addresses" && c.Result == states.CheckOK {
				fmt.Fprintf(w, "%s  %s: %s\n", heading, g.Group, c.Text)
				heading = ""
			}
		}
	}
}

// printPlanNodes lists what each node would serve.
func printPlanNodes(w io.Writer, nodes []*adminv1.PredictedNode) {
	if len(nodes) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "NODE", "GROUPS", "DISKS", "SPACE NEEDED", "FREE", "MEMORY NEEDED", "MEMORY")
	for _, n := range nodes {
		memory := ""
		if n.Memory > 0 {
			memory = iec(n.Memory)
		}
		t.row(n.Node, fmt.Sprint(n.Groups), iec(n.DiskBytes), iec(n.SpaceNeeded), iec(n.SpaceFree), iec(n.MemoryNeeded), memory)
	}
	t.flush()
}

// planFindings returns a line for each check that has not passed, and for each node that is too small.
func planFindings(r *adminv1.PredictPlanResponse) (lines []string) {
	for _, n := range r.Nodes {
		if n.Problem != "" {
			lines = append(lines, n.Problem+"; "+n.Hint)
		}
	}
	for _, g := range r.Groups {
		for _, c := range g.Checks {
			line := g.Group + ": " + c.Text
			if c.Result == states.CheckFailed {
				line = g.Group + " would fail: " + c.Text
			}
			if c.Hint != "" {
				line += "; " + c.Hint
			}
			if c.Result != states.CheckOK {
				lines = append(lines, line)
			}
		}
	}
	return lines
}

// unplannedPreview bounds how long the checks may delay an unplanned run.
const unplannedPreview = 3 * time.Second

// warnBeforeRun prints what a dry run would warn of. It does not keep the run from starting: the
// plan's own scripts may stop the programs, or prepare the runner, that the checks are about.
func (a *app) warnBeforeRun(ctx context.Context, r *adminv1.StartPlanRequest) {
	if r.Kind == "unplanned" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, unplannedPreview)
		defer cancel()
	}
	p, err := ask(ctx, a, (*admin.Client).PredictPlan, &adminv1.PredictPlanRequest{Name: r.Name, Kind: r.Kind, Direction: r.Direction, Point: r.Point})
	if err != nil {
		return // the start reports what is wrong, and the record has the warnings
	}
	for _, g := range p.Groups { // The command itself asks about hosts that answer, about clients and about relays.
		g.Checks = slices.DeleteFunc(g.Checks, func(c *adminv1.PlanCheck) bool { return c.Name == "loss" || c.Name == "clients" && a.asks() })
	}
	a.warn(planFindings(p))
}

func planTime(d *durationpb.Duration) string {
	if d == nil || d.AsDuration() == 0 {
		return ""
	}
	return d.AsDuration().Round(time.Millisecond).String()
}
