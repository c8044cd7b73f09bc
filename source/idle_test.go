package source

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The tasks that handle an overflow sleep while the journal is idle. No write finds the journal
// full here, so only the appends can wake the task that opens the gap.
func TestOverflowWakesAfterIdling(t *testing.T) {
	cfg := nbdConfig(t, "")
	cfg.Groups[0].Track = true
	h, g := openOne(t, cfg)
	defer h.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opened := make(chan error, 1)
	g.kind.keepRoom(ctx, &wg)
	wg.Go(func() { opened <- g.journal.WaitForGap(ctx) })
	time.Sleep(3 * trackEvery)
	if len(opened) > 0 {
		t.Fatal("an empty journal has a gap")
	}

	v, _ := g.disks.Volume("d1")
	for st := g.journal.Stats(); st.UsedBytes+wantedRoom(st, st.MaxBytes) <= st.MaxBytes; st = g.journal.Stats() {
		if err := v.Write(make([]byte, 128<<10), 0, false); err != nil {
			t.Fatal(err)
		}
		if err := g.disks.Drain(ctx); err != nil {
			t.Fatal(err)
		}
		if g.journal.GivenUp() != 0 {
			break
		}
	}
	eventually(t, "the gap opens", func() bool { return len(opened) > 0 })
	if err := <-opened; err != nil {
		t.Fatal(err)
	}
}

func TestWhileSetFollowsOneSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &core{}
		c.enforce(GroupConfig{})
		var wg sync.WaitGroup
		var events []int // a value when its task starts, and the negative when it ends
		ctx, cancel := context.WithCancel(t.Context())
		whileSet(ctx, &wg, c, func(s *settings) int { return s.K }, func(ctx context.Context, k int) {
			events = append(events, k)
			<-ctx.Done()
			events = append(events, -k)
		})
		for _, cfg := range []GroupConfig{{M: 1}, {K: 1}, {K: 1, M: 1}, {K: 2}, {}, {K: 3}} {
			c.enforce(cfg)
			synctest.Wait()
		}
		cancel()
		wg.Wait()
		if want := []int{1, -1, 2, -2, 3, -3}; !slices.Equal(events, want) || len(c.watches) > 0 {
			t.Errorf("got %v and %d watches, want %v and none", events, len(c.watches), want)
		}
	})
}
