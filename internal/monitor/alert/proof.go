package alert

import (
	"context"
	"errors"
	"reflect"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// sameRoute reports whether a delivery on one channel proves that the other works.
func (c channel) sameRoute(other channel) bool {
	c.Level, c.Reports, c.Hosts, c.Revision = other.Level, other.Reports, other.Hosts, other.Revision
	c.Name, c.Successor, c.AutomaticHosts = other.Name, other.Successor, other.AutomaticHosts
	return reflect.DeepEqual(c, other)
}

// noteOutcome records that a channel has delivered a message, or why its test has failed. It ignores a
// channel that was changed or removed while the message was under way.
func (o *outbox) noteOutcome(c *catalog.Catalog, used channel, testError string) {
	s, _ := loadSettings(c) // Health reports a document that cannot be decoded.
	q, ok := o.Queues[used.Name]
	if i := s.find(used.Name); ok && i >= 0 && used.sameRoute(s.Channels[i]) {
		q.Proven, q.TestError = q.Proven || testError == "", testError
		o.Queues[used.Name] = q
	}
}

// works reports whether the channel has delivered a message to its present destination, and has not failed since.
func (q *queue) works() bool { return q.Proven && q.TestError == "" && !q.down() }

// hasDelivered reports whether someone may rely on the channel.
func (q *queue) hasDelivered() bool { return q.Proven || q.Delivered }

// testFailure describes the failure of the last test, or returns "".
func (q *queue) testFailure() string {
	if q.TestError == "" {
		return ""
	}
	return "its last test failed: " + q.TestError
}

// Delivering returns how many of a site's channels carry alerts, and how many of those have
// delivered a message to their present destination and have not failed since.
func Delivering(c *catalog.Catalog) (channels, delivering int, _ error) {
	s, err := loadSettings(c)
	o, outboxErr := outboxTable.Value(c, single)
	for _, ch := range s.Channels {
		if !ch.carriesAlerts() || ch.isPredecessor() {
			continue
		}
		channels++
		if q := o.Queues[ch.Name]; q.works() {
			delivering++
		}
	}
	return channels, delivering, errors.Join(err, outboxErr)
}

// TestSite is View.Test for the channels of a site, and also records which of them work. The answer
// is valid even if it comes with an error, which then says why it was not recorded.
func TestSite(ctx context.Context, store Store, t *Transport, name string) (*adminv1.TestAlertsResponse, error) {
	s, err := loadSettings(store.Catalog())
	if err != nil {
		return nil, err
	}
	out, err := s.test(ctx, t, name)
	if err != nil {
		return nil, err
	}
	return out, amend(ctx, store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return editOutbox(c, func(o *outbox) {
			for _, r := range out.Results {
				o.noteOutcome(c, s.Channels[s.find(r.Channel)], r.Error)
			}
		})
	})
}
