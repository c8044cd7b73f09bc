package throttle

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// computer has other work that keeps some of its processors, and some requests to a disk, busy.
type computer struct {
	processors     int
	busy, inFlight float64
	since          time.Time
}

func (c *computer) usage() Usage {
	of := func(n float64) time.Duration { return time.Duration(n * float64(time.Since(c.since))) }
	return Usage{Processors: c.processors, Busy: of(c.busy), Idle: of(float64(c.processors) - c.busy),
		Disks: map[string]time.Duration{"sda": of(c.inFlight), "sdb": 0}}
}

// readFor has each of the readers read 1 MiB after another, each in the time given. It returns how many each
// has read, and the most that ran at once.
func readFor(s *Spare, length time.Duration, readers int, each time.Duration) (counts []int, most int32) {
	ctx, cancel := context.WithTimeout(context.Background(), length)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var running atomic.Int32
	counts = make([]int, readers)
	for i := range counts {
		wg.Go(func() {
			for ctx.Err() == nil {
				if end, err := s.Begin(ctx, 1<<20); err == nil {
					mu.Lock()
					most = max(most, running.Add(1))
					mu.Unlock()
					time.Sleep(each)
					running.Add(-1)
					end()
					counts[i]++
				}
			}
		})
	}
	wg.Wait()
	return counts, most
}

func TestSpareFollowsTheOtherWork(t *testing.T) {
	for name, c := range map[string]struct {
		computer
		each        time.Duration
		least, most float64 // of the reads that the time allows
	}{
		"idle":                       {computer{processors: 2}, 4 * time.Millisecond, 0.9, 1},
		"no counters":                {computer{}, 4 * time.Millisecond, 0.9, 1},
		"a busy disk":                {computer{processors: 2, inFlight: 8}, 4 * time.Millisecond, 0.11, 0.15},
		"a disk with little to do":   {computer{processors: 2, inFlight: 0.05}, 4 * time.Millisecond, 0.5, 0.7},
		"one of two processors":      {computer{processors: 2, busy: 1}, 4 * time.Millisecond, 0.11, 0.15},
		"twenty of 32 processors":    {computer{processors: 32, busy: 20}, 4 * time.Millisecond, 0.9, 1},
		"a busy disk of 64 MiB/s":    {computer{processors: 2, inFlight: 8}, time.Second / 16, 0.23, 0.3},
		"a busy disk below 16 MiB/s": {computer{processors: 2, inFlight: 8}, time.Second / 2, 0.85, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.since = time.Now()
			const length, groups = 20 * time.Second, 50
			counts, most := readFor(NewSpare(c.usage), length, groups, c.each)
			sum := 0
			for _, n := range counts {
				if sum += n; n < counts[0]*9/10-2 || n > counts[0]*11/10+2 {
					t.Fatalf("%s: the groups have unequal shares: %v", name, counts)
				}
			}
			if share := float64(sum) / spareReads / float64(length/c.each); share < c.least || share > c.most || most != spareReads {
				t.Errorf("%s: the reads had %.2f of the time, and %d ran at once", name, share, most)
			}
		})
	}
}

func TestSpareStartsSlowlyAfterARest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &computer{processors: 2, since: time.Now()}
		s := NewSpare(c.usage)
		readFor(s, 1300*time.Millisecond, spareReads, time.Millisecond)
		time.Sleep(time.Minute)
		c.inFlight = 8
		if counts, _ := readFor(s, time.Second, spareReads, time.Millisecond); counts[0] > 150 {
			t.Errorf("the reads took %d ms of the first second", counts[0])
		}
	})
}

func TestHungReadsDoNotStopOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSpare(func() Usage { return Usage{} })
		for range spareReads {
			end, err := s.Begin(t.Context(), 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			defer end()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Begin(ctx, 1<<20); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a read beyond the limit: %v", err)
		}
		if counts, _ := readFor(s, 10*time.Second, 1, 10*time.Millisecond); counts[0] < 700 {
			t.Errorf("only %d of 1000 reads ran", counts[0])
		}
	})
}

func TestReadUsageSeesWork(t *testing.T) {
	before := ReadUsage()
	if before.Processors == 0 || before.Idle == 0 {
		t.Fatalf("%+v", before)
	}
	for deadline := time.Now().Add(time.Minute); ReadUsage().Busy == before.Busy; {
		if time.Now().After(deadline) {
			t.Fatal("the processors' counter does not grow")
		}
	}
}
