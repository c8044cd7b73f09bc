package main

import (
	"fmt"
	"io"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// overflowNotes says what a full journal has led to, in the words of the group's health.
func overflowNotes(g *adminv1.Group) (out []string) {
	for _, r := range g.GetHealth().GetReasons() {
		if (r.Code == health.Overflow.Code || r.Code == health.Gap.Code) && r.ReportedBy == "" {
			out = append(out, r.Text)
		}
	}
	return out
}

// printGaps lists the stretches without points.
func printGaps(w io.Writer, gaps []*adminv1.Gap, latestEpoch uint64) {
	if len(gaps) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "NO POINTS AFTER", "SINCE", "UNTIL", "AT", "BECAUSE OF")
	for _, g := range gaps {
		until, when := "not caught up yet", ""
		if g.WholeLsn != 0 {
			until, when = fmt.Sprintf("%d:%d", g.Epoch, g.WholeLsn), stamp(g.Until)
		} else if g.Epoch < latestEpoch {
			until = fmt.Sprintf("the end of epoch %d", g.Epoch)
		}
		t.row(fmt.Sprintf("%d:%d", g.Epoch, g.AfterLsn), stamp(g.Since), until, when, g.Cause)
	}
	t.flush()
}
