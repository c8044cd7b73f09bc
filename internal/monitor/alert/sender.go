package alert

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	// tick is how often the loops of this package look for work. A look costs a few map accesses.
	tick = time.Second
	// commitTimeout limits the wait for a change of the catalog.
	commitTimeout = 10 * time.Second
	maxRetryDelay = 30 * time.Second
	// After a refusal, frequent retries could get the sender banned or its account locked.
	minRefusalDelay, maxRefusalDelay = time.Minute, 15 * time.Minute
)

// A sender delivers the messages in a store's outbox. Each channel has its own goroutine while it
// has messages, so a channel that hangs delays no other.
type sender struct {
	o      Options
	store  Store
	active func() bool // reports whether this daemon is the one that delivers

	settings document.Entry[settings]
	outbox   document.Entry[outbox]
	lanes    map[string]*lane
}

// A lane is the delivery state of one channel. While busy is set, only its goroutine uses the rest.
type lane struct {
	busy     atomic.Bool
	settings uint64 // the version of the settings that the last attempt used
	retry    time.Time
	dropped  int        // the number of dropped messages that is in the event log
	seen     []delivery // the messages that were waiting in the last round

	delay, refusalDelay backoff.Delay
}

// run delivers messages until ctx is done.
func (s *sender) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	s.lanes = map[string]*lane{}
	for range uptime.NowAndAligned(ctx, tick) {
		if !s.active() || s.refresh() != nil { // Health reports a document that cannot be decoded.
			continue
		}
		for name, l := range s.lanes {
			if s.settings.Value.find(name) < 0 && !l.busy.Load() {
				delete(s.lanes, name)
			}
		}
		for _, ch := range s.settings.Value.Channels {
			if l := s.dueLane(ch.Name); l != nil {
				running.Go(func() {
					defer l.busy.Store(false)
					s.drain(ctx, ch.Name, l)
				})
			}
		}
	}
}

func (s *sender) refresh() (err error) {
	c := s.store.Catalog()
	if s.settings, err = settingsTable.Refresh(s.settings, c.Document(settingsTable.Kind, single)); err != nil {
		return err
	}
	s.outbox, err = outboxTable.Refresh(s.outbox, c.Document(outboxTable.Kind, single))
	return err
}

// dueLane returns the channel's lane, marked as busy, if it is time for an attempt.
func (s *sender) dueLane(name string) *lane {
	l, q := s.lanes[name], s.outbox.Value.Queues[name]
	if idle := len(q.Waiting) == 0 || q.paused(time.Now()); idle || l != nil && l.busy.Load() {
		return nil
	}
	if l == nil || l.settings != s.settings.Version { // An operator who has fixed the channel does not wait.
		l = &lane{settings: s.settings.Version, delay: backoff.Delay{Min: time.Second / 2, Max: maxRetryDelay},
			refusalDelay: backoff.Delay{Min: minRefusalDelay, Max: maxRefusalDelay}}
		s.lanes[name] = l
	}
	// A new message does not wait for the retry of older ones.
	hasNew := slices.ContainsFunc(q.Waiting, func(d delivery) bool { return indexOf(l.seen, d.ID) < 0 })
	if !hasNew && time.Now().Before(l.retry) {
		return nil
	}
	l.busy.Store(true)
	return l
}

// drain runs one round of a channel, and plans the next.
func (s *sender) drain(ctx context.Context, name string, l *lane) {
	var r round
	defer l.plan(&r)
	for ctx.Err() == nil && s.active() {
		a, err := s.next(ctx, name, &r)
		if a == nil {
			if err != nil {
				s.o.Logger.Debug("cannot read the next alert", "channel", name, "err", err)
			}
			return
		}
		if a.message != nil {
			a.failure = s.o.Transport.send(ctx, &a.channel, a.message)
		}
		// Only the record is retried: a catalog that accepts no changes must not cause a flood of copies.
		for ctx.Err() == nil && s.active() && s.record(ctx, a) != nil {
			_ = uptime.Sleep(ctx, tick) // The loop's condition notices the end of ctx.
		}
		if ctx.Err() == nil {
			s.report(a, l)
		}
		if r.note(a); a.failure != nil && a.failure.scope == wholeChannel {
			return
		}
	}
}

// plan sets the time of the next round.
func (l *lane) plan(r *round) {
	l.seen, l.retry = r.waiting, time.Time{}
	switch {
	case r.failures == 0:
		l.delay.Reset()
		l.refusalDelay.Reset()
	case r.retrySoon: // A receiver that fails on many messages gets few more requests than for one.
		l.retry = time.Now().Add(l.delay.Next() * time.Duration(min(r.failures, 10)))
	default:
		l.retry = time.Now().Add(l.refusalDelay.Next())
	}
}

// report writes changes of the channel's state to the logs. These events cause no alerts.
func (s *sender) report(a *attempt, l *lane) {
	record := func(action, outcome, text, hint string) {
		s.o.Record(events.Event{Kind: events.KindAlert, Action: action, Object: channelObject(a.channel.Name), ID: a.id, Outcome: outcome, Text: text, Hint: hint})
	}
	if a.before.Dropped > l.dropped {
		record("drop", events.Failed, fmt.Sprintf("the queue is full, and its %d oldest messages were dropped", a.before.Dropped), "")
	}
	l.dropped = a.before.Dropped
	if a.setAside != "" {
		s.o.Logger.Warn("an alert was refused and will not be sent again", "channel", a.channel.Name, "message", a.id, "err", a.failure.cause)
		record("drop", events.Failed, fmt.Sprintf("the message %q was set aside: %s", a.setAside, a.failure.cause), a.failure.hint)
	} else if f := a.failure; f != nil && a.before.Error == "" {
		s.o.Logger.Warn("cannot deliver an alert", "channel", a.channel.Name, "message", a.id, "err", f.cause, "hint", f.hint)
		record("deliver", events.Failed, f.cause, f.hint)
	} else if a.recovered {
		record("deliver", events.OK, "the channel works again", "")
	}
}

// next returns the next attempt for a channel, or nil if there is none. It reads through Amend,
// which waits for an up-to-date catalog, so that a new leader does not repeat old messages.
func (s *sender) next(ctx context.Context, name string, r *round) (a *attempt, _ error) {
	err := amend(ctx, s.store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		set, err := loadSettings(c)
		if err != nil {
			return nil, err
		}
		o, err := outboxTable.Value(c, single)
		i, q := set.find(name), o.Queues[name]
		if err != nil || i < 0 || len(q.Waiting) == 0 {
			return nil, err
		}
		a = r.next(c, set.Channels[i], q)
		return nil, nil
	})
	return a, err
}

// record stores the outcome of an attempt.
func (s *sender) record(ctx context.Context, a *attempt) error {
	return amend(ctx, s.store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return editOutbox(c, func(o *outbox) {
			a.applyTo(o, time.Now())
			if a.message != nil && a.failure == nil {
				o.noteOutcome(c, a.channel, "")
			}
		})
	})
}

func amend(ctx context.Context, store Store, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return store.Amend(ctx, decide)
}
