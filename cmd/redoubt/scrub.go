package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func scrubCommand(a *app) *cobra.Command {
	var now bool
	c := &cobra.Command{
		Use: "scrub [NODE]", Short: "show a node's progress in checking its shards and rebuilding damaged ones", Args: args("[NODE]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).Scrub, &adminv1.ScrubRequest{Node: optional(args, 0), Now: now},
				func(w io.Writer, r *adminv1.ScrubResponse) { printScrub(w, r, now) })
		}),
	}
	c.Flags().BoolVar(&now, "now", false, "start a scrub now, or restart the one in progress")
	return c
}

func printScrub(w io.Writer, r *adminv1.ScrubResponse, asked bool) {
	c := r.GetScrub()
	if asked {
		fmt.Fprintf(w, "%s is starting a scrub of %s\n", r.Node, iec(c.GetTotalBytes()))
		return
	}
	fields(w, "node", r.Node, "scrub", scrubLine(c), "found", findings(c.GetFound()), "previous pass found", passBefore(c), "repair", repairLine(r.GetRepair()))
}

// scrubLine says what the scrub does now.
func scrubLine(c *adminv1.Scrub) string {
	if c.GetRate() == 0 {
		return "disabled by target.scrub.rate"
	}
	pace := fmt.Sprintf("reading at most %s/s, a full scrub pass takes %s and starts every %s", iec(c.Rate), seconds(c.GetPassSeconds()), seconds(c.IntervalSeconds))
	switch {
	case c.Running:
		return fmt.Sprintf("pass %d has checked %s of %s (%s); %s", c.Pass, iec(c.DoneBytes), iec(c.TotalBytes), percent(min(c.DoneBytes, c.TotalBytes), c.TotalBytes), pace)
	case c.Pass == 0:
		return "no scrub has run yet; " + pace
	}
	return fmt.Sprintf("pass %d finished at %s, the next starts at %s; %s", c.Pass, stamp(c.Finished), stamp(c.Next), pace)
}

func passBefore(c *adminv1.Scrub) string {
	if !c.GetRunning() || c.GetFinished() == nil {
		return ""
	}
	return findings(c.LastFound)
}

// findings says what a pass came across.
func findings(f *adminv1.ScrubFindings) string {
	out := []string{fmt.Sprintf("%d shards verified", f.GetShards())}
	add := func(n uint64, what string) {
		if n > 0 {
			out = append(out, fmt.Sprintf("%d %s", n, what))
		}
	}
	add(f.GetRotten(), "corrupt")
	add(f.GetMissing(), "missing")
	add(f.GetOrphans(), "shards that the cluster has no record of (not deleted yet)")
	add(f.GetDeleted(), "obsolete shards deleted")
	add(f.GetFiles(), "shard log files repaired")
	add(f.GetRuns(), "parts of the block index are damaged and will be rebuilt")
	return strings.Join(out, ", ")
}

// repairLine says what is to be rebuilt on a node, how fast and until when.
func repairLine(r *adminv1.Repair) string {
	if r == nil {
		return ""
	}
	if r.MissingSegments == 0 {
		return fmt.Sprintf("no shards are missing; %d rebuilt since redoubtd started", r.RepairedShards)
	}
	line := fmt.Sprintf("%d shards (%s) to be rebuilt, at %s/s with a limit of %s/s (%s)", r.MissingSegments, iec(r.MissingBytes), iec(uint64(r.BytesPerSecond)), iec(r.AllowedBytesPerSecond), r.Pace)
	if r.EtaSeconds != nil {
		line += ", done in about " + seconds(r.GetEtaSeconds())
	}
	if r.BareSegments > 0 {
		line += fmt.Sprintf("; %d of these shards are rebuilt first, because their segments have no redundancy left", r.BareSegments)
	}
	if r.FailedSegments > 0 {
		line += fmt.Sprintf("; %d shards could not be rebuilt: %s", r.FailedSegments, r.LastError)
	}
	return line
}

func seconds(s float64) string { return span(time.Duration(s * float64(time.Second))) }

// nodeConcerns says what an operator should know of the node's own shards.
func nodeConcerns(h *adminv1.Healing) []string {
	var out []string
	if r := h.GetRepair(); r.GetMissingSegments() > 0 {
		out = append(out, "repair: "+repairLine(r))
	}
	if c := h.GetScrub(); c.GetRunning() {
		out = append(out, "scrub: "+scrubLine(c))
	}
	f := h.GetScrub().GetFound()
	if f.GetRotten()+f.GetMissing()+f.GetFiles()+f.GetRuns() > 0 {
		out = append(out, "scrub found: "+findings(f))
	}
	return out
}

// keptNote says what a source keeps in its journal beyond the ack, and why.
func keptNote(j *adminv1.Journal, safe uint64) string {
	switch {
	case j == nil || j.WholeLsn >= safe:
		return ""
	case j.GaveUpLsn > j.WholeLsn:
		return fmt.Sprintf("the writes from LSN %d to %d are not yet fully redundant at the secondary site; the journal is nearly full and keeps only those after LSN %d (%s)", j.WholeLsn+1, safe, j.GaveUpLsn, iec(j.KeptBytes))
	}
	return fmt.Sprintf("the writes from LSN %d to %d are not yet fully redundant at the secondary site; the journal keeps them (%s) until they are", j.WholeLsn+1, safe, iec(j.KeptBytes))
}
