package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

func retentionCommand(a *app) *cobra.Command {
	return parent("retention", "control which recovery points are kept, and for how long",
		retentionShowCommand(a), retentionSetCommand(a), retentionPlanCommand(a), pinCommand(a), unpinCommand(a), holdCommand(a), confirmCommand(a),
		retentionLockCommand(a), retentionUnlockCommand(a), lockSettingsCommand(a), acceptLossCommand(a))
}

func retentionShowCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show GROUP", Short: "show a group's retention policy, lock, pins, holds and stored recovery points", Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: args[0]}, printRetention)
		}),
	}
}

func printRetention(w io.Writer, r *adminv1.GetRetentionResponse) {
	by := "the default"
	if r.Chosen {
		by = "set for this group"
	} else if r.BySitePolicy {
		by = "by site policy"
	}
	printNote(w, "policy   %s (%s)", r.Policy, by)
	printLock(w, r.Lock)
	printNote(w, "clock    %s (the ages of recovery points are measured from this time)", stamp(r.Clock))
	fmt.Fprintf(w, "pruning  %d passes, %d segments deleted, %s freed\n", r.Plans, r.DroppedSegments, iec(r.FreedBytes))
	if r.Phase != "" {
		fmt.Fprintf(w, "         the current pruning pass is in phase %s, with %d segments left\n", r.Phase, r.SegmentsLeft)
	}
	if behind := r.CompactionBacklog.AsDuration(); behind >= time.Minute {
		fmt.Fprintf(w, "         the oldest history has waited %s for compaction\n", span(behind))
	}
	if r.Stopped != "" {
		fmt.Fprintf(w, "stopped  %s\nhint     %s\n", r.Stopped, r.Hint)
	}
	for _, x := range r.Requests {
		state := requestState(x)
		if x.Due != nil {
			state += ", due " + stamp(x.Due)
		}
		printNote(w, "request  %s (%s): %s", x.Id, state, x.Summary)
	}
	fmt.Fprintln(w)
	printTiers(w, r.Tiers)
	if len(r.Pins) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "PIN", "KIND", "POINT", "TIME", "UNTIL", "BY")
	for _, p := range r.Pins {
		t.row(p.Name, p.Kind, position(p.Position), stamp(p.Time), stamp(p.Until), events.Name(p.By))
	}
	t.flush()
}

func printTiers(w io.Writer, tiers []*adminv1.RetentionTier) {
	if len(tiers) == 0 {
		return // nothing is kept yet
	}
	t := newTable(w, "TIER", "POINTS", "STORED", "OLDEST", "NEWEST")
	for _, k := range tiers {
		t.row(k.Name, number(k.Points), iec(k.StoredBytes), stamp(k.Oldest), stamp(k.Newest))
	}
	t.flush()
}

func retentionSetCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "set GROUP POLICY", Short: "change a group's retention policy", Args: args("GROUP", "POLICY"),
		Long: `The default POLICY is every=15m,1s=1d,1m=3d,1h=14d,1d=60d,bookmarks=60d. It keeps every write for 15 minutes,
one recovery point per second for a day, one per minute for 3 days, and so on. "every" is required, and each
interval must be a multiple of the previous one. Bookmarks are kept for 60 days unless POLICY sets another
time. Pruned points cannot be recovered: preview the effect with "redoubt retention plan --policy".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).SetRetention, &adminv1.SetRetentionRequest{Group: args[0], Policy: args[1]},
				func(w io.Writer, r *adminv1.SetRetentionResponse) {
					fmt.Fprintln(w, r.Policy)
					if r.Held != nil {
						fmt.Fprintln(w, "the shorter retention takes effect only when the request has run")
					}
				})
		}),
	}
}

func pinCommand(a *app) *cobra.Command {
	var until string
	c := &cobra.Command{
		Use: "pin GROUP NAME [POINT]", Short: "keep a recovery point regardless of the retention policy", Args: args("GROUP", "NAME", "[POINT]"),
		Long: "NAME names the pin, which keeps the point until the pin is removed or expires. POINT takes the same\nvalues as --at, but write 1h for -1h. Without POINT, an existing pin stays on its point, and a new pin\nkeeps the latest one.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			at, err := pinnedPoint(args)
			if err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).PinPoint, &adminv1.PinPointRequest{Group: args[0], Name: args[1], Point: at, Until: timeOf(until)},
				func(w io.Writer, r *adminv1.PinPointResponse) { printPin(w, r.Pin) })
		}),
	}
	timeFlag(c.Flags(), &until, expiry, "until", "when the pin expires: a time, a duration such as 30d, or its last day in UTC, such as 2027-11-22 (default: never)")
	return c
}

func holdCommand(a *app) *cobra.Command {
	var until string
	c := &cobra.Command{
		Use: "hold GROUP NAME [POINT]", Short: "keep a recovery point until a date; no command can delete it earlier", Args: args("GROUP", "NAME", "[POINT]"),
		Long: `Keeps POINT (default: the point already kept as NAME, or else the latest) until the date in --until, at most
12 years ahead. A hold cannot be removed early; repeat the command with a later date to extend it.
You need the user role "keeper" or "operator".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			at, err := pinnedPoint(args)
			if err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).HoldPoint, &adminv1.HoldPointRequest{Group: args[0], Name: args[1], Point: at, Until: timeOf(until)},
				func(w io.Writer, r *adminv1.HoldPointResponse) { printPin(w, r.Pin) })
		}),
	}
	timeFlag(c.Flags(), &until, expiry, "until", "when the hold expires: a time, a duration such as 7y, or its last day in UTC, such as 2027-11-22")
	return c
}

// pinnedPoint reads the argument POINT. It returns nil if that is not given.
func pinnedPoint(args []string) (*adminv1.PointSpec, error) {
	if len(args) < 3 {
		return nil, nil
	}
	return admin.ParsePoint(args[2])
}

func printPin(w io.Writer, p *adminv1.Pin) {
	end := ""
	if p.Until != nil {
		end = " until " + stamp(p.Until)
	}
	fmt.Fprintf(w, "%s %s keeps recovery point %s, %s%s\n", p.Kind, p.Name, position(p.Position), stamp(p.Time), end)
}

func unpinCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "unpin GROUP NAME", Short: "remove a pin, so that its recovery point can be pruned", Args: args("GROUP", "NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).UnpinPoint, &adminv1.UnpinPointRequest{Group: args[0], Name: args[1]},
				func(w io.Writer, r *adminv1.UnpinPointResponse) {
					if r.Held != nil {
						fmt.Fprintf(w, "the recovery point of %s stays pinned until the request has run\n", args[1])
						return
					}
					fmt.Fprintf(w, "%s is no longer pinned\n", args[1])
				})
		}),
	}
}

func confirmCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "confirm GROUP", Short: "confirm that the clocks are correct after a time jump, so that pruning resumes", Args: args("GROUP"),
		Long: `If the timestamps of a group's writes jump forward by more than a week, pruning stops until you confirm the
new time. Once you confirm it, the expiry of recovery points and of holds is measured against the new time.
Run it on a node through redoubtd's local socket, or as a user with the role "keeper".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ConfirmClock, &adminv1.ConfirmClockRequest{Group: args[0]},
				func(w io.Writer, r *adminv1.ConfirmClockResponse) {
					fmt.Fprintf(w, "retention now uses %s as the current time\n", stamp(r.Clock))
				})
		}),
	}
}

func acceptLossCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "accept-loss GROUP", Short: "give up the recovery points whose data is lost, and clear their alert", Args: args("GROUP"),
		Long: `Health stops reporting the segments that are lost now, but reports any later loss. Nothing is deleted: the
unreadable points stay listed until they expire. The newest point must be readable, so you may need
"redoubt resync" first. Data on a node that is only down cannot be given up.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).AcceptLoss, &adminv1.AcceptLossRequest{Group: args[0]},
				func(w io.Writer, r *adminv1.AcceptLossResponse) {
					fmt.Fprintf(w, "accepted the loss of %d segments of %s; the recovery points that need them stay unreadable\n", r.Segments, args[0])
				})
		}),
	}
}
