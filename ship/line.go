package ship

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
)

// line keeps a Depot open at one relay.
type line struct {
	name  string
	state atomic.Pointer[lineState]

	// What follows is guarded by way.mu.
	lineState         // as of the last look
	holding   Holding // the same; zero without a depot
	told      Terms
	sound     time.Time     // when it was last seen able to deliver
	shunned   time.Time     // until then it is passed over
	penalty   time.Duration // for which it was, the last time
}

// lineState has neither a depot nor an error while the first attempt, or the first after a break, is under way.
type lineState struct {
	depot Depot
	since time.Time
	err   error
}

// keep connects again and again, until ctx is done.
func (l *line) keep(ctx context.Context, y *way, a Account) {
	breaks := 0 // in quick succession; to end a run may take one
	for delay := (backoff.Delay{Min: backoffFirst, Max: backoffMost / 2}); ctx.Err() == nil; _ = delay.Wait(ctx) {
		if y.second.Load() {
			l.state.Store(&lineState{err: errSecond})
			continue
		}
		dctx, cancel := context.WithTimeout(ctx, dialTimeout)
		d, err := y.o.Relays.Open(dctx, l.name, a)
		cancel()
		if err == nil {
			since := time.Now()
			l.state.Store(&lineState{depot: d, since: since})
			select {
			case <-d.Done():
			case <-ctx.Done():
			}
			if breaks++; time.Since(since) > steady {
				breaks = 0
			}
			if err = d.Err(); breaks < 3 {
				err = nil
				delay.Reset()
			}
			_ = d.Close() // it only hangs up
		}
		l.state.Store(&lineState{err: err})
	}
}

// look takes the snapshot that one round of decisions goes by.
func (l *line) look(now time.Time, acked redoubt.LSN) {
	if st := l.state.Load(); st != nil {
		if st.depot != l.depot {
			l.told = Terms{}
		}
		l.lineState = *st
	}
	if l.holding = (Holding{}); l.depot != nil {
		l.holding = l.depot.Holding()
		l.holding.Stuck, l.holding.HeldBy = redoubt.Clip(l.holding.Stuck, maxReason), redoubt.Clip(l.holding.HeldBy, maxText)
	}
	if h := l.holding; h.Stuck == "" && (!h.Full || h.Last > acked) {
		l.sound = now
	}
}

// has reports whether the relay says that it holds this LSN, or has delivered it.
func (l *line) has(lsn redoubt.LSN) bool {
	h := l.holding
	return h.Oldest <= lsn && lsn <= h.Last || lsn <= h.Committed
}

func (l *line) tell(t Terms) {
	if l.depot != nil && t != l.told {
		l.told = t
		l.depot.Tell(t)
	}
}

func holdings(lines []*line) map[string]Holding {
	at := map[string]Holding{}
	for _, l := range lines {
		at[l.name] = l.holding
	}
	return at
}
