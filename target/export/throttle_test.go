package export

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const megabyte = 1e6

// modelLink stores the writes of all groups in their order of arrival, at a given rate, and commits
// them every 100 ms. It runs in simulated time.
type modelLink struct {
	ctx  context.Context
	wg   sync.WaitGroup
	rate atomic.Int64 // bytes per second

	mu    sync.Mutex
	queue []modelWrite
}

type modelWrite struct {
	group *modelGroup
	lsn   redoubt.LSN
	bytes int64
}

type modelGroup struct {
	*writeThrottle
	link      *modelLink
	head      redoubt.LSN // under link.mu
	committed lsnMark
	off       atomic.Bool
}

func withLink(t *testing.T, rate int64, test func(*testing.T, *modelLink)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		l := &modelLink{ctx: ctx}
		l.rate.Store(rate)
		l.wg.Go(func() {
			for range uptime.Every(ctx, 100*time.Millisecond) {
				l.store(l.rate.Load() / 10)
			}
		})
		defer l.wg.Wait()
		defer cancel()
		test(t, l)
	})
}

func (l *modelLink) store(budget int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; len(l.queue) > 0; l.queue = l.queue[1:] {
		w := &l.queue[0]
		if w.bytes > budget {
			w.bytes -= budget
			return
		}
		budget -= w.bytes
		w.group.committed.raise(w.lsn)
	}
}

func (l *modelLink) group() *modelGroup {
	g := &modelGroup{link: l}
	g.writeThrottle = newWriteThrottle(g.committed.get, func() bool { return !g.off.Load() })
	return g
}

func (g *modelGroup) journal(bytes int64) redoubt.LSN {
	g.link.mu.Lock()
	defer g.link.mu.Unlock()
	g.head++
	g.link.queue = append(g.link.queue, modelWrite{g, g.head, bytes})
	return g.head
}

// write returns the write's LSN, and how long its reply was delayed.
func (g *modelGroup) write(ctx context.Context, bytes int64) (redoubt.LSN, time.Duration) {
	lsn, began := g.journal(bytes), time.Now()
	g.wrote(ctx, lsn, bytes)
	return lsn, time.Since(began)
}

// transaction writes 4 KiB and flushes. It returns how long each took.
func (g *modelGroup) transaction() (write, flush time.Duration) {
	lsn, write := g.write(g.link.ctx, 4096)
	defer g.flushing()()
	began := time.Now()
	for g.committed.get() < lsn {
		time.Sleep(10 * time.Millisecond)
	}
	return write, time.Since(began)
}

// modelWriter writes without flushing.
type modelWriter struct {
	bytes, delayed, longest atomic.Int64
	stop                    context.CancelFunc
}

// writer starts a client that writes pieces of a size at a rate, as far as it is allowed to.
func (g *modelGroup) writer(size, rate int64) *modelWriter {
	ctx, stop := context.WithCancel(g.link.ctx)
	w := &modelWriter{stop: stop}
	g.link.wg.Go(func() {
		for uptime.Sleep(ctx, time.Duration(size*int64(time.Second)/rate)) == nil {
			_, took := g.write(ctx, size)
			w.bytes.Add(size)
			w.delayed.Add(int64(took))
			w.longest.Store(max(w.longest.Load(), int64(took)))
		}
	})
	return w
}

// speeds waits for some time, and returns each writer's bytes per second.
func speeds(d time.Duration, writers ...*modelWriter) (rates []float64) {
	for _, w := range writers {
		w.bytes.Store(0)
		w.delayed.Store(0)
	}
	time.Sleep(d)
	for _, w := range writers {
		rates = append(rates, float64(w.bytes.Load())/d.Seconds())
	}
	return rates
}

func TestThrottleKeepsFlushesShort(t *testing.T) {
	for name, c := range map[string]struct{ link, size, writers int64 }{
		"100 Mbit/s":   {11 * megabyte, 256 << 10, 1},
		"1 Gbit/s":     {110 * megabyte, 1 << 20, 1},
		"many writers": {11 * megabyte, 256 << 10, 30},
		"small writes": {11 * megabyte, 8 << 10, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withLink(t, c.link, func(t *testing.T, l *modelLink) {
				g := l.group()
				var writers []*modelWriter
				for range c.writers {
					writers = append(writers, g.writer(c.size, 1000*megabyte))
				}
				for range 6 {
					if write, flush := g.transaction(); write > 100*time.Millisecond || flush > 3*time.Second {
						t.Fatalf("beside a burst, a small write took %v and its flush %v", write, flush)
					}
				}
				share := float64(c.link / c.writers)
				for i, got := range speeds(5*time.Second, writers...) {
					if got < 0.8*share || got > 1.2*share {
						t.Errorf("writer %d got %.0f bytes per second, want about %.0f", i, got, share)
					}
				}
				if longest := time.Duration(writers[0].longest.Load()); c.writers == 1 && longest > 200*time.Millisecond {
					t.Errorf("the writer was stopped for %v instead of being slowed gradually", longest)
				}
			})
		})
	}
}

func TestThrottleSparesWritersWhileTheHistoryKeepsUp(t *testing.T) {
	withLink(t, 500*megabyte, func(t *testing.T, l *modelLink) {
		g := l.group()
		w := g.writer(1<<20, 400*megabyte)
		if speeds(2*time.Second, w); time.Duration(w.delayed.Load()) > 400*time.Millisecond {
			t.Errorf("finding the history's rate delayed the writer by %v", time.Duration(w.delayed.Load()))
		}
		w.stop()
		for range 10 { // Light load says nothing about the history's rate.
			g.transaction()
			time.Sleep(time.Second)
		}
		w = g.writer(1<<20, 400*megabyte)
		if speeds(5*time.Second, w); w.delayed.Load() > 0 {
			t.Errorf("the next burst was delayed by %v", time.Duration(w.delayed.Load()))
		}
	})
}

func TestThrottleFollowsAChangingRate(t *testing.T) {
	withLink(t, 2*megabyte, func(t *testing.T, l *modelLink) {
		g := l.group()
		w := g.writer(256<<10, 200*megabyte)
		time.Sleep(30 * time.Second)
		l.rate.Store(300 * megabyte)
		time.Sleep(2 * time.Second)
		if speeds(time.Second, w); w.delayed.Load() > 0 {
			t.Errorf("two seconds after the link became fast, the writer is still delayed by %v", time.Duration(w.delayed.Load()))
		}
		w.stop()
		time.Sleep(10 * time.Minute)
		l.rate.Store(11 * megabyte)
		g.writer(256<<10, 200*megabyte)
		time.Sleep(time.Second)
		if _, flush := g.transaction(); flush > 3*time.Second {
			t.Errorf("an old measurement admitted a backlog of %v", flush)
		}
	})
}

func TestThrottleSharesALinkBetweenGroups(t *testing.T) {
	withLink(t, 11*megabyte, func(t *testing.T, l *modelLink) {
		first := l.group().writer(256<<10, 200*megabyte)
		time.Sleep(10 * time.Second)
		if write, flush := l.group().transaction(); write > 0 || flush > 3*time.Second {
			t.Errorf("in another group, a small write took %v and its flush %v", write, flush)
		}
		second := l.group().writer(256<<10, 200*megabyte)
		time.Sleep(20 * time.Second)
		if got := speeds(10*time.Second, first, second); min(got[0], got[1]) < 4.5*megabyte {
			t.Errorf("the groups get %.0f bytes per second", got)
		}
	})
}

func TestThrottleLetsWritersPassAHistoryThatIsDown(t *testing.T) {
	withLink(t, 0, func(t *testing.T, l *modelLink) {
		g := l.group()
		w := g.writer(1<<20, 50*megabyte)
		time.Sleep(historyDown + time.Second)
		if speeds(5*time.Second, w); w.delayed.Load() > 0 {
			t.Errorf("the writer was delayed by %v", time.Duration(w.delayed.Load()))
		}
		end := g.flushing()
		time.Sleep(lagStart)
		if got := speeds(5*time.Second, w)[0]; got == 0 || got > 2*megabyte {
			t.Errorf("while a flush is late, the writer gets %.0f bytes per second", got)
		}
		end()
		l.rate.Store(20 * megabyte)
		time.Sleep(3 * time.Second)
		if got := speeds(5*time.Second, w)[0]; got < 4*megabyte || got > 10*megabyte {
			t.Errorf("while the history catches up, the writer gets %.0f bytes per second", got)
		}
	})
}

func TestThrottleMeasuresTheBacklogOfAnEarlierProcess(t *testing.T) {
	withLink(t, 40*megabyte, func(t *testing.T, l *modelLink) {
		g := l.group()
		for range 999 {
			g.journal(megabyte)
		}
		g.add(g.journal(megabyte), 1000*megabyte)
		w := g.writer(256<<10, 200*megabyte)
		time.Sleep(3 * time.Second)
		if got := speeds(5*time.Second, w)[0]; got < 8*megabyte || got > 20*megabyte {
			t.Errorf("the writer gets %.0f bytes per second", got)
		}
	})
}

func TestThrottleEndsWithItsReason(t *testing.T) {
	withLink(t, megabyte, func(t *testing.T, l *modelLink) {
		g := l.group()
		if _, took := g.write(l.ctx, 100*megabyte); took != longestPause {
			t.Errorf("a huge write waited %v", took)
		}
		recalled, cancel := context.WithTimeout(l.ctx, 10*time.Millisecond)
		defer cancel()
		if _, took := g.write(recalled, 100*megabyte); took != 10*time.Millisecond {
			t.Errorf("a write waited %v although its connection was recalled", took)
		}
		time.AfterFunc(10*time.Millisecond, func() { g.off.Store(true) })
		if _, took := g.write(l.ctx, 100*megabyte); took > 100*time.Millisecond {
			t.Errorf("a write waited %v although production has ended", took)
		}
		if _, took := g.write(l.ctx, 100*megabyte); took > 0 {
			t.Errorf("a write waited %v although flushes do not wait for the site", took)
		}
	})
}
