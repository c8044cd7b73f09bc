package sitesettings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/timeline"
)

const fileVersion = 1

// fileText is a site file as it is written. docs/guides/site-file.md explains the keys.
type fileText struct {
	Version  int               `yaml:"version"`
	Policies []config.Tree     `yaml:"policies"`
	Plans    []config.Tree     `yaml:"plans"`
	Alerts   alertsText        `yaml:"alerts"`
	Links    []linkText        `yaml:"links"`
	Mappings map[string]string `yaml:"mappings"`
	Hosts    []hostText        `yaml:"hosts"`
	Groups   []groupText       `yaml:"groups"`
	Locks    locksText         `yaml:"locks"`
	Archive  *archiveText      `yaml:"archive"`

	Events     *eventsText    `yaml:"events"`
	VCenter    *vcenterText   `yaml:"vcenter"`
	Shares     []shareText    `yaml:"shares"`
	Safeguards safeguardsText `yaml:"safeguards"`
}

type alertsText struct {
	Hold     *span         `yaml:"hold"`
	Repeat   *span         `yaml:"repeat"`
	Channels []channelText `yaml:"channels"`
}

// A field of type *config.Tree in a channel or the archive may refer to a file or a variable, except Hosts.
type channelText struct {
	Name      string       `yaml:"name"`
	Email     []string     `yaml:"email"`
	SMTP      string       `yaml:"smtp"`
	From      string       `yaml:"from"`
	TLS       string       `yaml:"tls"`
	Webhook   *config.Tree `yaml:"webhook"`
	Format    string       `yaml:"format"`
	Key       *config.Tree `yaml:"key"`
	Heartbeat *config.Tree `yaml:"heartbeat"`
	Command   string       `yaml:"command"`
	User      *config.Tree `yaml:"user"`
	Password  *config.Tree `yaml:"password"`
	CA        *config.Tree `yaml:"ca"`
	Level     string       `yaml:"level"`
	Reports   *bool        `yaml:"reports"`
	Hosts     *config.Tree `yaml:"hosts"`
}

type linkText struct {
	Name   string            `yaml:"name"`
	Limit  string            `yaml:"limit"`
	Labels map[string]string `yaml:"labels"`
}

type hostText struct {
	Name   string            `yaml:"name"`
	Labels map[string]string `yaml:"labels"`
}

type groupText struct {
	Name      string            `yaml:"name"`
	Retention *string           `yaml:"retention"`
	Lock      *span             `yaml:"lock"`
	Mappings  map[string]string `yaml:"mappings"`
}

type locksText struct {
	Max      *span `yaml:"max"`
	Grace    *span `yaml:"grace"`
	Interval *span `yaml:"interval"`
}

type archiveText struct {
	Bucket       string       `yaml:"bucket"`
	AccessKey    *config.Tree `yaml:"access_key"`
	SecretKey    *config.Tree `yaml:"secret_key"`
	SessionToken *config.Tree `yaml:"session_token"`
	Region       string       `yaml:"region"`
	CA           *config.Tree `yaml:"ca"`
	Addressing   string       `yaml:"addressing"`
	StorageClass string       `yaml:"storage_class"`
	MaxKeep      *span        `yaml:"max_keep"`
	VerifyEvery  *span        `yaml:"verify_every"`
	Rate         *config.Size `yaml:"rate"`
}

type eventsText struct {
	Forward string       `yaml:"forward"`
	CA      *config.Tree `yaml:"ca"`
}

type vcenterText struct {
	Address                string       `yaml:"address"`
	User                   string       `yaml:"user"`
	Password               *config.Tree `yaml:"password"`
	Fingerprint            string       `yaml:"fingerprint"`
	CA                     *config.Tree `yaml:"ca"`
	AllowMissingPrivileges bool         `yaml:"allow_missing_privileges"`
}

type shareText struct {
	Group        string       `yaml:"group"`
	Disk         string       `yaml:"disk"`
	Test         bool         `yaml:"test"`
	Initiators   []string     `yaml:"initiators"`
	Secret       *config.Tree `yaml:"secret"`
	NoChap       bool         `yaml:"no_chap"`
	WriteThrough bool         `yaml:"write_through"`
	Portals      []string     `yaml:"portals"`
}

type safeguardsText struct {
	Delay     *span    `yaml:"delay"`
	Approvers []string `yaml:"approvers"`
}

// A span is a duration that is written with days.
type span time.Duration

func (s span) String() string { return timeline.FormatSpan(time.Duration(s)) }

func (s *span) UnmarshalText(b []byte) error { return (*config.Duration)(s).UnmarshalText(b) }

const (
	fileHeader = "# The settings of a Redoubt site, for \"redoubt site apply\". Secrets are in the files that it names.\n"
	endMarker  = "..."
)

// Export returns the settings of a site as a site file. It has every section, and refers to each
// secret by a file in the folder "secrets".
func (s *Site) Export() ([]byte, error) {
	policies, badPolicy := trees(s.Policies)
	plans, badPlan := trees(s.Plans)
	f := fileText{Version: fileVersion, Policies: policies, Plans: plans, Alerts: s.timingText(), Locks: s.locksText(), Archive: new(s.Archive.text()),
		Links: []linkText{}, Mappings: map[string]string{}, Hosts: []hostText{}, Groups: []groupText{}}
	if a := s.Archive; a.URL != "" && !archive.IsFolder(a.URL) {
		f.Archive.AccessKey, f.Archive.SecretKey = secretFile("archive.access_key"), secretFile("archive.secret_key")
	}
	f.Alerts.Channels = []channelText{}
	for _, c := range s.OpenChannels {
		f.Alerts.Channels = append(f.Alerts.Channels, channelTextOf(c, secretFile))
	}
	for _, l := range s.Links {
		f.Links = append(f.Links, linkText{l.Name, l.Schedule, l.Labels})
	}
	maps.Copy(f.Mappings, s.Mapping)
	for _, host := range sortedKeys(s.Labels) {
		if len(s.Labels[host]) > 0 {
			f.Hosts = append(f.Hosts, hostText{host, s.Labels[host]})
		}
	}
	groups := slices.Concat(sortedKeys(s.Retention), sortedKeys(s.Locks), sortedKeys(s.GroupMappings))
	slices.Sort(groups)
	for _, name := range slices.Compact(groups) {
		g := groupText{Name: name, Mappings: s.GroupMappings[name]}
		if retention, ok := s.Retention[name]; ok {
			g.Retention = &retention
		}
		if period, ok := s.Locks[name]; ok {
			g.Lock = new(span(period))
		}
		f.Groups = append(f.Groups, g)
	}
	s.exportAccess(&f)
	return fmt.Appendf(nil, "%s%s%s\n", fileHeader, config.TreeOf(f).YAML(), endMarker), cmp.Or(badPolicy, badPlan)
}

// exportAccess adds the sections that say who reaches the site, and whom it reaches. It leaves out
// what the node has not reported.
func (s *Site) exportAccess(f *fileText) {
	f.Safeguards = safeguardsText{(*span)(s.Safeguards.Delay), append([]string{}, s.Safeguards.Approvers...)}
	if s.Forwarding != nil {
		f.Events = new(s.Forwarding.text())
	}
	if s.VCenter != nil {
		f.VCenter = new(s.VCenter.text())
		if s.VCenter.Address != "" {
			f.VCenter.Password = secretFile("vcenter.password")
		}
	}
	if s.Shares != nil {
		f.Shares = []shareText{}
	}
	for _, q := range s.Shares {
		t := shareTextOf(q)
		if !q.NoChap {
			t.Secret = secretFile(strings.NewReplacer(" of ", ".", " ", "-", "/", ".").Replace(shareSetting(q)))
		}
		f.Shares = append(f.Shares, t)
	}
}

// text is empty if events are not forwarded. f may be nil.
func (f *Forwarding) text() eventsText {
	if f == nil || f.To == events.Off {
		return eventsText{}
	}
	return eventsText{f.To, plainText(strings.TrimSpace(f.CA))}
}

// text leaves out the password.
func (v *VCenter) text() vcenterText {
	return vcenterText{Address: v.Address, User: v.User, Fingerprint: v.Fingerprint, CA: plainText(strings.TrimSpace(v.CA))}
}

// shareTextOf leaves out the secret.
func shareTextOf(q *adminv1.ShareDiskRequest) shareText {
	return shareText{Group: q.GetGroup(), Disk: q.GetDisk(), Test: q.GetTest(), Initiators: q.GetInitiators(), NoChap: q.GetNoChap(), WriteThrough: q.GetWriteThrough(), Portals: q.GetPortals()}
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// treeOf reads the text of a policy or plan.
func treeOf(text []byte) (t config.Tree, err error) {
	err = config.DecodeStored(text, &t, func() config.Faults { return nil })
	return t, err
}

func nameOf(t config.Tree) string {
	if i := slices.Index(t.Keys, "name"); i >= 0 {
		return t.Items[i].Text
	}
	return ""
}

func trees(texts [][]byte) ([]config.Tree, error) {
	all := []config.Tree{}
	for _, text := range texts {
		t, err := treeOf(text)
		if err != nil {
			return nil, fmt.Errorf("cannot read the stored text of %q: %w", nameOf(t), err)
		}
		all = append(all, t)
	}
	return all, nil
}

func (s *Settings) timingText() alertsText {
	return alertsText{Hold: (*span)(s.AlertHold), Repeat: (*span)(s.AlertRepeat)}
}

func (s *Settings) locksText() locksText {
	return locksText{(*span)(s.LockMax), (*span)(s.LockGrace), (*span)(s.LockInterval)}
}

// channelTextOf takes a result of alert.Redact. It writes each secret as hide does.
func channelTextOf(c *adminv1.PutAlertChannelRequest, hide func(name string) *config.Tree) channelText {
	secret := func(key, value string) *config.Tree {
		if value == "" {
			return nil
		}
		return hide(c.Name + "." + key)
	}
	t := channelText{Name: c.Name, SMTP: c.Smtp, From: c.Sender, TLS: c.Tls, Format: c.Format, Command: c.Script, CA: plainText(c.Ca),
		Webhook: secret("url", c.Url), Heartbeat: secret("url", c.HeartbeatUrl), Key: secret("key", c.Key), User: secret("user", c.User), Password: secret("password", c.Password)}
	if c.HeartbeatUrl == "" {
		t.Level, t.Reports, t.Hosts = strings.ToLower(c.Level), c.Reports, plainText(c.Hosts)
	}
	for _, address := range c.Recipients {
		if bare, ok := strings.CutPrefix(address, "<"); ok {
			address = strings.TrimSuffix(bare, ">")
		}
		t.Email, t.User = append(t.Email, address), plainText(c.User)
	}
	return t
}

func (a *Archive) text() archiveText {
	t := archiveText{Bucket: a.URL, Region: a.Region, CA: plainText(string(a.CA)), Addressing: a.Addressing, StorageClass: a.StorageClass,
		MaxKeep: (*span)(a.MaxKeep), VerifyEvery: (*span)(a.VerifyEvery)}
	if a.Rate != 0 {
		t.Rate = new(config.Size(a.Rate))
	}
	return t
}

func secretFile(name string) *config.Tree {
	return new(config.TreeOf(map[string]string{"file": "secrets/" + name}))
}

func plainText(text string) *config.Tree {
	if text == "" {
		return nil
	}
	return &config.Tree{Text: text}
}
