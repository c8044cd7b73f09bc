package main

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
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
		if over := errors.Join(s.Source.Check(), ctx.Err()); over != nil || time.Since(began) > rig.Timeout {
			return nil, errors.Join(err, over)
		}
	}
}
