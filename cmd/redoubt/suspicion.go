package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func suspicionCommand(a *app) *cobra.Command {
	return parent("suspicion", "list and close suspicions of mass encryption by ransomware",
		suspicionListCommand(a),
		closeSuspicionCommand(a, true, "dismiss", "close a suspicion as a false alarm, and release its clean point",
			"The alert ends, and the pin of the clean point is removed. For 90 days, the group needs twice as much\nevidence as this suspicion had before it gets another."),
		closeSuspicionCommand(a, false, "resolve", "close a suspicion after you have dealt with the attack",
			"The alert ends. The clean point stays pinned, and --at latest-clean still selects it until a rollback or\nfailover has left the suspicious writes behind, or the suspicion is dismissed."))
}

func suspicionListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list [GROUP]", Short: "list suspicions of mass encryption", Args: args("[GROUP]"),
		Long: `REPLACED estimates the structured data that was overwritten with random data, FILES the small files that
were written with random content, and HEADERS the photos and other compressed files whose header became random.
All are lower bounds. A suspicion is "bypassed" once a failover has left its writes behind.
With GROUP, the command also shows how close the group is to its limits.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			req := &adminv1.ListSuspicionsRequest{}
			if len(args) > 0 {
				req.Group = args[0]
			}
			return askAndShow(c.Context(), a, (*admin.Client).ListSuspicions, req, func(w io.Writer, r *adminv1.ListSuspicionsResponse) {
				if len(r.Suspicions) == 0 {
					fmt.Fprintln(w, "no suspicions")
				}
				printSuspicions(w, r.Suspicions)
				printDetection(w, r.Detection)
			})
		}),
	}
}

func closeSuspicionCommand(a *app, falseAlarm bool, name, short, long string) *cobra.Command {
	return &cobra.Command{
		Use: name + " GROUP NUMBER", Short: short, Long: long, Args: args("GROUP", "NUMBER"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(args[1], 10, 32)
			if err != nil {
				return usage(c, "run redoubt suspicion list", "%q is not the number of a suspicion", args[1])
			}
			return askAndShow(c.Context(), a, (*admin.Client).CloseSuspicion, &adminv1.CloseSuspicionRequest{Group: args[0], Number: uint32(n), FalseAlarm: falseAlarm},
				func(w io.Writer, r *adminv1.CloseSuspicionResponse) {
					printSuspicions(w, []*adminv1.Suspicion{r.Suspicion})
				})
		}),
	}
}

func printSuspicions(w io.Writer, all []*adminv1.Suspicion) {
	if len(all) == 0 {
		return
	}
	t := newTable(w, "GROUP", "SUSPICION", "STATE", "DETECTED", "CLEAN POINT", "CLEAN AT", "KEPT UNTIL", "REPLACED", "FILES", "HEADERS").optional("HEADERS", "REPLACED", "FILES", "CLEAN AT")
	for _, s := range all {
		t.row(s.GetGroup(), fmt.Sprint(s.GetNumber()), s.GetState(), stamp(s.GetDetected()), s.GetCleanPoint(), stamp(s.GetCleanTime()), stamp(s.GetKeptUntil()),
			iec(s.GetReplacedBytes()), fmt.Sprint(s.GetRandomFiles()), fmt.Sprint(s.GetLostHeaders()))
	}
	t.flush()
	fmt.Fprintln(w, "A clean point is an estimate. Check its files before you rely on it.")
}

func printDetection(w io.Writer, d *adminv1.Detection) {
	switch {
	case d == nil:
	case d.Off:
		fmt.Fprintln(w, "\na policy turns detection off for this group")
	default:
		fmt.Fprintln(w)
		fields(w,
			"examined up to", cmp.Or(d.ExaminedPoint, "nothing yet"),
			"recently replaced", fmt.Sprintf("%s (limit %s)", iec(d.ReplacedBytes), iec(d.ReplacedBytesLimit)),
			"recent random files", fmt.Sprintf("%d (limit %d)", d.RandomFiles, d.RandomFilesLimit),
			"recently lost headers", fmt.Sprintf("%d (limit %d)", d.LostHeaders, d.LostHeadersLimit))
		if d.Skipped != "" {
			fmt.Fprintln(w, d.Skipped)
		}
	}
}

// explainClean says which point latest-clean means. The command itself reports any error.
func (r timeResolver) explainClean(ctx context.Context, name string) {
	if r.group == "" {
		return
	}
	req := &adminv1.ResolvePointRequest{Group: r.group, Point: "latest-clean", BeforeFailover: r.changesFailover}
	if p := lookUp(ctx, r.app, (*admin.Client).ResolvePoint, req); p != nil {
		r.app.echo("%s latest-clean is %s (%s): %s", name, p.Point, stamp(p.Time), p.Reason)
	}
}
