package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// measureIdle measures the processor time of daemons that have no client.
func measureIdle(ctx context.Context, o options, r *results) error {
	period := time.Duration(o.seconds) * 5 * time.Second / 2
	r.Conditions = fmt.Sprintf("One group, no client, and rounds of %g s.", period.Seconds())
	node := r.addRow(row{Name: "Share of a core, busiest node", Unit: "%", Max: 1})
	source := r.addRow(row{Name: "Share of a core, source", Unit: "%", Max: 0.3})
	o.size = min(o.size, 64<<20) // to shorten the first copy
	p, err := protectRandom(ctx, o)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := uptime.Sleep(ctx, period); err != nil { // for what follows the first copy
		return err
	}
	for range o.rounds {
		var shares []float64
		for _, n := range p.Nodes() {
			shares = append(shares, cpuSeconds(n))
		}
		err := uptime.Sleep(ctx, period)
		for i, n := range p.Nodes() {
			shares[i] = 100 * (cpuSeconds(n) - shares[i]) / period.Seconds()
			err = errors.Join(err, n.Check())
		}
		if err != nil {
			return err
		}
		source.add(shares[0])
		node.add(slices.Max(shares[1:]))
	}
	return nil
}
