package main

import (
	"context"
	"errors"
	"fmt"
)

// round measures each job once on every rival. Another rival goes first each time.
func (r *results) round(ctx context.Context, o options, round int, jobs []job, rivals []rival) error {
	for i, j := range jobs {
		for k := range rivals {
			if err := r.turn(ctx, o, load{job: j, seed: round + 1, secs: o.seconds}, rivals[(k+i+round)%len(rivals)]); err != nil {
				return err
			}
		}
	}
	return nil
}

// turn starts a rival, measures a job on it, and stops it.
func (r *results) turn(ctx context.Context, o options, l load, v rival) error {
	if r.Skipped[v.name] != "" {
		return nil
	}
	t, err := v.start(ctx, l.job)
	if skip, ok := errors.AsType[*skipError](err); ok {
		r.skip(v.name, skip.why)
		return nil
	}
	if err != nil {
		return fmt.Errorf("start %s for %s: %w", v.name, l.job.name, err)
	}
	if err := errors.Join(r.one(ctx, o, l, v.name, t), t.stop()); err != nil {
		return fmt.Errorf("%s on %s: %w", l.job.name, v.name, err)
	}
	return nil
}

func (r *results) one(ctx context.Context, o options, l load, name string, t *target) error {
	if l.job.shape == shapeCrash && t.crash == nil {
		return nil
	}
	run := measure
	if t.replicated != nil && l.job.writes() && l.job.shape == "" {
		run = measureReplication
	}
	m, err := run(ctx, o, l, t)
	if err == nil && l.job.shape == shapeCrash {
		m.Restart, err = t.crash(ctx)
	}
	if err != nil {
		return err
	}
	fmt.Printf("round %d  %-28s %-18s %9.0f IOPS  %7.1f MiB/s  p50 %7.0f us  p99 %8.0f us\n", l.seed, l.job.name, name, m.IOPS, m.MiBps, m.P50us, m.P99us)
	r.add(l.job.name, name, m)
	return nil
}
