package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

func retentionLockCommand(a *app) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use: "lock GROUP PERIOD", Short: "lock a group's recovery points, so that no command can delete them for a period", Args: args("GROUP", "PERIOD"),
		Long: `Locks the points of the group's retention policy for PERIOD, such as 14d: at most one per minute, and the
bookmarks. This covers the existing points and all future ones. After a grace period, 3 days by default, no
command, policy or clock change can remove or shorten the lock. Repeat the command to extend it.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).LockRetention, &adminv1.LockRetentionRequest{Group: args[0], Period: args[1], DryRun: dryRun},
				func(w io.Writer, r *adminv1.LockRetentionResponse) {
					printLockAndCost(w, r)
					if dryRun {
						fmt.Fprintln(w, "dry run: nothing was changed")
					}
				})
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show which points would be locked, and the space that they need")
	return c
}

func lockSpan(d *durationpb.Duration) string { return timeline.FormatSpan(d.AsDuration()) }

func printLock(w io.Writer, l *adminv1.RetentionLock) {
	if l == nil {
		return
	}
	printNote(w, "lock     %s (%s), set by %s", lockSpan(l.Period), l.Policy, events.Name(l.By))
	switch {
	case l.GraceLeft == nil:
		printNote(w, "         firm: no one can withdraw it")
	case l.FirmPeriod.AsDuration() > 0:
		printNote(w, "         firm for %s; the rest can be withdrawn for another %s", lockSpan(l.FirmPeriod), span(l.GraceLeft.AsDuration()))
	default:
		printNote(w, "         can be withdrawn for another %s, and is firm after that", span(l.GraceLeft.AsDuration()))
	}
	if l.Points > 0 {
		printNote(w, "         locked points: %s, from %s to %s", number(l.Points), stamp(l.Oldest), stamp(l.Newest))
	}
	if l.Points > 0 && l.DeletableIn != nil {
		printNote(w, "         the group is unprotected, so its last points are unlocked in %s", span(l.DeletableIn.AsDuration()))
	}
}

func printLockAndCost(w io.Writer, r *adminv1.LockRetentionResponse) {
	printLock(w, r.Lock)
	c := r.GetCost()
	printNote(w, "space    the group takes %s now, and the nodes have %s free", iec(c.GetStoredBytes()), iec(c.GetFreeBytes()))
	if c.GetGrowthBytesPerDay() == 0 {
		printNote(w, "         no growth is predicted: the history has its full length, or is too short to tell")
		return
	}
	printNote(w, "         it will need %s more, of which %s only because of the lock", iec(c.NeedsBytes), iec(c.ExtraBytes))
	if c.ShortAt != nil {
		printNote(w, "         WARNING: free space runs out at %s", stamp(c.ShortAt))
	}
}

func retentionUnlockCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "unlock GROUP", Short: "withdraw a retention lock, or its extension, during the grace period", Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).UnlockRetention, &adminv1.UnlockRetentionRequest{Group: args[0]},
				func(w io.Writer, r *adminv1.UnlockRetentionResponse) {
					if r.Lock == nil {
						fmt.Fprintf(w, "%s is no longer locked\n", args[0])
					}
					printLock(w, r.Lock)
				})
		}),
	}
}

func lockSettingsCommand(a *app) *cobra.Command {
	r := &adminv1.SetLockSettingsRequest{}
	c := &cobra.Command{
		Use: "lock-settings", Short: "show or change the site's maximum and grace period for retention locks", Args: args(),
		Long: `The settings apply when a lock is set or extended, and never change an existing lock. To change them, run the
command on a node through redoubtd's local socket, or as a user with the role "keeper".`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			show := func(w io.Writer, v *adminv1.LockSettings) {
				fmt.Fprintf(w, "max       %s\ngrace     %s\ninterval  %s\n", lockSpan(v.Max), lockSpan(v.Grace), lockSpan(v.Interval))
			}
			if r.Max+r.Grace+r.Interval == "" {
				effect.Note(c.Context(), false)
				return askAndShow(c.Context(), a, (*admin.Client).GetLockSettings, &adminv1.GetLockSettingsRequest{}, show)
			}
			return askAndShow(c.Context(), a, (*admin.Client).SetLockSettings, r, show)
		}),
	}
	c.Flags().StringVar(&r.Max, "max", "", "the longest `PERIOD` of a lock, initially 90d; 0s allows no new locks")
	c.Flags().StringVar(&r.Grace, "grace", "", "the `PERIOD` in which a new lock can be withdrawn, initially 3d, at most 30d")
	c.Flags().StringVar(&r.Interval, "interval", "", "the shortest `PERIOD` between two locked points, initially 1m, from 1s to 1h")
	return c
}
