package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/bench/stats"
)

// changeChunks overwrites randomly chosen chunks of the data.
func (b *bench) changeChunks() error {
	p := make([]byte, mib)
	for _, i := range mathrand.Perm(int(*data))[:*changed] {
		if _, err := rand.Read(p); err != nil {
			return err
		}
		if err := b.client.Write(p, uint64(chunkOffset(int64(i))), false); err != nil {
			return err
		}
	}
	return b.client.Flush()
}

// foreground compares a client's rate with the background pass running and with it switched off.
// The order of the two alternates from round to round. The machine's speed drifts between two runs,
// so it also compares each run that has a pass with the seconds in which that pass was pausing.
func (b *bench) foreground() error {
	var toOff, toPauses, rates []float64
	for round := range *rounds {
		runs := map[string][]second{}
		periods := []string{"168h", "0s"}
		if round%2 == 1 {
			slices.Reverse(periods)
		}
		for _, every := range periods {
			var err error
			if runs[every], err = b.measure(every); err != nil {
				return err
			}
		}
		on, off, paused := meanRate(runs["168h"]), meanRate(runs["0s"]), pauses(runs["168h"])
		if len(paused) == 0 || len(paused) == len(runs["168h"]) {
			return errors.New("the background pass did not both work and pause during the run; raise -load or -data-mib")
		}
		toOff, toPauses, rates = append(toOff, on/off), append(toPauses, on/meanRate(paused)), append(rates, off)
	}
	if *rounds > 0 {
		fmt.Printf("4 KiB requests a second without a background pass: %s\n", spread(rates))
		fmt.Printf("with a pass / without: %s\n", spread(toOff))
		fmt.Printf("with a pass / in its pauses: %s\n", spread(toPauses))
	}
	return nil
}

func spread(values []float64) string {
	return fmt.Sprintf("median %.3f (%.3f to %.3f)", stats.Median(values), slices.Min(values), slices.Max(values))
}

// second is one second of the client's load.
type second struct {
	requests int
	length   time.Duration // a slow request prolongs it
	progress bool          // of the background pass
}

func meanRate(run []second) float64 {
	var sum second
	for _, s := range run {
		sum.requests, sum.length = sum.requests+s.requests, sum.length+s.length
	}
	return float64(sum.requests) / sum.length.Seconds()
}

// pauses returns the seconds in and next to which the pass made no progress.
func pauses(run []second) (quiet []second) {
	for i, s := range run {
		if !slices.ContainsFunc(run[max(0, i-1):min(len(run), i+2)], func(s second) bool { return s.progress }) {
			quiet = append(quiet, s)
		}
	}
	return quiet
}

// measure runs the client's load with verify.every set as given.
func (b *bench) measure(every string) ([]second, error) {
	if err := b.restartWith("every: " + every); err != nil {
		return nil, err
	}
	before, err := b.settle()
	if err != nil {
		return nil, err
	}
	run := make([]second, *load/time.Second)
	for i := range run {
		if run[i], err = b.loadOneSecond(); err != nil {
			return nil, err
		}
		_, after, err := b.Status(b.ctx, b.Source)
		if err != nil {
			return nil, err
		}
		run[i].progress, before = after.GetVerify().GetDoneBlocks() != before.GetVerify().GetDoneBlocks(), after
	}
	_, err = b.settle()
	return run, err
}

// loadOneSecond reads three random blocks for each one that it writes and flushes.
func (b *bench) loadOneSecond() (s second, err error) {
	p := make([]byte, 4096)
	for began := time.Now(); s.length < time.Second && err == nil; s.length = time.Since(began) {
		off := chunkOffset(mathrand.Int64N(*data)) + mathrand.Int64N(mib/4096)*4096
		if s.requests++; s.requests%4 > 0 {
			_, err = b.client.ReadAt(p, off)
		} else {
			err = b.client.Write(p, uint64(off), true)
		}
	}
	return s, err
}
