package alert

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// A heartbeat tells an outside monitor that a problem would be announced. It therefore takes the
// path of an alert: the leader evaluates the site's health, reads the event log to its end, commits
// a message to the outbox, and delivers it. If any of these steps stops, so does the heartbeat.
const heartbeatInterval = time.Minute

func (c channel) isHeartbeat() bool   { return c.Kind == kindHeartbeat }
func (c channel) carriesAlerts() bool { return !c.isHeartbeat() }

// queueHeartbeats replaces any heartbeat that is still waiting by a new one, or by the reason why
// there is none.
func queueHeartbeats(ctx context.Context, store Store) error {
	return amend(ctx, store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := loadSettings(c)
		if err != nil {
			return nil, err
		}
		return editOutbox(c, func(o *outbox) {
			obstacle := o.obstacle(s.Channels)
			for _, ch := range s.Channels {
				if q := o.Queues[ch.Name]; ch.isHeartbeat() {
					q.Waiting, q.Dropped = nil, 0
					if obstacle != "" {
						q.Error, q.Failing = "no heartbeat is sent, because "+obstacle, true
					}
					o.Queues[ch.Name] = q
				}
			}
			if obstacle == "" {
				m := newMessage(typeHeartbeat, time.Now())
				m.Subject = "Heartbeat"
				o.add(s.Channels, m)
			}
		})
	})
}

// obstacle returns why some alerts would not reach anyone, or "" if all would.
func (o *outbox) obstacle(channels []channel) string {
	if !slices.ContainsFunc(channels, channel.carriesAlerts) {
		return "the site has no channel for alerts"
	}
	for _, ch := range channels {
		covered := slices.ContainsFunc(channels, func(other channel) bool {
			q := o.Queues[other.Name]
			getsTheSame := other.Level == ch.Level || other.Level == admin.HealthWarning
			return other.carriesAlerts() && !q.down() && getsTheSame
		})
		if ch.carriesAlerts() && !ch.isPredecessor() && !covered {
			return "the channel " + ch.Name + " fails and no other channel delivers its alerts"
		}
	}
	return ""
}

// ping uses GET, which is the only method that Uptime Kuma 1 accepts.
func (t *Transport) ping(ctx context.Context, ch *channel) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, ch.URL, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Cache-Control", "no-cache")
	_, err = t.call(ch, r)
	if f, ok := errors.AsType[*failure](err); ok && f.scope == thisMessage { // All heartbeats are alike.
		f.scope, f.hint = wholeChannel, "check the URL, and read the monitor's log"
	}
	return err
}

// A heartbeatSchedule decides when the leader queues the next heartbeat.
type heartbeatSchedule struct {
	version uint64 // of the settings
	wanted  bool
	next    time.Time
	rounds  uint64
}

// due reports whether it is time for a heartbeat, and health has been evaluated since the last call.
func (h *heartbeatSchedule) due(c *catalog.Catalog, healthRounds func() uint64) bool {
	if version := c.Document(settingsTable.Kind, single).Version; version != h.version {
		s, _ := loadSettings(c) // Unreadable settings have no channels.
		h.version, h.wanted, h.next = version, slices.ContainsFunc(s.Channels, channel.isHeartbeat), time.Time{}
	}
	if !h.wanted {
		return false
	}
	before := h.rounds
	h.rounds = healthRounds()
	return h.rounds != before && !time.Now().Before(h.next)
}
