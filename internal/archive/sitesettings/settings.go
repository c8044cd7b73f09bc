// Package sitesettings has one model of a site's settings, which the archive stores and which a
// site file describes, and the steps that give them to a site through the ordinary admin calls. See
// docs/internals/formats/site-settings.md.
package sitesettings

import (
	"cmp"
	"encoding/json"
	"sync"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/link"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

const (
	format    = 1
	sealLabel = "alert channels"
)

// Settings are those of one site. A field that is nil says nothing, whereas an empty one says that
// there are none. The texts of policies and plans are valid on their own.
type Settings struct {
	Format int    `json:"site_settings"`
	Site   string `json:"site"`

	Policies [][]byte                 `json:"policies"`
	Labels   map[string]policy.Labels `json:"labels"`
	Plans    [][]byte                 `json:"plans"`

	Retention    map[string]string        `json:"retention"` // by group, if an operator chose it
	Locks        map[string]time.Duration `json:"locks"`     // by group
	LockMax      *time.Duration           `json:"lock_max"`
	LockGrace    *time.Duration           `json:"lock_grace"`
	LockInterval *time.Duration           `json:"lock_interval"`

	Channels     Channels                          `json:"channels"`
	OpenChannels []*adminv1.PutAlertChannelRequest `json:"-"` // with secrets, except in a Site
	AlertHold    *time.Duration                    `json:"alert_hold"`
	AlertRepeat  *time.Duration                    `json:"alert_repeat"`

	Links         []link.Limit                 `json:"links"`
	Mapping       map[string]string            `json:"mapping"` // of all VMs
	GroupMappings map[string]map[string]string `json:"group_mappings"`
	Archive       *Archive                     `json:"archive"`

	Safeguards requests.Settings `json:"safeguards"`
}

// Archive has the settings of the archive. Without a URL, the site has none.
type Archive struct {
	URL          string         `json:"url,omitempty"`
	Region       string         `json:"region,omitempty"`
	CA           []byte         `json:"ca,omitempty"`
	Addressing   string         `json:"addressing,omitempty"`
	StorageClass string         `json:"storage_class,omitempty"`
	MaxKeep      *time.Duration `json:"max_keep,omitempty"`
	VerifyEvery  *time.Duration `json:"verify_every,omitempty"`
	Rate         uint64         `json:"rate,omitempty"`

	Credentials archive.Credentials `json:"-"` // only from a site file
}

// Channels are the alert channels, encrypted for the recovery key. The archive's key is not enough
// for their secrets, because an operator can choose that key and the bucket.
type Channels struct {
	Count    int    `json:"count"`
	Recovery string `json:"recovery"` // the key's fingerprint
	Key      []byte `json:"key"`
	Sealed   []byte `json:"sealed"`
}

// A Reader reads the settings on a node. It is safe for concurrent use.
type Reader struct {
	Catalog  func() *catalog.Catalog
	Policies *store.Store
	Recovery func() (secret.Recipient, error)
	Mappings func(*catalog.Catalog) (map[string]map[string]string, error) // by group, and that of all VMs under ""
	Archive  func() (*adminv1.SetArchiveRequest, error)                   // nil if there is none

	mu     sync.Mutex
	plain  string
	sealed Channels
}

// Public returns the settings without the channels.
func (r *Reader) Public() (*Settings, error) {
	c := r.Catalog()
	policies, labels, badPolicies := r.Policies.Export()
	_, hold, repeat, badAlerts := alert.Export(c)
	safeguards, badSafeguards := requests.GetSettings(c)
	links, badLinks := link.Limits(c)
	mappings, badMappings := r.Mappings(c)
	a, badArchive := r.Archive()
	if err := cmp.Or(badPolicies, badAlerts, badSafeguards, badLinks, badMappings, badArchive); err != nil {
		return nil, err
	}
	locks := c.LockSettings()
	s := &Settings{Format: format, Site: c.Cluster(), Policies: policies, Labels: labels, Retention: map[string]string{}, Locks: map[string]time.Duration{},
		LockMax: &locks.Max, LockGrace: &locks.Grace, LockInterval: &locks.Interval, AlertHold: &hold, AlertRepeat: &repeat, Safeguards: safeguards,
		Links: append([]link.Limit{}, links...), Mapping: mappings[""], GroupMappings: mappings, Archive: &Archive{}}
	delete(mappings, "")
	if a != nil {
		s.Archive = &Archive{URL: a.Url, Region: a.Region, CA: a.Ca, Addressing: a.Addressing, StorageClass: a.StorageClass,
			MaxKeep: new(a.MaxKeep.AsDuration()), VerifyEvery: new(a.VerifyEvery.AsDuration()), Rate: a.Rate}
	}
	for _, p := range c.RecoveryPlans() {
		s.Plans = append(s.Plans, p.Text)
	}
	for _, g := range c.Groups() {
		if kept := c.Retention(g.ID); kept.Set {
			s.Retention[string(g.ID)] = kept.Policy.String()
		}
		if l, ok := c.Lock(g.ID); ok {
			s.Locks[string(g.ID)] = l.Period
		}
	}
	return s, nil
}

// Read returns the Settings for the archive, as JSON. The result changes only if the settings or the recovery key do.
func (r *Reader) Read() (json.RawMessage, error) {
	s, unreadable := r.Public()
	channels, _, _, badAlerts := alert.Export(r.Catalog())
	plain, err := json.Marshal(channels)
	if err := cmp.Or(unreadable, badAlerts, err); err != nil {
		return nil, err
	}
	if len(channels) > 0 {
		if s.Channels, err = r.seal(plain, len(channels)); err != nil {
			return nil, err
		}
	}
	return json.Marshal(s)
}

// seal reuses its last result, because encrypting the same channels again would look like a change.
func (r *Reader) seal(plain []byte, count int) (Channels, error) {
	recipient, err := r.Recovery()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil || r.plain == string(plain) && r.sealed.Recovery == recipient.Fingerprint() {
		return r.sealed, err
	}
	key := secret.NewKey()
	wrapped, err := recipient.Wrap(key)
	if err == nil {
		r.plain, r.sealed = string(plain), Channels{count, recipient.Fingerprint(), wrapped, key.Seal(plain, sealLabel)}
	}
	return r.sealed, err
}
