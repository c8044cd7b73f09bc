package source

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
)

// lease is the right of a writer to write, which ends by itself, also for a host
// that stood still meanwhile (see blockdev.Group.SetExpiry): an operator who fails
// over at the secondary cannot stop a source that is cut off, but knows that
// this one has stopped. It is renewed by an answer of the secondary that a
// majority of its nodes stands behind (a probe, behind a barrier of the
// catalog); what an owner says that is cut off from the others is none.
type lease struct {
	*core
	authority        *authority
	contact          *contact
	handleNewerEpoch func(ship.Welcome) (changed bool)

	mu    sync.Mutex
	until time.Time // zero: never granted since the start; guarded by mu
}

const (
	leaseAsk   = 4           // it is asked for so many times in its length
	leaseLook  = 20          // and looked at so many times
	leaseDoubt = time.Second // and whether the clock leapt is looked at so often
	leaseEarly = 10          // a tenth of it is given up, for what a look and a write in flight take
)

// begin has a lease begin with what made this side the writer: an answer of
// the secondary that is as old as a question may last, at most.
func (l *lease) begin() {
	length := l.settings().Lease
	until := l.contact.heard().at.Add(length - length/leaseEarly - probeTimeout)
	l.grant(until)
	l.authority.expire(false)
	if length > 0 {
		l.disks.SetExpiry(until, l.authority.noContact())
	}
}

// resize follows a new length. A first lease counts from now; only the secondary makes
// one last longer. The caller holds step.
func (l *lease) resize(from, to time.Duration) {
	until := l.host.Now().Add(to - to/leaseEarly)
	l.mu.Lock()
	if from == 0 || until.Before(l.until) {
		l.until = until
	}
	l.mu.Unlock()
	if to > 0 {
		return
	}
	l.disks.SetExpiry(time.Time{}, nil)
	if l.authority.expire(false) && l.authority.Role().Mode == ModeWriter {
		l.disks.SetReadOnly(l.authority.mayWrite())
	}
}

func (l *lease) grant(until time.Time) {
	l.mu.Lock()
	l.until = until
	l.mu.Unlock()
}

// start keeps the lease, and stops the clients when it is over, until ctx is done.
func (l *lease) start(ctx context.Context, wg *sync.WaitGroup) {
	whileSet(ctx, wg, l.core, func(s *settings) time.Duration { return s.Lease }, l.keep)
}

func (l *lease) keep(ctx context.Context, length time.Duration) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for ctx.Err() == nil {
			_ = uptime.Sleep(ctx, length/leaseLook)
			l.apply(ctx)
		}
	})
	for ctx.Err() == nil {
		began, interval := l.host.Now(), length/leaseAsk
		if !l.ask(ctx, began, length) {
			interval = min(interval, retryAfter)
		}
		l.awaitAsking(ctx, began, interval)
	}
}

// awaitAsking waits until it is time to ask again: at once if the clock leapt, since
// no client writes until there is an answer.
func (l *lease) awaitAsking(ctx context.Context, began time.Time, interval time.Duration) {
	for ctx.Err() == nil {
		left := interval - l.host.Now().Sub(began)
		if left <= 0 {
			return
		}
		_ = uptime.Sleep(ctx, min(left, leaseDoubt))
		if l.disks.InDoubt() {
			return
		}
	}
}

// ask asks once. The lease counts from before the question.
func (l *lease) ask(ctx context.Context, began time.Time, length time.Duration) (renewed bool) {
	actx, cancel := context.WithTimeout(ctx, length/leaseAsk)
	defer cancel()
	w, err := l.contact.askOf(actx, nil, nil)
	switch {
	case err != nil:
	case w.Epoch == l.authority.Role().Epoch && !w.Fenced, w.Epoch > l.authority.Role().Epoch && l.authority.awaitsResync(w):
		l.grant(began.Add(length - length/leaseEarly))
		l.apply(ctx)
		return true
	case w.Epoch > l.authority.Role().Epoch:
		l.handleNewerEpoch(w)
	}
	return false
}

// apply stops or lets go the clients, as the lease says now.
func (l *lease) apply(ctx context.Context) {
	l.authority.step.Lock() // before the look: to wait for it may take longer than the lease has left
	defer l.authority.step.Unlock()
	length := l.settings().Lease
	if ctx.Err() != nil || length == 0 {
		return // another mode has begun, or the lease was taken away
	}
	unprotected := l.authority.held().State == stateUnprotected // then no host can take over
	l.mu.Lock()
	until := l.until
	l.mu.Unlock()
	over := !unprotected && !l.host.Now().Before(until)
	was := l.authority.expire(over)
	if unprotected {
		until = time.Time{}
	}
	l.disks.SetExpiry(until, l.authority.noContact())
	if over == was {
		return
	}
	l.disks.SetReadOnly(l.authority.mayWrite())
	if over {
		l.log.Warn("the lease has expired: the disks are read-only until the secondary site can be reached", "lease", length)
	} else {
		l.log.Info("the secondary site renewed the lease: the disks accept writes again")
	}
}
