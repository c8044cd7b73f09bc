package alert

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Limits for each channel.
const (
	maxWaiting      = 100
	maxWaitingBytes = 8 << 20
	maxRecent       = 20

	// failingAfter is the number of failed attempts after which a channel counts as failing.
	failingAfter = 3
)

// The outbox has the queues of all channels. It is one document, so that the change that removes
// the last reference to a message always knows that it does, and deletes the message.
type outbox struct {
	Queues map[string]queue `json:"queues"`

	added map[string][]byte // bodies of the messages that this edit has queued
}

type queue struct {
	Waiting []delivery `json:"waiting,omitempty"` // the oldest first
	Recent  []delivery `json:"recent,omitempty"`  // finished, the oldest first

	// Proven is set once the channel has delivered a message, and until its destination changes.
	Proven bool `json:"proven,omitempty"`
	// Delivered remembers Proven across changes of the channel, unless a predecessor has taken its place.
	Delivered bool `json:"delivered,omitempty"`
	// TestError is why the last test failed, until a test or a delivery succeeds.
	TestError string `json:"test_error,omitempty"`

	Failures int    `json:"failures,omitempty"` // attempts that failed since the last delivery
	Error    string `json:"error,omitempty"`    // of the last attempt, also if it reached only some recipients
	// Failing is set once the error is known to last, and until it is gone.
	Failing bool `json:"failing,omitempty"`
	// NotBefore is the end of the pause that the receiver has asked for.
	NotBefore time.Time `json:"not_before,omitzero"`

	// Dropped counts the messages that did not fit. The channel is told before the next message.
	Dropped     int    `json:"dropped,omitempty"`
	LastDropped string `json:"last_dropped,omitempty"`
}

type delivery struct {
	ID       string    `json:"id"`
	Type     string    `json:"type,omitempty"`
	Subject  string    `json:"subject"`
	Size     int       `json:"size,omitempty"`
	Queued   time.Time `json:"queued"`
	Attempts int       `json:"attempts,omitempty"`
	Finished time.Time `json:"finished,omitzero"`
	Dropped  bool      `json:"dropped,omitempty"`
	Error    string    `json:"error,omitempty"` // While it waits, this is set only if others may overtake it.
	// Done is set once a mail has reached a recipient. It lists those that need no further attempt.
	Done []string `json:"done,omitempty"`
}

// editOutbox returns the documents that apply a change of the outbox, with the messages that it
// adds and the deletions of those that are no longer queued.
func editOutbox(c *catalog.Catalog, change func(*outbox)) ([]catalog.Document, error) {
	o, err := outboxTable.Value(c, single)
	if err != nil {
		return nil, err
	}
	before := o.queued()
	o.added = map[string][]byte{}
	if o.Queues == nil {
		o.Queues = map[string]queue{}
	}
	change(&o)
	docs, err := outboxTable.Put(c, single, &o)
	after := o.queued()
	for id := range before {
		if d := c.Document(messageTable.Kind, id); !after[id] {
			d.Body = nil
			docs = append(docs, d)
		}
	}
	for id := range after {
		if d := c.Document(messageTable.Kind, id); !before[id] {
			d.Body = o.added[id]
			docs = append(docs, d)
		}
	}
	return docs, err
}

func (o *outbox) queued() map[string]bool {
	ids := map[string]bool{}
	for _, q := range o.Queues {
		for _, d := range q.Waiting {
			ids[d.ID] = true
		}
	}
	return ids
}

// add queues m for the channels that receive it.
func (o *outbox) add(channels []channel, m *message) {
	body, _ := messageTable.Encode(m) // It has only strings and times.
	o.added[m.ID] = body
	for _, ch := range channels {
		q := o.Queues[ch.Name]
		rendered := m.render(&ch)
		unwanted := m.Type == typeReport && !ch.Reports || m.Type == typeReminder && q.hasBacklog()
		if rendered == nil || unwanted || q.has(m.ID) {
			continue
		}
		q.Waiting = append(q.Waiting, delivery{ID: m.ID, Type: m.Type, Subject: rendered.Subject, Size: len(body), Queued: m.Time})
		for q.overflows() {
			if d := &q.Waiting[0]; len(d.Done) == 0 {
				q.Dropped, q.LastDropped, d.Dropped = q.Dropped+1, d.ID, true
			}
			q.finish(0, m.Time, q.Error)
		}
		o.Queues[ch.Name] = q
	}
}

func (q *queue) has(id string) bool {
	return slices.ContainsFunc(slices.Concat(q.Waiting, q.Recent), func(d delivery) bool { return d.ID == id })
}

// hasBacklog reports whether a reminder would only wait behind other alerts.
func (q *queue) hasBacklog() bool {
	return slices.ContainsFunc(q.Waiting, func(d delivery) bool {
		if d.Type == typeReminder {
			return len(d.Done) == 0
		}
		return d.Type != typeReport && d.Error == ""
	})
}

func (q *queue) overflows() bool {
	size := 0
	for _, d := range q.Waiting {
		size += d.Size
	}
	return len(q.Waiting) > maxWaiting || size > maxWaitingBytes
}

// finish moves a waiting message to the recent ones.
func (q *queue) finish(i int, now time.Time, why string) {
	d := q.Waiting[i]
	if d.Type == typeHeartbeat {
		q.Recent = nil
	}
	d.Finished, d.Error, d.Done = now.UTC(), why, nil
	q.Waiting, q.Recent = slices.Delete(q.Waiting, i, i+1), append(q.Recent, d)
	q.Recent = q.Recent[max(0, len(q.Recent)-maxRecent):]
}

// failing reports whether messages do not reach all of the channel's recipients.
func (q *queue) failing() bool {
	mayBeTransient := !q.Failing && q.Failures > 0 && q.Failures < failingAfter
	return q.Error != "" && !mayBeTransient
}

// down reports whether messages reach none of the channel's recipients.
func (q *queue) down() bool { return q.failing() && q.Failures > 0 }

// paused reports whether the receiver's pause lasts. One that is too long comes from a wrong clock.
func (q *queue) paused(now time.Time) bool {
	left := q.NotBefore.Sub(now)
	return left > 0 && left <= maxRetryAfter
}

// A Report is a ready-made message for the channels that receive reports.
type Report struct {
	ID      string // identifies it within the site, such as "weekly-2026-52"
	Subject string
	Text    string
	HTML    string // optional; only e-mail uses it
}

// QueueReport returns the documents that queue r, or none if no channel receives reports. Commit
// them in the same Amend as the record that r was sent. HTML that is too large is left out.
func QueueReport(c *catalog.Catalog, r Report, now time.Time) ([]catalog.Document, error) {
	s, err := loadSettings(c)
	if err != nil || len(s.Channels) == 0 {
		return nil, err
	}
	sum := sha256.Sum256([]byte(c.Cluster() + " " + r.ID))
	m := &message{ID: fmt.Sprintf("msg_%x", sum[:12]), Type: typeReport, Time: now.UTC(),
		Subject: subjectLine(r.Subject), Text: clip(r.Text, catalog.MaxDocument/8), HTML: r.HTML}
	if body, err := messageTable.Encode(m); err != nil || len(body) > catalog.MaxDocument {
		m.HTML = ""
	}
	return editOutbox(c, func(o *outbox) { o.add(s.Channels, m) })
}
