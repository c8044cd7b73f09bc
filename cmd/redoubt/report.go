package main

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/report"
	"github.com/redoubt-dr/redoubt/timeline"
)

func reportCommand(a *app) *cobra.Command {
	var week string
	var html bool
	c := &cobra.Command{
		Use: "report", Short: "summarise a week: protection, RPO, tests, incidents and capacity", Args: args(),
		Long: `By default, the report covers today and the six days before. Days and weeks are those of UTC, and a week
begins on Monday. The secondary site keeps the measurements of six weeks.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if html && a.json {
				return usage(c, "choose one format", "--html cannot be combined with --json")
			}
			request := &adminv1.GetReportRequest{}
			switch date, err := time.Parse(time.DateOnly, week); {
			case week == "last":
				request.Week = timestamppb.New(time.Now().UTC().AddDate(0, 0, -7))
			case week == "this":
				request.Week = timestamppb.Now()
			case err == nil:
				request.Week = timestamppb.New(date)
			case week != "":
				return usage(c, "write this, last, or a date such as 2026-03-02", "--week %q is not a week", week)
			}
			r, err := ask(c.Context(), a, (*admin.Client).GetReport, request)
			if err != nil {
				return err
			}
			if html {
				return report.WriteHTML(a.out, r, math.MaxInt)
			}
			return a.show(r, func(w io.Writer) { printReport(w, r) })
		}),
	}
	c.Flags().StringVar(&week, "week", "", "report on this calendar `WEEK`: this, last, or any date in it, such as 2026-03-02")
	c.Flags().BoolVar(&html, "html", false, "print a self-contained web page, for printing or archiving")
	return c
}

func printReport(w io.Writer, r *adminv1.GetReportResponse) {
	fmt.Fprintf(w, "%s\n\n", report.Title(r))
	for _, line := range r.Summary {
		printNote(w, "%s", line)
	}
	for _, s := range report.Sections(r, math.MaxInt) {
		fmt.Fprintf(w, "\n%s\n", s.Title)
		for i := range s.Head {
			s.Head[i] = strings.ToUpper(s.Head[i])
		}
		t := newTable(w, s.Head...)
		for _, row := range s.Rows {
			t.row(row.Cells...)
		}
		t.flush()
		if s.More > 0 {
			fmt.Fprintf(w, "%d more not shown\n", s.More)
		}
	}
}

// rpoTarget returns the group's RPO target as a policy spells it, or "" if it has none.
func rpoTarget(g *adminv1.Group) string {
	if g.RpoTargetSeconds == nil {
		return ""
	}
	target, _ := admin.LagLimits(g)
	return timeline.FormatSpan(target)
}
