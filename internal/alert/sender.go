package alert

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/document"
	"github.com/redoubt-dr/redoubt/internal/events"
)

const (
	// tick is how often the loops of this package look for work. A look costs a few map accesses.
	tick = time.Second
	// commitTimeout limits the wait for a change of the catalog.
	commitTimeout = 10 * time.Second
	maxRetryDelay = 30 * time.Second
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
	dropped  int // the number of dropped messages that is in the event log
	delay    backoff.Delay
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
	l := s.lanes[name]
	if len(s.outbox.Value.Queues[name].Waiting) == 0 || l != nil && l.busy.Load() {
		return nil
	}
	if l == nil || l.settings != s.settings.Version { // An operator who has fixed the channel does not wait.
		l = &lane{settings: s.settings.Version, delay: backoff.Delay{Min: time.Second / 2, Max: maxRetryDelay}}
		s.lanes[name] = l
	}
	if time.Now().Before(l.retry) {
		return nil
	}
	l.busy.Store(true)
	return l
}

// drain delivers a channel's messages in order, until none is left or an attempt fails.
func (s *sender) drain(ctx context.Context, name string, l *lane) {
	for ctx.Err() == nil && s.active() {
		a, err := s.next(ctx, name)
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
		if a.failed() {
			l.retry = time.Now().Add(l.delay.Next())
			return
		}
		l.delay.Reset()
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
	if f := a.failure; f != nil && a.before.Error == "" {
		s.o.Logger.Warn("cannot deliver an alert", "channel", a.channel.Name, "message", a.id, "err", f.cause, "hint", f.hint)
		record("deliver", events.Failed, f.cause, f.hint)
	} else if f == nil && a.before.Error != "" {
		record("deliver", events.OK, "the channel works again", "")
	}
}

// An attempt is one try to deliver the first message of a queue.
type attempt struct {
	channel channel
	id      string
	message *message // nil if the channel no longer receives it
	before  queue    // If it has dropped messages, message is the notice about them, which is not queued.
	failure *failure
}

func (a *attempt) failed() bool { return a.failure != nil && !a.failure.partial }

// next returns the next attempt for a channel, or nil if there is none. It reads through Amend,
// which waits for an up-to-date catalog, so that a new leader does not repeat old messages.
func (s *sender) next(ctx context.Context, name string) (a *attempt, _ error) {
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
		next := attempt{channel: set.Channels[i], id: q.Waiting[0].ID, before: q}
		if q.Dropped > 0 {
			next.message = droppedNotice(name, q)
		} else if m, _ := messageTable.Get(c, next.id); m != nil {
			next.message = m.render(&next.channel)
		} else { // A damaged message must not block the ones behind it.
			d := q.Waiting[0]
			next.message = &message{ID: d.ID, Type: d.Type, Time: d.Queued, Subject: d.Subject, Text: "The text of this message cannot be read. For details, run: redoubt events"}
		}
		a = &next
		return nil, nil
	})
	return a, err
}

func droppedNotice(name string, q queue) *message {
	return &message{ID: q.LastDropped + "_dropped", Type: typeDropped, Time: q.Waiting[0].Queued,
		Subject: fmt.Sprintf("[Redoubt] %d messages were dropped", q.Dropped),
		Text: fmt.Sprintf("The channel %s failed for so long that its %d oldest messages were dropped. The newer ones follow. "+
			"To see what happened, run: redoubt events\nTo see what is still wrong, run: redoubt alert incidents", name, q.Dropped)}
}

// record stores the outcome of an attempt.
func (s *sender) record(ctx context.Context, a *attempt) error {
	return amend(ctx, s.store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return editOutbox(c, func(o *outbox) {
			if q := o.Queues[a.channel.Name]; len(q.Waiting) > 0 && q.Waiting[0].ID == a.id {
				a.applyTo(&q)
				o.Queues[a.channel.Name] = q
			}
		})
	})
}

func (a *attempt) applyTo(q *queue) {
	q.Error = ""
	if a.failure != nil {
		q.Error = a.failure.cause
	}
	switch {
	case a.failed():
		q.Waiting[0].Attempts++
		q.Failures++
		if d := q.Waiting[0]; d.Type == typeReport { // A server may refuse it for its size, and still accept alerts.
			q.Waiting = append(q.Waiting[1:], d)
		}
	case a.before.Dropped > 0:
		q.Failures, q.Dropped = 0, 0
	case a.message == nil:
		q.Failures, q.Waiting = 0, q.Waiting[1:]
	default:
		q.Waiting[0].Attempts++
		q.Failures = 0
		q.finish(time.Now(), q.Error)
	}
}

func amend(ctx context.Context, store Store, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return store.Amend(ctx, decide)
}
