package alert

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	defaultHold   = 30 * time.Second
	defaultRepeat = 4 * time.Hour
	maxHold       = time.Hour

	// MaxChannels is how many channels a site can have.
	MaxChannels = 8

	// single is the name of a document that is the only one of its kind.
	single = "site"
)

// The formats are described in docs/internals/formats/alerts.md.
var (
	settingsTable = document.Versioned[settings]("alert" + catalog.SecretSuffix)
	progressTable = document.Versioned[progress]("alert-progress")
	incidentTable = document.Versioned[incident]("alert-incident")
	outboxTable   = document.Versioned[outbox]("alert-outbox")
	messageTable  = document.Versioned[message]("alert-message")
)

// A Store holds the documents of alerts. *cluster.Node is one.
type Store interface {
	Catalog() *catalog.Catalog
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

type settings struct {
	Channels []channel     `json:"channels"`
	Hold     time.Duration `json:"hold"`
	Repeat   time.Duration `json:"repeat"`
}

func loadSettings(c *catalog.Catalog) (*settings, error) {
	s, err := settingsTable.Get(c, single)
	if s == nil {
		s = &settings{Hold: defaultHold, Repeat: defaultRepeat}
	}
	return s, err
}

// find returns the index of a channel, or -1.
func (s *settings) find(name string) int {
	return slices.IndexFunc(s.Channels, func(c channel) bool { return c.Name == name })
}

// save returns the documents that store s, with a queue for each of its channels and no other.
func (s *settings) save(c *catalog.Catalog) ([]catalog.Document, error) {
	docs, err := settingsTable.Put(c, single, s)
	if err != nil || len(docs) == 0 {
		return nil, err
	}
	old, _ := loadSettings(c) // Put has decoded them.
	queues, err := editOutbox(c, func(o *outbox) {
		before := o.Queues
		o.Queues = map[string]queue{}
		for _, ch := range s.Channels {
			q, known := before[ch.Name]
			if !known && ch.isPredecessor() {
				q = before[ch.Successor]
			}
			if i := old.find(ch.Name); i >= 0 && old.Channels[i].Revision != ch.Revision {
				handedOver := slices.ContainsFunc(s.Channels, func(p channel) bool { return p.Successor == ch.Name && old.find(p.Name) < 0 })
				q.Delivered = q.hasDelivered() && !handedOver
				q.NotBefore, q.Proven = time.Time{}, q.Proven && ch.sameRoute(old.Channels[i])
				if len(q.Waiting) == 0 { // No attempt is due that would clear the error.
					q.Error, q.Failures, q.Failing = "", 0, false
				}
			}
			o.Queues[ch.Name] = q
		}
	})
	if len(s.Channels) == 0 { // Incidents are not tracked without a channel, so they would become stale.
		for _, d := range slices.Concat(c.Documents(incidentTable.Kind), c.Documents(progressTable.Kind)) {
			d.Body = nil
			docs = append(docs, d)
		}
	}
	return append(docs, queues...), err
}

// PutOptions are the options of PutChannel.
type PutOptions struct {
	Keys Keys
	// KeepReplaced keeps a channel that has delivered under another name, if its replacement could
	// tell anyone less. The response has that name.
	KeepReplaced bool
}

// PutChannel adds a channel, or replaces the one with its name. Waiting messages stay queued.
func PutChannel(ctx context.Context, store Store, r *adminv1.PutAlertChannelRequest, o PutOptions) (out *adminv1.PutAlertChannelResponse, _ error) {
	r, err := withKept(store.Catalog(), o.Keys, r)
	if err != nil {
		return nil, err
	}
	requested, err := newChannel(r)
	if err != nil {
		return nil, err
	}
	var changed bool // The revision rises in any case, which ends the wait for the next attempt.
	err = store.Amend(effect.Ignore(ctx), func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := loadSettings(c)
		if err != nil {
			return nil, err
		}
		out = &adminv1.PutAlertChannelResponse{}
		if changed, err = s.put(c, requested, o, out); err != nil {
			return nil, err
		}
		if err := cmp.Or(effect.Permit(ctx, changed), s.checkCount()); err != nil {
			return nil, err
		}
		if requested.Kind == kindWebhook && r.GetFormat() == "" && mayBeTeams(requested.URL) {
			out.Warnings = append(out.Warnings, "if this URL posts to Microsoft Teams, repeat the command with --format teams: Teams accepts other formats, but shows nothing")
		}
		if requested.isHeartbeat() && !slices.ContainsFunc(s.Channels, channel.carriesAlerts) {
			out.Warnings = append(out.Warnings, "no heartbeat is sent until the site has a channel for alerts; add one with --email, --webhook or --command")
		}
		return s.save(c)
	})
	if err != nil {
		return nil, err
	}
	effect.Note(ctx, changed)
	return out, nil
}

// put adds ch to s, and describes the result in out.
func (s *settings) put(c *catalog.Catalog, ch channel, o PutOptions, out *adminv1.PutAlertChannelResponse) (changed bool, err error) {
	s.chooseHosts(&ch)
	var stored, old channel
	if i := s.find(ch.Name); i >= 0 {
		stored, out.Replaced = s.Channels[i], true
		if old, err = stored.open(o.Keys); err != nil {
			return false, err
		}
		if ch.Key == nil && ch.Format == old.Format { // The key of another format was never shown.
			ch.Key = old.Key
		}
		s.Channels, ch.Revision = slices.Delete(s.Channels, i, i+1), old.Revision
	}
	changed = !ch.equal(old)
	if ch.Kind == kindWebhook && ch.Key == nil {
		out.Key = ch.generateKey()
	}
	if out.Replaced {
		box, err := outboxTable.Value(c, single)
		if err != nil {
			return false, err
		}
		if q := box.Queues[ch.Name]; o.KeepReplaced && q.hasDelivered() && !ch.surelyCovers(old) {
			out.KeptAs = s.addPredecessor(stored)
		}
		ch.Revision++
	}
	next, err := ch.seal(c, o.Keys)
	if stored.Sealed != nil && ch.sameRoute(old) { // Sealed again, the same route would look like another one.
		next.Sealed = stored.Sealed
	}
	out.Channel, s.Channels = next.describe(), append(s.Channels, next)
	slices.SortFunc(s.Channels, func(a, b channel) int { return strings.Compare(a.Name, b.Name) })
	s.assignHosts()
	return changed, err
}

// checkCount refuses too many channels. Predecessors have a limit of their own, so that a site with
// all its channels can still fix one.
func (s *settings) checkCount() error {
	lasting := len(slices.DeleteFunc(slices.Clone(s.Channels), channel.isPredecessor))
	if lasting > MaxChannels {
		return invalid("remove one with redoubt alert remove", "a site can have at most %d alert channels", MaxChannels)
	}
	if len(s.Channels)-lasting > MaxChannels {
		return invalid("wait until one is removed; see redoubt request list", "%d replaced channels already wait for their removal", MaxChannels)
	}
	return nil
}

// equal compares two channels as they are stored.
func (ch channel) equal(other channel) bool {
	a, _ := json.Marshal(ch) // A channel has nothing that could fail.
	b, _ := json.Marshal(other)
	return bytes.Equal(a, b)
}

// DeleteChannel removes a channel, and returns the number of messages that were waiting for it.
func DeleteChannel(ctx context.Context, store Store, name string) (discarded int, err error) {
	err = store.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := loadSettings(c)
		if err != nil {
			return nil, err
		}
		i := s.find(name)
		if i < 0 {
			return nil, noChannel(name)
		}
		o, err := outboxTable.Value(c, single)
		if err != nil {
			return nil, err
		}
		discarded, s.Channels = len(o.Queues[name].Waiting), slices.Delete(s.Channels, i, i+1)
		s.assignHosts()
		return s.save(c)
	})
	return discarded, err
}

func noChannel(name string) error {
	return &redoubt.Error{Op: "find alert channel", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt alert list to see the channels"}
}

// SetTiming changes the hold time and the time between reminders.
func SetTiming(ctx context.Context, store Store, r *adminv1.SetAlertTimingRequest) (out *adminv1.SetAlertTimingResponse, _ error) {
	hold, repeat := r.GetHold().AsDuration(), r.GetRepeat().AsDuration()
	if err := CheckTiming(hold, repeat); err != nil {
		return nil, err
	}
	err := store.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		s, err := loadSettings(c)
		if err != nil {
			return nil, err
		}
		old := *s
		if r.GetHold() != nil {
			s.Hold = hold
		}
		if r.GetRepeat() != nil {
			s.Repeat = repeat
		}
		out = &adminv1.SetAlertTimingResponse{Hold: durationpb.New(s.Hold), Repeat: durationpb.New(s.Repeat)}
		if s.Hold == old.Hold && s.Repeat == old.Repeat {
			return nil, nil
		}
		return s.save(c)
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// CheckTiming refuses a hold time or a time between reminders that is out of range.
func CheckTiming(hold, repeat time.Duration) error {
	if hold < 0 || hold > maxHold {
		return invalid(fmt.Sprintf("the default is %s", defaultHold), "the hold time must be between 0s and 1h")
	}
	if repeat != 0 && (repeat < time.Second || repeat > 365*24*time.Hour) {
		return invalid("0 turns reminders off", "the time between reminders must be between a second and a year")
	}
	return nil
}
