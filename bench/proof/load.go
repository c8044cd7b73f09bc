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
// The order of the two alternates from round to round.
func (b *bench) foreground() error {
	var ratios, rates []float64
	for round := range *rounds {
		rate := map[string]float64{}
		periods := []string{"168h", "0s"}
		if round%2 == 1 {
			slices.Reverse(periods)
		}
		for _, every := range periods {
			var err error
			if rate[every], err = b.measure(every); err != nil {
				return err
			}
		}
		ratios, rates = append(ratios, rate["168h"]/rate["0s"]), append(rates, rate["0s"])
	}
	if *rounds > 0 {
		fmt.Printf("4 KiB requests with a background pass / without (%.0f a second): median %.3f (%.3f to %.3f)\n",
			stats.Median(rates), stats.Median(ratios), slices.Min(ratios), slices.Max(ratios))
	}
	return nil
}

// measure returns the requests a second of a client that reads three random blocks for each one
// that it writes and flushes, with verify.every set as given.
func (b *bench) measure(every string) (float64, error) {
	if err := b.restartWith("every: " + every); err != nil {
		return 0, err
	}
	before, err := b.settle()
	if err != nil {
		return 0, err
	}
	p, n, began := make([]byte, 4096), 0, time.Now()
	for ; time.Since(began) < *load && err == nil; n++ {
		off := chunkOffset(mathrand.Int64N(*data)) + mathrand.Int64N(mib/4096)*4096
		if n%4 > 0 {
			_, err = b.client.ReadAt(p, off)
		} else {
			err = b.client.Write(p, uint64(off), true)
		}
	}
	rate := float64(n) / time.Since(began).Seconds()
	if err != nil {
		return 0, err
	}
	after, err := b.settle()
	if err == nil && every != "0s" && after.GetVerify().GetDoneBlocks() <= before.GetVerify().GetDoneBlocks() {
		err = errors.New("the background pass made no progress during the run")
	}
	return rate, err
}
