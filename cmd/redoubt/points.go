package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func pointsCommand(a *app) *cobra.Command {
	var limit uint32
	var around string
	var bookmarks bool
	c := &cobra.Command{
		Use: "points GROUP", Short: "list the recovery points of a group", Args: args("GROUP"),
		Long: `Lists ranges of writes that were replicated together, newest first. Any write in a range can be opened with
--at EPOCH:LSN or --at TIME. After pruning, single recovery points remain.

GAP is the time since the previous point, and KEPT FOR is the retention tier (a rule such as 1m=3d) or pin that
keeps the point. DISKS appears if a point has different disks than the group has now. INCONSISTENT marks
points written while a VM had an external snapshot; their disks may not be crash-consistent. SUSPECT marks
points that may hold files encrypted by ransomware. DATA LOST marks points of which some range of a disk
cannot be read, because the stored data is damaged; the rest can. Further tables list the periods without
recovery points, and the contents of each retention tier.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if limit == 0 {
				return usage(c, "omit --limit to list 20 recovery points", "--limit must be at least 1")
			}
			if bookmarks {
				return a.listBookmarks(c.Context(), args[0], limit)
			}
			r, err := ask(c.Context(), a, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: args[0], Limit: limit, Around: timeOf(around)})
			if err != nil {
				return err
			}
			a.noteNoLeader(r.NoLeader)
			return a.show(r, func(w io.Writer) { printPoints(w, r) })
		}),
	}
	c.Flags().Uint32VarP(&limit, "limit", "n", 20, "maximum number of recovery points or bookmarks to list")
	c.Flags().BoolVar(&bookmarks, "bookmarks", false, "list the group's bookmarks instead")
	timeFlag(c.Flags(), &around, rangeEnd, "around", `list the points nearest to this time, such as -1h or "yesterday 14:00", instead of the newest`)
	return c
}

// noteNoLeader says that an answer is one node's alone.
func (a *app) noteNoLeader(yes bool) {
	if yes {
		fmt.Fprintln(a.err, "note: the cluster has no leader, so this answer comes from the node's own copy of the catalog and may lack the newest recovery points")
	}
}

func printPoints(w io.Writer, r *adminv1.ListPointsResponse) {
	if r.Latest == nil {
		fmt.Fprintln(w, "no recovery point yet")
		printArchivedPoints(w, r.Archived)
		return
	}
	printNote(w, "recovery points range from %s (%s) to %s (%s)", position(r.Earliest.GetPosition()), stamp(r.Earliest.GetTime()), position(r.Latest.Position), stamp(r.Latest.Time))
	fmt.Fprintln(w)
	var rows [][]string
	for i, p := range r.Points {
		gap := ""
		if i+1 < len(r.Points) {
			gap = age(p.FirstTime, r.Points[i+1].Time)
		}
		stored := "-" // A compacted point shares its data with others.
		if p.StoredBytes > 0 {
			stored = iec(p.StoredBytes)
		}
		rows = append(rows, []string{position(p.Position), stamp(p.Time), number(p.FirstLsn), age(p.Time, p.FirstTime), gap, stored,
			yes(p.Degraded), p.Tier, bookmarkName(p), p.Checked, pointDisks(p), yes(p.Inconsistent), yes(p.Suspect), yes(p.Unreadable)})
	}
	head := []string{"POINT", "TIME", "FROM LSN", "SPAN", "GAP", "STORED", "DEGRADED", "KEPT FOR", "BOOKMARK", "CHECKED", "DISKS", "INCONSISTENT", "SUSPECT", "DATA LOST"}
	printTable(w, head, rows, []string{"DISKS", "INCONSISTENT", "SUSPECT", "DATA LOST"}, "FROM LSN", "SPAN", "GAP", "STORED", "KEPT FOR")
	if r.UnreadableUnknown != "" {
		printNote(w, "stored data is lost, but it is not known which of these points lack it: %s", r.UnreadableUnknown)
	}
	if len(r.Suspicions) > 0 {
		fmt.Fprintln(w)
		printSuspicions(w, r.Suspicions)
	}
	printGaps(w, r.Gaps, r.GetLatest().GetPosition().GetEpoch())
	printOverlaySpans(w, r.OverlaySpans)
	printArchivedPoints(w, r.Archived)
	fmt.Fprintln(w)
	printTiers(w, r.Tiers)
	if r.Truncated {
		fmt.Fprintln(w, "there are more recovery points; use --limit or --around to list them")
	}
}

// printOverlaySpans lists each span by the consistent points on either side of it.
func printOverlaySpans(w io.Writer, spans []*adminv1.OverlaySpan) {
	if len(spans) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "DISKS MAY BE INCONSISTENT AFTER POINT", "SINCE", "UNTIL", "AT", "BECAUSE OF")
	for _, s := range spans {
		t.row(cmp.Or(s.Before, "the beginning"), stamp(s.BeforeTime), cmp.Or(s.After, "snapshot not merged yet"), stamp(s.AfterTime), "external snapshot")
	}
	t.flush()
}

// pointDisks names the disks of a point that are not the group's of now.
func pointDisks(p *adminv1.Point) string {
	var names []string
	for _, d := range p.Disks {
		if d.Earlier {
			names = append(names, d.Name+" (an earlier disk of this name)")
		} else {
			names = append(names, d.Name)
		}
	}
	return strings.Join(names, ", ")
}

// bookmarkName says the newest bookmark of a stretch, and if it is more than
// crash-consistent.
func bookmarkName(p *adminv1.Point) string {
	if p.BookmarkApp {
		return p.Bookmark + " (app)"
	}
	return p.Bookmark
}
