package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/timeline"
)

// archiveSiteCommands returns the subcommands of archive that ask a node.
func archiveSiteCommands(a *app) []*cobra.Command {
	return []*cobra.Command{archiveSetupCommand(a), archiveStatusCommand(a), archiveNowCommand(a), archiveRemoveCommand(a)}
}

func archiveStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status [GROUP]", Short: "show the site's archive, or the archived points of one group", Args: args("[GROUP]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetArchive, &adminv1.GetArchiveRequest{Group: optional(args, 0)}, printArchiveStatus)
		}),
	}
}

func printArchiveStatus(w io.Writer, r *adminv1.GetArchiveResponse) {
	if r.Archive == nil {
		fmt.Fprintln(w, "the site has no archive; see redoubt archive setup --help")
		return
	}
	printArchive(w, r.Archive)
	fmt.Fprintln(w)
	if len(r.Groups) == 0 {
		fmt.Fprintln(w, "nothing is archived yet; add the key archive to a policy, or see redoubt archive now --help")
		return
	}
	t := newTable(w, "GROUP", "SCHEDULE", "POINTS", "NEWEST", strings.ToUpper(archive.LockedOrKept(r.Archive.Url))+" UNTIL", "VERIFIED", "STATE").optional("POINTS", "VERIFIED")
	for _, g := range r.Groups {
		t.row(g.Group, g.Schedule, number(uint64(g.Points)), stamp(g.Newest.GetTime()), stamp(g.Newest.GetLockedUntil()), stamp(g.Verified), archiveState(g))
	}
	t.flush()
	for _, g := range r.Groups {
		for _, problem := range []string{cmp.Or(g.Error, g.AbandonedError), g.Damage, g.VerifyError} {
			if problem != "" {
				printNote(w, "%s: %s", g.Group, problem)
			}
		}
	}
	printArchivedPoints(w, r.Points)
}

func printArchive(w io.Writer, r *adminv1.Archive) {
	verification, stored := "off", "not measured yet"
	if every := r.VerifyEvery.AsDuration(); every != 0 {
		verification = "each group's newest point is read back in " + timeline.FormatSpan(every)
	}
	if r.Points > 0 {
		stored = fmt.Sprintf("%s in %d points, as of %s", iec(r.StoredBytes), r.Points, stamp(r.Collected))
	}
	lock, longest := "", "longest lock"
	if r.Folder {
		lock, longest = "none; anyone who can write to the folder can delete the archive", "longest keep"
	}
	fields(w, "archive", r.Url, "lock", lock, "addressing", r.Addressing, "storage class", r.StorageClass, "recovery key", r.RecoveryKey, longest, timeline.FormatSpan(r.MaxKeep.AsDuration()),
		"rate", iec(r.Rate)+"/s for each node", "verification", verification, "stored", stored)
	if r.Error != "" {
		printNote(w, "the daily check of the bucket fails: %s", r.Error)
	}
}

func archiveState(g *adminv1.GroupArchive) string {
	switch u := g.GetUpload(); {
	case u != nil:
		return fmt.Sprintf("uploading %s: %s read, %s sent", u.Point, iec(u.ReadBytes), iec(u.UploadedBytes))
	case len(g.Queued) > 0:
		return "queued: " + strings.Join(g.Queued, ", ")
	case g.Failures > 0, g.Failing, g.Abandoned != "":
		return "failed"
	case g.Damage != "":
		return "damaged"
	case g.Late:
		return "late"
	case g.Newest == nil:
		return "first upload"
	case g.Schedule == "":
		return "not scheduled"
	}
	return "ok"
}

func lockedOrKept(p *adminv1.ArchivedPoint) string {
	if p.Unlocked {
		return "kept"
	}
	return "locked"
}

func printArchivedPoints(w io.Writer, points []*adminv1.ArchivedPoint) {
	if len(points) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "ARCHIVED POINT", "TIME", strings.ToUpper(lockedOrKept(points[0]))+" UNTIL", "UPLOADED", "DAMAGED", "SUSPECT").optional("UPLOADED")
	for _, p := range points {
		t.row(p.Point, stamp(p.Time), stamp(p.LockedUntil), iec(p.UploadedBytes), yes(p.Damaged), yes(p.Suspect))
	}
	t.flush()
}

func archiveNowCommand(a *app) *cobra.Command {
	var at, keep string
	var wait, full bool
	c := &cobra.Command{
		Use: "now GROUP", Short: "archive a recovery point now", Args: args("GROUP"),
		Long: `The node that receives the group's writes uploads the point, and continues after a restart.
The request is given up after three failed attempts. The point's lock cannot be shortened afterwards.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			period, err := optionalSpan(keep)
			if err != nil {
				return err
			}
			if period != nil && period.AsDuration() == 0 {
				return usage(c, "omit --keep to use the period of the group's policy", "--keep must be at least 1m")
			}
			queued, err := ask(c.Context(), a, (*admin.Client).ArchivePoint, &adminv1.ArchivePointRequest{Group: args[0], Point: at, Keep: period, Full: full})
			if err != nil {
				return err
			}
			if full && !queued.Full {
				return ignoredByNode("--full")
			}
			if !wait {
				return a.show(queued, func(w io.Writer) {
					fmt.Fprintf(w, "point %s is queued, and will be kept for %s; to watch it, run redoubt archive status %s\n", queued.Point, timeline.FormatSpan(queued.Keep.AsDuration()), args[0])
				})
			}
			p, err := a.awaitArchived(c.Context(), args[0], queued)
			if err != nil {
				return err
			}
			return a.show(p, func(w io.Writer) {
				fmt.Fprintf(w, "point %s is archived, and %s until %s; %s were uploaded\n", p.Point, lockedOrKept(p), stamp(p.LockedUntil), iec(p.UploadedBytes))
			})
		}),
	}
	atFlag(c.Flags(), &at)
	c.Flags().StringVar(&keep, "keep", "", "lock the point for this `PERIOD`, such as 90d, instead of that of the group's policy")
	c.Flags().BoolVar(&full, "full", false, "upload all data again, and share none with earlier points")
	c.Flags().BoolVar(&wait, "wait", false, "wait until the point is archived")
	return c
}

// awaitArchived waits until a requested point has left the queue, and returns it if it was archived.
func (a *app) awaitArchived(ctx context.Context, group string, queued *adminv1.ArchivePointResponse) (*adminv1.ArchivedPoint, error) {
	for ctx, w := range a.poll(ctx, "archiving point "+queued.Point, group, 500*time.Millisecond) {
		r, err := ask(ctx, a, (*admin.Client).GetArchive, &adminv1.GetArchiveRequest{Group: group})
		if err != nil {
			return nil, err
		}
		if len(r.Groups) == 0 || r.Archive == nil {
			return nil, &redoubt.Error{Op: "archive group", Object: group, Err: fmt.Errorf("the site's archive was removed or replaced: %w", redoubt.ErrState)}
		}
		g := r.Groups[0]
		if slices.Contains(g.Queued, queued.Point) {
			if g.Upload == nil && g.Error != "" {
				w.report("the last attempt failed: %s", g.Error)
			} else {
				w.report("%s", archiveState(g))
			}
			continue
		}
		// A copy from before the request counts only if it is locked for as long.
		until := queued.Requested.AsTime().Add(queued.Keep.AsDuration())
		for _, p := range r.Points {
			counts := g.Abandoned != queued.Point && (g.Error == "" || !p.LockedUntil.AsTime().Before(until))
			if p.Point == queued.Point && !p.Damaged && counts {
				return p, nil
			}
		}
		return nil, &redoubt.Error{Op: "archive point " + queued.Point + " of group", Object: group, Err: errors.New(cmp.Or(g.Error, g.AbandonedError, "the upload was given up; see redoubt events")), Hint: g.Hint}
	}
	return nil, ctx.Err()
}

func archiveRemoveCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove", Short: "stop archiving, and forget the bucket's credentials", Args: args(),
		Long: `Nothing in the bucket changes, but locks are no longer extended and expired data is no longer deleted.
Setting up the same URL again continues the archive. If groups depend on it, the removal waits for the site's delay.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).RemoveArchive, &adminv1.RemoveArchiveRequest{}, func(w io.Writer, r *adminv1.RemoveArchiveResponse) {
				if r.Held != nil {
					fmt.Fprintf(w, "the site keeps archiving to %s until request %s has run\n", r.Url, r.Held.Id)
					return
				}
				fmt.Fprintf(w, "the site no longer archives to %s; the points there are unchanged\n", r.Url)
			})
		}),
	}
}
