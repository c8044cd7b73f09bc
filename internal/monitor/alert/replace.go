package alert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// The site's delay protects recovery points only if someone hears of a request. So a channel that has
// delivered a message goes only after the delay, by any route.
//
// A replacement cannot wait, because it may fix a broken channel. It takes effect at once, and if it
// could tell anyone less, the old channel stays under another name as its predecessor. The daemon
// then requests the predecessor's removal. It goes early if its successor has proved to reach the same
// people, and it either fails itself or has the very same settings.

func (c channel) isPredecessor() bool { return c.Successor != "" }

// covers reports whether c sends all that old does, to the same people. Both must be open.
func (c channel) covers(old channel) bool {
	sameServer := c.Kind == old.Kind && c.URL == old.URL && c.SMTP == old.SMTP
	sameReceiver := c.Format == old.Format && c.Script == old.Script && containsAll(c.Recipients, old.Recipients)
	sameLevels := c.Level == old.Level || c.Level == admin.HealthWarning
	return sameServer && sameReceiver && sameLevels && c.sharedWithAll(old.Hosts)
}

// surelyCovers is like covers, but also rules out other credentials, which may be wrong.
func (c channel) surelyCovers(old channel) bool {
	covers := c.covers(old)
	c.Recipients = old.Recipients
	return covers && c.sameRoute(old)
}

// addPredecessor keeps a channel that is being replaced, and returns its new name.
func (s *settings) addPredecessor(old channel) string {
	base := old.Name[:min(len(old.Name), 40)] + "-old"
	name := base
	for n := 2; s.find(name) >= 0 || name == old.Name; n++ {
		name = fmt.Sprint(base, n)
	}
	old.Name, old.Successor = name, old.Name
	old.Reports, old.AutomaticHosts = false, false
	s.Channels = append(s.Channels, old)
	return name
}

// isNeedless reports whether ch is a predecessor that can go at once.
func (s *settings) isNeedless(ch channel, o outbox, keys Keys) bool {
	i := s.find(ch.Successor)
	if i < 0 {
		return false
	}
	old, oldErr := ch.open(keys)
	next, nextErr := s.Channels[i].open(keys)
	oldQueue, nextQueue := o.Queues[old.Name], o.Queues[next.Name]
	if oldErr != nil || nextErr != nil || !nextQueue.works() {
		return false
	}
	return next.surelyCovers(old) || next.covers(old) && !oldQueue.works()
}

// tidy returns the documents that seal the secrets which are still in clear, and remove the needless predecessors.
func tidy(c *catalog.Catalog, keys Keys) ([]catalog.Document, error) {
	s, err := loadSettings(c)
	if err != nil || !slices.ContainsFunc(s.Channels, func(ch channel) bool { return ch.isPredecessor() || ch.hasClearSecrets() }) {
		return nil, err
	}
	o, err := outboxTable.Value(c, single)
	if err != nil {
		return nil, err
	}
	var kept []channel
	for _, ch := range s.Channels {
		if s.isNeedless(ch, o, keys) {
			continue
		}
		if ch, err = ch.seal(c, keys); err != nil {
			return nil, err
		}
		kept = append(kept, ch)
	}
	s.Channels = kept
	return s.save(c)
}

// Reinstate turns a channel that was kept after its replacement into an ordinary one. It does nothing to other channels.
func Reinstate(ctx context.Context, store Store, name string) error {
	return store.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := loadSettings(c)
		i := s.find(name)
		if err != nil || i < 0 {
			return nil, err
		}
		s.Channels[i].Successor = ""
		return s.save(c)
	})
}

// A Standing says what depends on a channel.
type Standing struct {
	Channel   *adminv1.AlertChannel
	Revision  int  // rises whenever the channel is set up again
	Delivered bool // It has reached its destination at some time, so someone may rely on it.
	Busy      bool // It works, and has messages to deliver.
}

// Standings returns the standing of each of a site's channels, by name.
func Standings(c *catalog.Catalog) (map[string]Standing, error) {
	s, err := loadSettings(c)
	o, outboxErr := outboxTable.Value(c, single)
	all := map[string]Standing{}
	for _, ch := range s.Channels {
		q := o.Queues[ch.Name]
		busy := ch.carriesAlerts() && len(q.Waiting) > 0 && !q.failing()
		all[ch.Name] = Standing{Channel: ch.describe(), Revision: ch.Revision, Delivered: q.hasDelivered(), Busy: busy}
	}
	return all, errors.Join(err, outboxErr)
}

// Unannounced reports whether the alert about a request still waits for the hold time.
func Unannounced(c *catalog.Catalog, request string) bool {
	return slices.ContainsFunc(c.Documents(incidentTable.Kind), func(d catalog.Document) bool {
		in, _ := incidentTable.Decode(d) // Health reports a document that cannot be decoded.
		return in != nil && in.Once && slices.Contains(strings.Fields(d.Name), request)
	})
}
