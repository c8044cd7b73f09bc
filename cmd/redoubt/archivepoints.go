package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
)

// archiveBucketCommands returns the subcommands of archive that need no site.
func archiveBucketCommands(a *app) []*cobra.Command {
	return []*cobra.Command{archivePointsCommand(a), archiveRestoreCommand(a), archiveServeCommand(a), archiveFilesCommand(a), archiveVerifyCommand(a)}
}

// archivedPoint names a point in JSON output.
type archivedPoint struct {
	Group string `json:"group"`
	Point string `json:"point"`
	Time  string `json:"time"`
}

func timeStamp(t time.Time) string { return stamp(timestamppb.New(t)) }

func newArchivedPoint(p recovery.Point) archivedPoint {
	return archivedPoint{string(p.Group), p.Position.String(), timeStamp(p.Time)}
}

func archivePointsCommand(a *app) *cobra.Command {
	b := &bucketCommand{app: a}
	c := &cobra.Command{
		Use: "points [GROUP]", Short: "list the recovery points in a bucket, without a site", Args: args("[GROUP]"),
		Example: "  redoubt archive points --bucket https://s3.example.org/vault --key recovery.key",
	}
	return b.define(c, func(c *cobra.Command, args []string) error {
		points, err := b.list(c.Context(), optional(args, 0))
		if err != nil && len(points) == 0 {
			return err
		}
		return errors.Join(b.printBucketPoints(points), err)
	})
}

func (b *bucketCommand) printBucketPoints(points []recovery.Point) error {
	var warnings []string
	for _, p := range points {
		warnings = append(warnings, p.MarkWarnings("at least one point of "+string(p.Group))...)
	}
	slices.Sort(warnings)
	defer b.warn(slices.Compact(warnings))
	if b.json {
		type row struct {
			archivedPoint
			Consistency string         `json:"consistency"`
			Bookmark    string         `json:"bookmark,omitempty"`
			Archived    string         `json:"archived"`
			LockedUntil string         `json:"locked_until"`
			Disks       []redoubt.Disk `json:"disks"`
			Unlocked    bool           `json:"unlocked,omitempty"`
			archive.Marks
		}
		rows := []row{}
		for _, p := range points {
			rows = append(rows, row{newArchivedPoint(p), p.Consistency, p.Bookmark, timeStamp(p.Archived), timeStamp(p.Until), p.Disks, archive.IsFolder(b.bucket.String()), p.Marks})
		}
		return b.printJSON(map[string]any{"points": rows})
	}
	var rows [][]string
	for _, p := range points {
		var disks []string
		for _, d := range p.Disks {
			disks = append(disks, d.Name)
		}
		rows = append(rows, []string{string(p.Group), p.Position.String(), timeStamp(p.Time), p.Consistency, timeStamp(p.Until), strings.Join(disks, ","), p.Bookmark, yes(p.Suspect), yes(p.Damaged)})
	}
	until := strings.ToUpper(archive.LockedOrKept(b.bucket.String())) + " UNTIL"
	printTable(b.out, []string{"GROUP", "POINT", "TIME", "CONSISTENCY", until, "DISKS", "BOOKMARK", "SUSPECT", "DAMAGED"}, rows, []string{"SUSPECT", "DAMAGED"})
	return nil
}

// verifiedPoint is the result of verifying one archived point.
type verifiedPoint struct {
	archivedPoint
	DataBytes uint64 `json:"data_bytes"`
	Problem   string `json:"problem,omitempty"`
}

func archiveVerifyCommand(a *app) *cobra.Command {
	b := &bucketCommand{app: a}
	var all bool
	c := &cobra.Command{
		Use: "verify [GROUP]", Short: "download archived points and check their content and locks, without a site", Args: args("[GROUP]"),
		Long: "Checks the newest point of each group, unless --at or --all is given. The exit code is 7 if a point is damaged or not locked.",
	}
	b.atFlag(c.Flags())
	c.Flags().BoolVar(&all, "all", false, "check every point; data that points share is downloaded for each of them")
	return b.define(c, func(c *cobra.Command, args []string) error {
		if c.Flags().Changed("at") {
			if len(args) == 0 || all {
				return usage(c, "name a group, and omit --all", "--at selects one point of one group")
			}
			p, err := b.choose(c.Context(), args[0])
			if err != nil {
				return err
			}
			return b.verify(c, []recovery.Point{p}, nil)
		}
		points, err := b.list(c.Context(), optional(args, 0))
		if len(points) == 0 {
			return cmp.Or[error](err, &redoubt.Error{Op: "verify", Object: b.bucket.String(), Err: fmt.Errorf("the archive has no points: %w", redoubt.ErrNotFound)})
		}
		var chosen []recovery.Point
		for i, p := range points {
			if all || i+1 == len(points) || points[i+1].Group != p.Group {
				chosen = append(chosen, p)
			}
		}
		return b.verify(c, chosen, err)
	})
}

// verify checks points, and returns the first damage, which may have been found before.
func (b *bucketCommand) verify(c *cobra.Command, points []recovery.Point, damage error) error {
	var results []verifiedPoint
	var intact archive.Point
	for _, p := range slices.Backward(points) { // Of the copies of a point, a restore uses the last.
		var done uint64
		shown := time.Now()
		n, err := p.Archive.Verify(c.Context(), p.Point, archive.VerifyOptions{Pace: func(n int) error {
			if done += uint64(n); b.showsWaits() && time.Since(shown) > waitInterval {
				shown = time.Now()
				fmt.Fprintf(b.err, "checked %s of %s at %s\n", iec(done), p.Group, p.Position)
			}
			return nil
		}})
		result := verifiedPoint{archivedPoint: newArchivedPoint(p), DataBytes: n}
		switch {
		case err == nil:
			if !intact.Covers(p.Point) {
				intact = p.Point
			}
		case !errors.Is(err, redoubt.ErrCorrupt):
			return err
		case intact.Covers(p.Point):
			continue
		default:
			result.Problem, damage = err.Error(), cmp.Or(damage, err)
		}
		results = slices.Insert(results, 0, result)
	}
	if b.json {
		return errors.Join(b.printJSON(map[string]any{"points": results}), damage)
	}
	t := newTable(b.out, "GROUP", "POINT", "TIME", "DATA", "RESULT")
	for _, r := range results {
		t.row(r.Group, r.Point, r.Time, iec(r.DataBytes), cmp.Or(r.Problem, "ok"))
	}
	t.flush()
	return damage
}
