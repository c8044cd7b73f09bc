package simulator

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Hunt runs one seed after another.
type Hunt struct {
	*Runner
	FirstSeed uint64
	Time      time.Duration // no run is started after this
	Workers   int
	Failures  int           // it stops after so many
	Shrinking time.Duration // how long each failure may be shrunk
	Output    io.Writer
	Folder    string // where the steps and the log of each failure are saved

	// Control runs the program without the breakage, in a hunt with a broken build. A failure then
	// counts only if the same steps pass there.
	Control *Runner
}

// Run reports each failure as it is found and again when it is shrunk, and returns the failures.
func (h *Hunt) Run(ctx context.Context) (failures []Outcome, err error) {
	var mu sync.Mutex
	var runs, steps int
	var cpu time.Duration
	counts := map[string]int{}
	began, next := time.Now(), h.FirstSeed
	takeSeed := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		next++
		return next - 1, len(failures) < h.Failures && (next-1 == h.FirstSeed || time.Since(began) < h.Time)
	}
	workers, running := errgroup.WithContext(ctx)
	for range h.Workers {
		workers.Go(func() error {
			for seed, ok := takeSeed(); ok; seed, ok = takeSeed() {
				o, err := h.Runner.Run(running, seed, nil)
				if err != nil {
					return err
				}
				other, err := h.control(running, o)
				if err != nil {
					return err
				}
				mu.Lock()
				runs, steps, cpu = runs+1, steps+len(o.Steps), cpu+o.CPU
				for _, what := range o.Counted {
					counts[what]++
				}
				if other.Kind != "" {
					err = other.Save(h.Folder)
					h.printf("IGNORED, because it fails with the fix too: %v\n", other)
				} else if o.Kind != "" {
					failures, err = append(failures, o), o.Save(h.Folder)
					h.printf("FOUND after %s (%s of CPU, %d runs): %v\n", time.Since(began).Round(time.Second), cpu.Round(time.Second), runs, o)
				}
				mu.Unlock()
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := workers.Wait(); err != nil {
		return failures, err
	}
	h.printf("%d runs from seed %d, %d steps, %s of CPU, %d failures\n", runs, h.FirstSeed, steps, cpu.Round(time.Second), len(failures))
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		h.printf("%s: %d\n", what, counts[what])
	}
	if h.noMounts.Load() {
		h.printf("full disks were not simulated: this user cannot mount a tmpfs in a user namespace\n")
	}
	if h.Shrinking > 0 {
		for i, o := range failures {
			failures[i] = h.Shrink(ctx, o)
			h.printf("SHRUNK from %d steps: %v\n", len(o.Steps), failures[i])
			if err := failures[i].Save(h.Folder); err != nil {
				return failures, err
			}
		}
	}
	return failures, nil
}

// control replays a failure with h.Control, if there is one.
func (h *Hunt) control(ctx context.Context, o Outcome) (Outcome, error) {
	if o.Kind == "" || h.Control == nil {
		return Outcome{}, nil
	}
	return h.Control.Run(ctx, o.Seed, o.Steps)
}

func (h *Hunt) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(h.Output, format, args...) // the caller gets the failures too
}

// Shrink returns the shortest list of steps that it finds, in the time h.Shrinking, to fail in the
// same way.
func (h *Hunt) Shrink(ctx context.Context, failure Outcome) Outcome {
	ctx, cancel := context.WithTimeout(ctx, h.Shrinking)
	defer cancel()
	return shrink(failure, h.Workers, func(steps []string) (Outcome, error) { return h.Runner.Run(ctx, failure.Seed, steps) })
}

// shrink leaves out ever smaller stretches of steps, until none can go or run returns an error. It
// tries so many stretches at a time as there are workers. The last step stays: it is the one that
// failed.
func shrink(best Outcome, workers int, run func(steps []string) (Outcome, error)) Outcome {
	for size := max(1, len(best.Steps)/2); size > 0; size /= 2 {
		for from := 0; from < len(best.Steps)-1; {
			tries := make([]Outcome, workers)
			var all errgroup.Group
			for i := range tries {
				if start, last := from+i*size, len(best.Steps)-1; start < last {
					all.Go(func() (err error) {
						tries[i], err = run(slices.Concat(best.Steps[:start], best.Steps[min(start+size, last):]))
						return err
					})
				}
			}
			if all.Wait() != nil {
				return best
			}
			i := slices.IndexFunc(tries, func(o Outcome) bool { return o.Kind == best.Kind })
			if i < 0 {
				from += workers * size
			} else {
				best, from = tries[i], from+i*size
			}
		}
	}
	return best
}
