package sitesettings

import (
	"fmt"
	"maps"
	"path"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive/archiver"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// Check finds the errors of a site file that need no site, and reports whether the file is complete.
// It reads no secret, so it is safe to run on a file from anyone. The error is of type config.Faults.
func Check(b []byte) (complete bool, _ error) {
	f, err := parseWith(b, &parser{offline: true})
	return err == nil && f.Complete, err
}

// standIn returns a value that is valid for a key, in place of the one that the key refers to.
func standIn(key string) string {
	switch path.Ext(key) {
	case ".webhook", ".heartbeat":
		return "https://example.org/unread"
	case ".key":
		return "whsec_" + strings.Repeat("A", 32)
	case ".ca":
		return ""
	}
	return "unread-secret"
}

// limits finds what every site would refuse. With a site, the steps find it, because they also know
// the settings that the file leaves alone.
func (p *parser) limits() {
	s := &p.file.Settings
	if len(s.Policies) > store.MaxPolicies {
		p.Add("policies", fmt.Sprintf("a site can have at most %d policies", store.MaxPolicies), "")
	}
	if len(s.Plans) > catalog.MaxRecoveryPlans {
		p.Add("plans", fmt.Sprintf("a site can have at most %d plans", catalog.MaxRecoveryPlans), "")
	}
	for i, l := range s.Links {
		for _, earlier := range s.Links[:i] {
			if maps.Equal(earlier.Labels, l.Labels) {
				p.Add(fmt.Sprintf("links[%d]", i), "the bandwidth limit "+earlier.Name+" already selects the same hosts", "give one of them other labels, or remove one")
				break
			}
		}
	}
	for _, group := range sortedKeys(s.Locks) {
		if period := s.Locks[group]; period > or(s.LockMax, period) || period < or(s.LockInterval, period) {
			p.Add(p.file.keys[settingLock+group], "is not between locks.interval and locks.max", "choose another period, or change the lock settings")
		}
	}
	if a := s.Archive; a != nil && a.URL != "" {
		p.check("archive", archiver.CheckLimits(&adminv1.SetArchiveRequest{Url: a.URL, Ca: a.CA, MaxKeep: duration(a.MaxKeep), VerifyEvery: duration(a.VerifyEvery), Rate: a.Rate}))
	}
}
