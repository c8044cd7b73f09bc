package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/bench/stats"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/oracle"
)

// restart is what follows a kill -9 at the end of a job.
type restart struct {
	UnappliedMiB float64 `json:"unapplied_mib"` // not durable in the image just before
	Seconds      float64 `json:"seconds"`       // from the start of the process to the answer of a read
}

// restartGoal is how long the first answer may take, in seconds.
const restartGoal = 2.0

// crash kills the source, starts it, and reads the last block of its disk.
func crash(ctx context.Context, s *site.Site) (*restart, error) {
	_, g, err := s.Status(ctx, s.Source)
	if err != nil {
		return nil, err
	}
	s.Source.Kill()
	began := time.Now()
	if err := s.Source.Start(); err != nil {
		return nil, err
	}
	for ; ; time.Sleep(5 * time.Millisecond) {
		c, err := oracle.Dial(ctx, g.Disks[0].Socket, g.Disks[0].Export)
		if err == nil {
			_, err = c.ReadAt(make([]byte, 4096), int64(c.Size())-4096)
			r := &restart{float64(g.GetFigures().GetUnsyncedBytes() >> 20), time.Since(began).Seconds()}
			return r, errors.Join(err, c.Close())
		}
		if over := errors.Join(s.Source.Check(), ctx.Err()); over != nil || time.Since(began) > patience {
			return nil, errors.Join(err, over)
		}
	}
}

// restartTable is the Markdown of the starts after kill -9.
func (r *results) restartTable() string {
	var b strings.Builder
	for _, c := range r.Cells {
		if c.Runs[0].Restart == nil {
			continue
		}
		seconds, word := values(c.Runs, func(m measurement) float64 { return m.Restart.Seconds }), "met"
		if stats.Median(seconds) > restartGoal {
			word = "**missed**"
		}
		fmt.Fprintf(&b, "| %s | %s | %.0f | %.2f | %.2f | %s |\n", c.Job, c.Rival,
			stats.Median(values(c.Runs, func(m measurement) float64 { return m.Restart.UnappliedMiB })), stats.Median(seconds), slices.Max(seconds), word)
	}
	if b.Len() == 0 {
		return ""
	}
	return fmt.Sprintf("\n## First answer after kill -9\n\nSeconds; target: %.0f at most.\n\n"+
		"| job | rival | unapplied MiB | median | max | verdict |\n|---|---|---:|---:|---:|---|\n%s", restartGoal, &b)
}
