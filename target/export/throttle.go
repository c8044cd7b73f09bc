package export

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// A flush covers all earlier writes of its group, so it takes as long as the site needs to store the
// backlog. The throttle keeps that time short by delaying the replies to writes.
//
// It measures the rate at which the history stores the group's writes. While the backlog would take
// less than lagStart at that rate, nobody waits. Beyond that, the writers' combined speed falls
// gradually, and at 1.5 times lagStart it equals the history's. Each writer waits only for its own
// bytes, so a small write never queues behind the large ones of another client.
//
// The history shows its speed only when it is behind. At other times the estimate rises with each
// commit, which multiplies the allowed backlog within a few round trips, and slowly returns to
// assumedRate, so that an old measurement neither admits a huge burst nor holds back a new one.
//
// A history that stores nothing has no rate, and flushes then go to the standby. So writers are not
// slowed unless a flush has been waiting for lagStart.
const (
	lagStart    = time.Second
	rateWindow  = time.Second      // the time constant of the measurement
	rateMemory  = 30 * time.Second // the same for the return to assumedRate
	assumedRate = 8 << 20          // bytes per second
	extraRate   = 1 << 20          // is added to each measurement, so that groups on one link converge to equal shares
	maxSlowdown = 4                // writers keep at least a quarter of the history's rate
	historyDown = 3 * time.Second  // without a commit

	longestPause = time.Second // for one batch of writes
	minSleep     = time.Millisecond
	measureEvery = 5 * time.Millisecond
	runBytes     = 256 << 10 // the size at which a writeRun is complete
)

// writeThrottle slows the writers of one production. Its methods may be called concurrently.
type writeThrottle struct {
	stored func() redoubt.LSN // returns the last write that the history has
	active func() bool        // reports whether flushes wait for the site, and writes are still accepted

	mu           sync.Mutex
	runs         []writeRun // the backlog, oldest first
	backlog      float64    // bytes in runs
	done         redoubt.LSN
	measured     time.Time     // when done was read
	lastProgress time.Time     // when done last changed, or the backlog was empty
	recent       float64       // bytes per second that the history has stored lately
	rate         float64       // bytes per second that it is expected to store
	pausing      int           // writers
	carried      time.Duration // pauses that were too short for a timer
	flushes      int           // that are waiting
	flushed      time.Time     // when a flush last ended, or began to wait alone
}

// writeRun is consecutive writes that the history lacks.
type writeRun struct {
	last  redoubt.LSN
	bytes float64
	at    time.Time // of the last write
}

func newWriteThrottle(stored func() redoubt.LSN, active func() bool) *writeThrottle {
	return &writeThrottle{stored: stored, active: active, done: stored(), rate: assumedRate, measured: time.Now()}
}

// add records that the journal has received the given number of bytes, which end at an LSN.
func (t *writeThrottle) add(last redoubt.LSN, bytes int64) {
	if bytes == 0 { // An empty run would make an idle group look behind.
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.measure(now)
	if len(t.runs) == 0 {
		t.lastProgress = now
	}
	if n := len(t.runs); n == 0 || t.runs[n-1].bytes >= runBytes && last > t.runs[n-1].last {
		t.runs = append(t.runs, writeRun{})
	}
	r := &t.runs[len(t.runs)-1]
	r.last, r.bytes, r.at = max(r.last, last), r.bytes+float64(bytes), now
	t.backlog += float64(bytes)
}

// wrote is add for a client's writes, and returns when the client may get its replies.
func (t *writeThrottle) wrote(ctx context.Context, last redoubt.LSN, bytes int64) {
	t.add(last, bytes) // The policy may change at any time.
	if !t.active() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pausing++
	defer func() { t.pausing-- }()
	// The pause is computed again after each sleep, because the history may have caught up.
	for left, began := float64(bytes), time.Now(); ; {
		now := time.Now()
		t.measure(now)
		perByte := t.perByte(now)
		sleep := min(time.Duration(left*perByte), 10*measureEvery, longestPause-now.Sub(began))
		if sleep < minSleep { // It is too short for a timer, so it is added to a later one.
			if t.carried += max(sleep, 0); t.carried < minSleep {
				return
			}
			sleep, t.carried, left = t.carried, 0, 0
		}
		t.mu.Unlock()
		ended := uptime.Sleep(ctx, sleep) != nil || !t.active()
		t.mu.Lock()
		if ended || left == 0 {
			return
		}
		left -= float64(time.Since(now)) / perByte
	}
}

// flushing notes that a flush waits, until end is called.
func (t *writeThrottle) flushing() (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.flushes++; t.flushes == 1 {
		t.flushed = time.Now()
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.flushes--
		t.flushed = time.Now()
	}
}

// perByte returns the nanoseconds that each writer has to wait for a byte. The caller holds t.mu.
func (t *writeThrottle) perByte(now time.Time) float64 {
	excess := t.backlog/(t.rate*lagStart.Seconds()) - 1
	flushIsLate := t.flushes > 0 && now.Sub(t.flushed) > lagStart
	if excess <= 0 || now.Sub(t.lastProgress) > historyDown && !flushIsLate {
		return 0
	}
	slowdown := float64(maxSlowdown)
	if excess < 1 {
		slowdown = min(slowdown, excess/(1-excess))
	}
	return slowdown * float64(t.pausing) * float64(time.Second) / t.rate
}

// measure updates the backlog and the rates. The caller holds t.mu.
func (t *writeThrottle) measure(now time.Time) {
	elapsed := now.Sub(t.measured)
	if elapsed < measureEvery {
		return
	}
	t.measured = now
	var bytes float64
	if stored := t.stored(); stored > t.done {
		bytes, t.lastProgress = t.drain(stored), now
	}
	t.recent = approach(t.recent, bytes/elapsed.Seconds(), elapsed, rateWindow)
	if behind := len(t.runs) > 0 && now.Sub(t.runs[0].at) > lagStart; behind {
		t.rate = t.recent + extraRate
	} else {
		t.rate = max(t.recent+extraRate, approach(t.rate, assumedRate, elapsed, rateMemory))
	}
}

// drain removes the writes up to an LSN from the backlog, and returns their bytes.
func (t *writeThrottle) drain(upTo redoubt.LSN) (bytes float64) {
	for len(t.runs) > 0 && t.runs[0].last <= upTo {
		bytes += t.runs[0].bytes
		t.done, t.runs = max(t.done, t.runs[0].last), t.runs[1:]
	}
	if len(t.runs) > 0 { // The writes of a run are taken to be of equal size.
		r := &t.runs[0]
		part := r.bytes * float64(upTo-t.done) / float64(r.last-t.done)
		r.bytes, bytes = r.bytes-part, bytes+part
	}
	t.done, t.backlog = upTo, t.backlog-bytes
	return bytes
}

// approach returns where an exponential average is after it has followed a goal for some time.
func approach(value, goal float64, elapsed, timeConstant time.Duration) float64 {
	return goal + (value-goal)*math.Exp(-elapsed.Seconds()/timeConstant.Seconds())
}
