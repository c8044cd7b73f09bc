package alert

import (
	"context"
	"errors"
	"reflect"
	"slices"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// sameRoute reports whether a delivery on one channel proves that the other works.
func (c channel) sameRoute(other channel) bool {
	c.Level, c.Reports, c.Hosts, c.Revision = other.Level, other.Reports, other.Hosts, other.Revision
	return reflect.DeepEqual(c, other)
}

// prove records a delivery on a channel, unless it was changed or removed while the message was under way.
func (o *outbox) prove(c *catalog.Catalog, used channel) {
	s, _ := loadSettings(c) // Health reports a document that cannot be decoded.
	if q, ok := o.Queues[used.Name]; ok && slices.ContainsFunc(s.Channels, used.sameRoute) {
		q.Proven = true
		o.Queues[used.Name] = q
	}
}

// Delivering returns how many of a site's channels carry alerts, and how many of those have
// delivered a message to their present destination and are not down.
func Delivering(c *catalog.Catalog) (channels, delivering int, _ error) {
	s, err := loadSettings(c)
	o, outboxErr := outboxTable.Value(c, single)
	for _, ch := range s.Channels {
		if !ch.carriesAlerts() {
			continue
		}
		channels++
		if q := o.Queues[ch.Name]; q.Proven && !q.down() {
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
				if r.Error == "" {
					o.prove(c, s.Channels[s.find(r.Channel)])
				}
			}
		})
	})
}
