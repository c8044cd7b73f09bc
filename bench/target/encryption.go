package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/bench/stats"
)

// encryptionGoal is the share of its unencrypted rate that an encrypted site must reach.
const encryptionGoal = 0.95

// timings are the measurements of one operation: unencrypted first, then encrypted.
type timings struct{ seconds, cpu [2][]float64 }

func (t *timings) add(side int, seconds float64, u used) {
	t.seconds[side], t.cpu[side] = append(t.seconds[side], seconds), append(t.cpu[side], u.cpu())
}

// ratios returns the encrypted rate as a share of the unencrypted one, for each pair of measurements.
func (t *timings) ratios() (ratios []float64) {
	for i, plain := range t.seconds[0] {
		ratios = append(ratios, plain/t.seconds[1][i])
	}
	return ratios
}

// compareEncryption runs each job on unencrypted and encrypted sites by turns.
func compareEncryption(ctx context.Context, o options, dir string, jobs []job, w io.Writer) error {
	fmt.Fprintln(w, "| data | operation | unencrypted MB/s | encrypted MB/s | median ratio (range) | target | CPU s/GB unencrypted | encrypted |\n|---|---|---|---|---|---|---|---|")
	var missed []string
	for _, j := range jobs {
		var in timings
		var out [ways]timings
		for turn := range 2 * o.rounds {
			round := turn / 2
			side := (turn + round) % 2 // the side that begins changes with each round
			o.unencrypted = side == 0
			if err := rig.LevelMemory(dir, j.bytes); err != nil {
				return err
			}
			c, reads, err := ingest(ctx, o, dir, j, round)
			if err != nil {
				return fmt.Errorf("%s: %w", j.name, err)
			}
			in.add(side, c.seconds, c.targets)
			for _, r := range reads {
				out[r.way].add(side, r.seconds, r.cpu)
			}
		}
		names := []string{"ingest", "export", "export without a hash", "nbdcopy from an export"}
		for i, t := range append([]timings{in}, out[:]...) {
			if len(t.seconds[0]) == 0 {
				continue
			}
			mb := float64(j.bytes) / 1e6
			plain, encrypted := mb/stats.Median(t.seconds[0]), mb/stats.Median(t.seconds[1])
			ratios := t.ratios()
			fmt.Fprintf(w, "| %s | %s | %.0f | %.0f | %.2f (%.2f to %.2f) | %.2f | %.2f | %.2f |\n", j.name, names[i], plain, encrypted,
				stats.Median(ratios), slices.Min(ratios), slices.Max(ratios), encryptionGoal,
				stats.Median(t.cpu[0])/mb*1e3, stats.Median(t.cpu[1])/mb*1e3)
			if stats.Median(ratios) < encryptionGoal {
				missed = append(missed, j.name+": "+names[i])
			}
		}
	}
	if missed != nil {
		return fmt.Errorf("targets missed: %q", missed)
	}
	return nil
}
