package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/states"
)

func planDryRunCommand(a *app) *cobra.Command {
	var kind, direction, point string
	c := &cobra.Command{
		Use: "dry-run NAME", Short: "what a run would do, and how long that takes", Args: args("NAME"),
		Long: `Changes nothing. The times are those that the steps took in former runs, the median and the longest;
steps on the same line number run at the same time. What was never measured is named, with what is assumed.
For each group it shows the recovery point, what would be lost, and the checks that warn or would fail now.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).PredictPlan, &adminv1.PredictPlanRequest{Name: args[0], Kind: kind, Direction: direction, Point: point})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) { printPrediction(w, r) })
		}),
	}
	c.Flags().StringVar(&kind, "kind", "unplanned", "test, planned or unplanned")
	c.Flags().StringVar(&point, "point", "", "of a test or an unplanned run: latest, a time, or bookmark:NAME")
	directionFlag(c, &direction)
	return c
}

func directionFlag(c *cobra.Command, d *string) {
	c.Flags().StringVar(d, "direction", "failover", "failover, or failback to the old primary")
}

func printPrediction(w io.Writer, r *adminv1.PredictPlanResponse) {
	t := newTable(w, "", "STEP", "NODE", "WHAT", "EXPECTED", "LONGEST", "MEASURED")
	var unsure []string
	for _, s := range r.Steps {
		expected, worst := planTime(s.Expected), planTime(s.Worst)
		if s.Type == "confirm" {
			expected = "(people)"
		}
		t.row(fmt.Sprint(s.Batch+1), s.Key, s.Node, s.What, expected, worst, fmt.Sprintf("%d times", s.Measured))
		if s.Assumes != "" {
			unsure = append(unsure, s.Key+": "+s.Assumes)
		}
	}
	t.flush()
	fmt.Fprintf(w, "\nRTO of %s (version %d), %s %s: %s expected, %s at the longest\n", r.Plan, r.Version, r.Kind, r.Direction, planTime(r.Expected), planTime(r.Worst))
	if len(unsure) > 0 {
		fmt.Fprintln(w, "assumed:")
	}
	for _, u := range unsure {
		fmt.Fprintf(w, "  %s\n", u)
	}
	printPlanPoints(w, r.Groups)
	if lines := planFindings(r.Groups); len(lines) > 0 {
		fmt.Fprintf(w, "\nif it began now:\n  %s\n", strings.Join(lines, "\n  "))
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

// planFindings returns a line for each check that has not passed.
func planFindings(groups []*adminv1.PredictedGroup) (lines []string) {
	for _, g := range groups {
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
	for _, g := range p.Groups { // the command itself asks about sources that answer, and about relays
		g.Checks = slices.DeleteFunc(g.Checks, func(c *adminv1.PlanCheck) bool { return c.Name == "loss" })
	}
	a.warn(planFindings(p.Groups))
}

func planTime(d *durationpb.Duration) string {
	if d == nil || d.AsDuration() == 0 {
		return ""
	}
	return d.AsDuration().Round(time.Millisecond).String()
}
