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
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// RestoreOptions say what a restore may do.
type RestoreOptions struct {
	Shorten bool // as in Options
	// GrantAccess also restores the approvers, event forwarding, shares and vCenter. They name people
	// and computers that the site will trust, and nothing proves who has written them to the archive.
	GrantAccess bool
}

// Restore returns the Steps for archived settings, and what an operator must set up again.
func (s Settings) Restore(ctx context.Context, site *Site, id secret.Identity, o RestoreOptions) (steps []Step, manual []string) {
	if err := s.Channels.open(id, sealLabel, &s.OpenChannels); err != nil || slices.Contains(s.OpenChannels, nil) {
		s.OpenChannels = nil
		steps = append(steps, Step{Setting: "alert channels", Action: Add, Err: cmp.Or(err, redoubt.ErrCorrupt)})
	}
	manual = []string{"certificates, scripts, configuration files, pins, holds, and the labels and settings of groups"}
	if s.Links == nil {
		manual = append(manual, "bandwidth limits and VM mappings, which an earlier version did not archive")
	}
	if s.Forwarding == nil {
		manual = append(manual, "event forwarding, iSCSI shares and the connection to vCenter, which an earlier version did not archive")
	}
	s.Access = Access{} // Only the sealed one counts.
	if err := s.SealedAccess.open(id, accessLabel, &s.Access); err != nil || slices.Contains(s.Shares, nil) {
		s.Access = Access{}
		steps = append(steps, Step{Setting: "shares and vCenter", Action: Add, Err: cmp.Or(err, redoubt.ErrCorrupt)})
	}
	manual = slices.Concat(manual, s.withholdFiles(), s.keepBucket(site), s.withholdAccess(site, o.GrantAccess))
	return append(steps, s.Steps(ctx, site, Options{Shorten: o.Shorten})...), manual
}

// open decrypts the settings into v, if there are any.
func (s Sealed) open(id secret.Identity, label string, v any) error {
	if s.Count == 0 {
		return nil
	}
	key, err := id.Unwrap(s.Key)
	if err != nil {
		return fmt.Errorf("they need the recovery key with the fingerprint %s; give it with --key", s.Recovery)
	}
	if plain, err := key.Open(s.Sealed, label); err != nil || json.Unmarshal(plain, v) != nil {
		return redoubt.ErrCorrupt
	}
	return nil
}

// withholdAccess removes and describes what an intruder could gain by, because an operator can write
// to the archive, and anyone can encrypt for the recovery key. A restore only lengthens the delay. It adds
// approvers, forwarding, shares and vCenter only if granted, and never replaces those of the site.
func (s *Settings) withholdAccess(site *Site, granted bool) (manual []string) {
	// restores decides on a setting that the archive has. Each value is "" if there is no such setting.
	restores := func(setting, archived, present, command string) bool {
		switch {
		case archived == "" || archived == present:
		case present != "":
			manual = append(manual, fmt.Sprintf("%s (%s), because this site has other values; see redoubt %s", setting, archived, command))
		case !granted:
			manual = append(manual, fmt.Sprintf("%s (%s); once you have checked that, add --grant-access", setting, archived))
		default:
			return true
		}
		return false
	}
	if archived, present := or(s.Safeguards.Delay, 0), or(site.Safeguards.Delay, 0); archived <= present {
		if archived < present {
			manual = append(manual, fmt.Sprintf("the shorter delay of deletions (%s); see redoubt safeguards set", span(archived)))
		}
		s.Safeguards.Delay = nil
	}
	if !restores("the approvers", strings.Join(s.Safeguards.Approvers, ", "), strings.Join(site.Safeguards.Approvers, ", "), "safeguards set") {
		s.Safeguards.Approvers = nil
	}
	if !restores(settingForwarding, s.Forwarding.text().Forward, site.Forwarding.text().Forward, "events forward") {
		s.Forwarding = nil
	}
	connection := func(v *VCenter) string {
		t := cmp.Or(v, &VCenter{}).text()
		if t.CA != nil {
			t.CA = plainText("its own") // The certificates are too long to show.
		}
		return strings.Join(linesOf(t), ", ")
	}
	if !restores("the connection to vCenter", connection(s.VCenter), connection(site.VCenter), "vcenter connect") {
		s.VCenter = nil
	} else {
		s.VCenter.allowMissingPrivileges = true // The lost site may have allowed that, and the step warns of it.
	}
	share := func(q *adminv1.ShareDiskRequest) (string, string) {
		return shareSetting(q), strings.Join(linesOf(shareTextOf(q)), ", ")
	}
	archived, present := s.Shares, byName(site.Shares, share)
	s.Shares = nil
	for _, q := range archived {
		if setting, value := share(q); restores("the "+setting, value, present[setting], "disk share") {
			s.Shares = append(s.Shares, q)
		}
	}
	return manual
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
