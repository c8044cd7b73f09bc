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
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/link"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

const (
	format      = 1
	sealLabel   = "alert channels"
	accessLabel = "shares and vcenter"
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

	Channels     Sealed                            `json:"channels"`
	OpenChannels []*adminv1.PutAlertChannelRequest `json:"-"` // with secrets, except in a Site
	AlertHold    *time.Duration                    `json:"alert_hold"`
	AlertRepeat  *time.Duration                    `json:"alert_repeat"`

	Links         []link.Limit                 `json:"links"`
	Mapping       map[string]string            `json:"mapping"` // of all VMs
	GroupMappings map[string]map[string]string `json:"group_mappings"`
	Archive       *Archive                     `json:"archive"`

	Safeguards Safeguards  `json:"safeguards"`
	Forwarding *Forwarding `json:"forwarding"`

	Access              // with secrets, except in a Site; the archive has only SealedAccess
	SealedAccess Sealed `json:"access"`
}

// Safeguards are the delay of deletions and the approvers.
type Safeguards struct {
	Delay     *time.Duration `json:"delay"`
	Approvers []string       `json:"approvers,omitempty"` // ROLE/NAME, sorted
}

// Forwarding says where events are sent.
type Forwarding struct {
	To string `json:"to"` // events.Off, or "" in a file that names no destination
	CA string `json:"ca,omitempty"`
}

// Access has the settings that give others access to disks, or the site access to VMs. They are
// sealed as a whole, so that no one who can write to the archive can send a password elsewhere.
type Access struct {
	Shares  []*adminv1.ShareDiskRequest `json:"shares"`
	VCenter *VCenter                    `json:"vcenter"`
}

// VCenter is the connection to vCenter. Without an address, the site has none.
type VCenter struct {
	vcenter.Connection

	// These come only from a site file.
	allowMissingPrivileges bool
	unreadable             error // why the password cannot be read, which matters only to root on a node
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

// Sealed are settings with secrets, encrypted for the recovery key. The archive's key is not enough
// for them, because an operator can choose that key and the bucket.
type Sealed struct {
	Count    int    `json:"count"`
	Recovery string `json:"recovery"` // the key's fingerprint
	Key      []byte `json:"key"`
	Sealed   []byte `json:"sealed"`
}

// A Reader reads the settings on a node. It is safe for concurrent use.
type Reader struct {
	Catalog  func() *catalog.Catalog
	Keys     alert.Keys
	Policies *store.Store
	Recovery func() (secret.Recipient, error)
	Mappings func(*catalog.Catalog) (map[string]map[string]string, error) // by group, and that of all VMs under ""
	Archive  func() (*adminv1.SetArchiveRequest, error)                   // nil if there is none
	Shares   func(withSecrets bool) ([]*adminv1.ShareDiskRequest, error)
	VCenter  func(withPassword bool) (vcenter.Connection, error)

	channels, access sealer
}

// Public returns the settings without the channels, and without secrets.
func (r *Reader) Public() (*Settings, error) {
	c := r.Catalog()
	policies, labels, badPolicies := r.Policies.Export()
	hold, repeat, badAlerts := alert.Timing(c)
	safeguards, badSafeguards := requests.GetSettings(c)
	links, badLinks := link.Limits(c)
	mappings, badMappings := r.Mappings(c)
	a, badArchive := r.Archive()
	forwarding, badForwarding := events.GetForwarding(c)
	access, badAccess := r.readAccess(false)
	if err := cmp.Or(badPolicies, badAlerts, badSafeguards, badLinks, badMappings, badArchive, badForwarding, badAccess); err != nil {
		return nil, err
	}
	locks := c.LockSettings()
	s := &Settings{Format: format, Site: c.Cluster(), Policies: policies, Labels: labels, Retention: map[string]string{}, Locks: map[string]time.Duration{},
		LockMax: &locks.Max, LockGrace: &locks.Grace, LockInterval: &locks.Interval, AlertHold: &hold, AlertRepeat: &repeat,
		Safeguards: Safeguards{&safeguards.Delay, safeguards.Approvers}, Forwarding: &Forwarding{forwarding.To, forwarding.CA}, Access: access,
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

func (r *Reader) readAccess(withSecrets bool) (Access, error) {
	shares, badShares := r.Shares(withSecrets)
	connection, badVCenter := r.VCenter(withSecrets)
	return Access{shares, &VCenter{Connection: connection}}, cmp.Or(badShares, badVCenter)
}

// Read returns the Settings for the archive, as JSON. The result changes only if the settings or the recovery key do.
func (r *Reader) Read() (json.RawMessage, error) {
	s, unreadable := r.Public()
	channels, badAlerts := alert.Export(r.Catalog(), r.Keys)
	access, badAccess := r.readAccess(true)
	err := cmp.Or(unreadable, badAlerts, badAccess)
	if err != nil {
		return nil, err
	}
	if s.Channels, err = r.channels.seal(channels, len(channels), sealLabel, r.Recovery); err != nil {
		return nil, err
	}
	count := len(access.Shares)
	if access.VCenter.Address != "" {
		count++
	}
	if s.SealedAccess, err = r.access.seal(access, count, accessLabel, r.Recovery); err != nil {
		return nil, err
	}
	s.Access = Access{}
	return json.Marshal(s)
}

// A sealer reuses its last result, because encrypting the same settings again would look like a change.
type sealer struct {
	mu     sync.Mutex
	plain  string
	sealed Sealed
}

// seal encrypts v, which has count settings.
func (s *sealer) seal(v any, count int, label string, recovery func() (secret.Recipient, error)) (Sealed, error) {
	plain, err := json.Marshal(v)
	if err != nil || count == 0 {
		return Sealed{}, err
	}
	recipient, err := recovery()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || s.plain == string(plain) && s.sealed.Recovery == recipient.Fingerprint() {
		return s.sealed, err
	}
	key := secret.NewKey()
	wrapped, err := recipient.Wrap(key)
	if err == nil {
		s.plain, s.sealed = string(plain), Sealed{count, recipient.Fingerprint(), wrapped, key.Seal(plain, label)}
	}
	return s.sealed, err
}
