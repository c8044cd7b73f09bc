package alert

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

const (
	// messageLifetime is how long a message is retried although the receiver accepts newer ones.
	messageLifetime = time.Hour
	// recipientLifetime is how long a mail is retried for some recipients once others have it.
	recipientLifetime = 24 * time.Hour
)

// A round offers each waiting message of a channel once, the oldest first. What follows a failure
// depends on its scope:
//
//   - wholeChannel: the round ends, and all messages keep waiting.
//   - thisMessage: the round continues. A message that was refused permanently is set aside, and a
//     notice without its text is queued. The notice tells people what they have missed, and its
//     retries find out when a receiver that refuses everything works again.
//   - someRecipients: the round continues without the deferred recipients, so each recipient gets
//     the messages in order.
//
// Only the end of an incident never overtakes the messages about it, because the receiver would be
// left with an alert that no message ends.
type round struct {
	waiting   []delivery      // the queue when the round last read it
	tried     []string        // IDs of messages
	deferred  []string        // mail recipients
	untold    map[string]bool // IDs of the incidents in failed messages
	failures  int
	retrySoon bool
}

// An attempt is one try to deliver a message.
type attempt struct {
	channel  channel
	id       string
	message  *message // nil if the channel no longer receives it
	overflow bool     // The message is the notice about a full queue, which is not queued itself.
	before   queue
	failure  *failure

	// These are set by applyTo.
	setAside  string // the subject of the message, if it was given up
	recovered bool
}

func indexOf(list []delivery, id string) int {
	return slices.IndexFunc(list, func(d delivery) bool { return d.ID == id })
}

// next returns the round's next attempt, or nil if the round is over. q must not be empty.
func (r *round) next(c *catalog.Catalog, ch channel, q queue) *attempt {
	if r.waiting = q.Waiting; q.paused(time.Now()) {
		return nil
	}
	if q.Dropped > 0 && len(r.tried) == 0 && ch.carriesAlerts() {
		m := droppedNotice(ch.Name, q)
		return &attempt{channel: ch, id: m.ID, message: m, overflow: true, before: q}
	}
	for _, d := range q.Waiting {
		if slices.Contains(r.tried, d.ID) {
			continue
		}
		m, _ := messageTable.Get(c, d.ID)
		if m == nil { // A damaged message must not block the ones behind it.
			m = &message{ID: d.ID, Type: d.Type, Time: d.Queued, Subject: d.Subject, Text: "The text of this message cannot be read. For details, run: redoubt events"}
		}
		m.skip = slices.Concat(d.Done, r.deferred)
		a := &attempt{channel: ch, id: d.ID, message: m.render(&ch), before: q}
		noRecipient := len(r.deferred) > 0 && containsAll(m.skip, ch.Recipients)
		endsUntold := m.Type == typeResolved && slices.ContainsFunc(m.Items, func(it item) bool { return r.untold[it.ID] })
		if !noRecipient && !endsUntold {
			return a
		}
		r.tried = append(r.tried, d.ID)
	}
	return nil
}

// note adds a recorded attempt to the round.
func (r *round) note(a *attempt) {
	r.tried = append(r.tried, a.id)
	f := a.failure
	if f == nil {
		return
	}
	r.failures++
	r.retrySoon = r.retrySoon || !f.permanent && !f.slow
	r.deferred = append(r.deferred, f.deferred...)
	if f.scope == thisMessage && a.setAside == "" {
		if r.untold == nil {
			r.untold = map[string]bool{}
		}
		for _, it := range a.message.Items {
			r.untold[it.ID] = true
		}
	}
}

// applyTo stores the outcome of the attempt in the channel's queue.
func (a *attempt) applyTo(o *outbox, now time.Time) {
	q, exists := o.Queues[a.channel.Name]
	if !exists {
		return
	}
	f, i := a.failure, indexOf(q.Waiting, a.id)
	reached := f == nil || len(f.accepted) > 0
	partlyDelivered := i >= 0 && len(q.Waiting[i].Done) > 0
	othersHaveIt := partlyDelivered && f != nil && f.scope != wholeChannel
	q.Failing = q.failing()
	if reached {
		q.Failures = 0
	} else if !othersHaveIt {
		q.Failures++
	}
	switch {
	case a.overflow && reached:
		q.Dropped = max(q.Dropped-a.before.Dropped, 0)
	case i < 0:
	case a.message == nil:
		q.Waiting = slices.Delete(q.Waiting, i, i+1)
	default:
		a.settle(&q, i, now)
	}
	a.updateError(&q, now)
	o.Queues[a.channel.Name] = q
	hasNotice := slices.ContainsFunc(q.Waiting, func(d delivery) bool { return d.Type == typeDropped })
	if a.setAside != "" && a.message.Type != typeDropped && !hasNotice {
		o.add([]channel{a.channel}, refusedNotice(a, now))
	}
}

// settle finishes the waiting message i, or leaves it for the next round.
func (a *attempt) settle(q *queue, i int, now time.Time) {
	d, f := &q.Waiting[i], a.failure
	d.Attempts++
	switch {
	case f == nil || f.scope == someRecipients:
		a.settleRecipients(q, i, now)
	case f.scope == thisMessage:
		d.Error = f.cause
		overtaken := slices.ContainsFunc(q.Recent, func(later delivery) bool { return !later.Dropped && !later.Queued.Before(d.Queued) })
		refused := f.permanent && (d.Type != typeDropped || overtaken)
		if refused || overtaken && now.Sub(d.Queued) >= messageLifetime {
			a.setAside, d.Dropped = cmp.Or(d.Subject, d.ID), true
			if d.Type == typeDropped { // The receiver accepts alerts, and no later attempt is due to show that.
				q.Failures = 0
			}
			q.finish(i, now, f.cause)
		}
	case d.Type == typeReport: // A server may hang up because of its size, and still accept alerts.
		report := *d
		q.Waiting = append(slices.Delete(q.Waiting, i, i+1), report)
	}
}

// settleRecipients finishes a message that was not refused, unless a mail recipient still needs it.
func (a *attempt) settleRecipients(q *queue, i int, now time.Time) {
	d, f := &q.Waiting[i], cmp.Or(a.failure, &failure{})
	d.Error = cmp.Or(f.cause, q.Error)
	if a.failure != nil && len(f.accepted)+len(d.Done) == 0 {
		return
	}
	for _, to := range a.channel.Recipients {
		if !slices.Contains(a.message.skip, to) && !slices.Contains(f.deferred, to) {
			d.Done = append(d.Done, to)
		}
	}
	if containsAll(d.Done, a.channel.Recipients) {
		q.finish(i, now, f.cause)
	} else if now.Sub(d.Queued) >= recipientLifetime {
		q.finish(i, now, d.Error)
	}
}

// updateError sets the channel's error, which lasts while any waiting message has one.
func (a *attempt) updateError(q *queue, now time.Time) {
	if f := a.failure; f != nil {
		q.Error, q.Failing = f.cause, q.Failing || f.permanent || f.retryAfter > maxRetryDelay
		if f.retryAfter > 0 {
			q.NotBefore = now.Add(f.retryAfter).UTC()
		}
	} else if i := slices.IndexFunc(q.Waiting, func(d delivery) bool { return d.Error != "" }); i >= 0 {
		q.Error = q.Waiting[i].Error
	} else {
		a.recovered = q.Error != ""
		q.Error, q.Failing, q.NotBefore = "", false, time.Time{}
	}
}

// refusedNotice quotes neither the message nor the response, so that it is not refused for the same reason.
func refusedNotice(a *attempt, now time.Time) *message {
	return &message{ID: newID("msg_", 24), Type: typeDropped, Time: now.UTC(), Subject: SubjectPrefix + "A message was refused",
		Text: "The receiver of the channel " + a.channel.Name + " refused at least one message, which will not be sent again. " +
			"To see which, run: redoubt alert deliveries\nTo see what is still wrong, run: redoubt alert incidents"}
}

func droppedNotice(name string, q queue) *message {
	return &message{ID: q.LastDropped + "_dropped", Type: typeDropped, Time: q.Waiting[0].Queued,
		Subject: SubjectPrefix + fmt.Sprintf("%d messages were dropped", q.Dropped),
		Text: fmt.Sprintf("The channel %s failed for so long that its %d oldest messages were dropped. The newer ones follow. "+
			"To see what happened, run: redoubt events\nTo see what is still wrong, run: redoubt alert incidents", name, q.Dropped)}
}
