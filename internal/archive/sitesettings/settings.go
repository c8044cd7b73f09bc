// Package sitesettings copies a site's policies, plans, locks and alert settings for the archive, and
// restores them through the ordinary admin calls. See docs/internals/formats/site-settings.md.
package sitesettings

import (
	"cmp"
	"encoding/json"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

const (
	format    = 1
	sealLabel = "alert channels"
)

// Settings are the archived settings of one site.
type Settings struct {
	Format int    `json:"site_settings"`
	Site   string `json:"site"`

	Policies [][]byte                 `json:"policies"`
	Labels   map[string]policy.Labels `json:"labels"`
	Plans    [][]byte                 `json:"plans"`

	Retention    map[string]string        `json:"retention"` // by group, if an operator chose it
	Locks        map[string]time.Duration `json:"locks"`     // by group
	LockMax      time.Duration            `json:"lock_max"`
	LockGrace    time.Duration            `json:"lock_grace"`
	LockInterval time.Duration            `json:"lock_interval"`

	Channels    Channels      `json:"channels"`
	AlertHold   time.Duration `json:"alert_hold"`
	AlertRepeat time.Duration `json:"alert_repeat"`

	Safeguards requests.Settings `json:"safeguards"`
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

	mu     sync.Mutex
	plain  string
	sealed Channels
}

// Read returns the Settings as JSON. The result changes only if the settings or the recovery key do.
func (r *Reader) Read() (json.RawMessage, error) {
	c := r.Catalog()
	policies, labels, badPolicies := r.Policies.Export()
	channels, hold, repeat, badAlerts := alert.Export(c)
	safeguards, badSafeguards := requests.GetSettings(c)
	plain, err := json.Marshal(channels)
	if err := cmp.Or(badPolicies, badAlerts, badSafeguards, err); err != nil {
		return nil, err
	}
	locks := c.LockSettings()
	s := Settings{Format: format, Site: c.Cluster(), Policies: policies, Labels: labels, Retention: map[string]string{}, Locks: map[string]time.Duration{},
		LockMax: locks.Max, LockGrace: locks.Grace, LockInterval: locks.Interval, AlertHold: hold, AlertRepeat: repeat, Safeguards: safeguards}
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
