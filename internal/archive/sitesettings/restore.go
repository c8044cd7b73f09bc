package sitesettings

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Restore returns the Steps for archived settings, and what an operator must set up again.
func (s Settings) Restore(ctx context.Context, site *Site, id secret.Identity, shorten bool) (steps []Step, manual []string) {
	if err := s.openChannels(id); err != nil {
		steps = append(steps, Step{Setting: "alert channels", Action: Add, Err: err})
	}
	manual = []string{
		fmt.Sprintf("the delay of deletions (%s) and the approvers (%s); see redoubt safeguards set",
			timeline.FormatSpan(s.Safeguards.Delay), cmp.Or(strings.Join(s.Safeguards.Approvers, ", "), "none")),
		"certificates, scripts, configuration files, and the labels and settings of groups",
		"pins, holds, event forwarding and the connection to vCenter",
		"the initiators and secrets of iSCSI shares; see redoubt disk share",
	}
	if s.Links == nil {
		manual = append(manual, "bandwidth limits and VM mappings, which an earlier version did not archive")
	}
	manual = slices.Concat(manual, s.withholdFiles(), s.keepBucket(site))
	return append(steps, s.Steps(ctx, site, Options{Shorten: shorten})...), manual
}

func (s *Settings) openChannels(id secret.Identity) error {
	if s.Channels.Count == 0 {
		return nil
	}
	key, err := id.Unwrap(s.Channels.Key)
	if err != nil {
		return fmt.Errorf("they need the recovery key with the fingerprint %s; give it with --key", s.Channels.Recovery)
	}
	if plain, err := key.Open(s.Channels.Sealed, sealLabel); err != nil || json.Unmarshal(plain, &s.OpenChannels) != nil || slices.Contains(s.OpenChannels, nil) {
		s.OpenChannels = nil
		return redoubt.ErrCorrupt
	}
	return nil
}

// withholdFiles removes and describes the mappings that select programs and files on the runners.
// Only root on a node may set those, whereas an operator can write to the archive.
func (s *Settings) withholdFiles() (manual []string) {
	without := func(m map[string]string, of string) map[string]string {
		m = maps.Clone(m)
		for _, key := range sortedKeys(m) {
			if (runner.Mapping{key: m[key]}).NamesFiles() {
				manual = append(manual, fmt.Sprintf("the mapping %q of %s, once you have checked it; see redoubt vm map", key+"="+m[key], of))
				delete(m, key)
			}
		}
		return m
	}
	s.Mapping, s.GroupMappings = without(s.Mapping, "all VMs"), maps.Clone(s.GroupMappings)
	for _, group := range sortedKeys(s.GroupMappings) {
		s.GroupMappings[group] = without(s.GroupMappings[group], "group "+group)
	}
	return manual
}

// keepBucket leaves only the archive's limits and storage class, and those only if the site uses the
// same bucket and has other values. The archive does not hold its own credentials.
func (s *Settings) keepBucket(site *Site) (manual []string) {
	was, has := s.Archive, *site.Archive
	if s.Archive = nil; was == nil || was.URL == "" {
		return nil
	}
	if was.URL != has.URL {
		return []string{"the archive (" + strings.Join(linesOf(archiveText{Bucket: was.URL, StorageClass: was.StorageClass, MaxKeep: (*span)(was.MaxKeep),
			VerifyEvery: (*span)(was.VerifyEvery), Rate: was.text().Rate}), ", ") + "), unless you have moved it; see redoubt archive setup --key"}
	}
	has.StorageClass, has.MaxKeep, has.VerifyEvery, has.Rate = cmp.Or(was.StorageClass, has.StorageClass), was.MaxKeep, was.VerifyEvery, was.Rate
	if len(diff(site.Archive.text(), has.text())) > 0 {
		s.Archive = &has
	}
	return nil
}
