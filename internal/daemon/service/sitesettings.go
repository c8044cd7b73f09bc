package service

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// maxWrongSecrets is how many different wrong secrets a node compares in an hour for callers on the
// network. It is enough to replace all secrets of a site twice.
const maxWrongSecrets = 20

// siteSettings answers the requests of "site export" and "site apply".
type siteSettings struct {
	target *Target
	held   *heldRequests

	mu           sync.Mutex
	wrongSecrets map[[sha256.Size]byte]time.Time // when a request was first answered, by its digest
}

func newSiteSettings(t *Target, held *heldRequests) *siteSettings {
	return &siteSettings{target: t, held: held, wrongSecrets: map[[sha256.Size]byte]time.Time{}}
}

// GetSiteSettings returns the site's settings without secrets.
func (s *siteSettings) GetSiteSettings(ctx context.Context, _ *adminv1.GetSiteSettingsRequest) (*adminv1.GetSiteSettingsResponse, error) {
	if err := s.held.awaitSafeguards(ctx); err != nil {
		return nil, err
	}
	pending, err := s.pending() // It is read first, so that a request that runs meanwhile is not missed.
	if err != nil {
		return nil, err
	}
	settings, err := s.target.Settings.Public()
	if err != nil {
		return nil, err
	}
	for i, text := range settings.Plans {
		settings.Plans[i] = planTextFor(ctx, text)
	}
	peer, _ := admin.PeerFrom(ctx)
	out := &adminv1.GetSiteSettingsResponse{CallerRole: string(peer.Role), Pending: pending}
	if out.Channels, err = alert.ExportRedacted(s.target.Node.Catalog()); err != nil {
		return nil, err
	}
	out.Settings, err = json.Marshal(settings)
	return out, err
}

// CheckSetting fails if the site would refuse a setting, and reports whether its secrets differ.
func (s *siteSettings) CheckSetting(ctx context.Context, r *adminv1.CheckSettingRequest) (*adminv1.CheckSettingResponse, error) {
	effect.Note(ctx, false)
	if r.GetVcenter() != nil { // Only those who may replace a secret can compare it.
		if err := atNodeOnly(ctx, "check the connection to vCenter"); err != nil {
			return nil, err
		}
	}
	switch {
	case r.GetPending() != "":
		return s.compare(ctx, r, func() (bool, error) { return s.isOtherCall(r) })
	case r.GetShare() != nil:
		g, ok := s.target.Node.Catalog().Group(redoubt.GroupID(r.Share.GetGroup()))
		if !ok {
			return nil, noGroup(redoubt.GroupID(r.Share.GetGroup()))
		}
		return s.compare(ctx, r, func() (bool, error) { return s.target.Shares.SecretDiffers(g, r.Share) })
	case r.GetVcenter() != nil:
		stored, err := s.target.Guests.Export(true)
		return &adminv1.CheckSettingResponse{SecretsDiffer: stored.Password != r.Vcenter.GetPassword()}, err
	case r.GetSafeguards() != nil:
		now, err := requests.GetSettings(s.target.Node.Catalog())
		if err == nil {
			_, err = s.held.wantedSafeguards(now, r.Safeguards)
		}
		return &adminv1.CheckSettingResponse{}, err
	case r.GetChannel() != nil:
		return s.compare(ctx, r, func() (bool, error) { return alert.SecretsDiffer(s.target.Node.Catalog(), s.target.Keys, r.Channel) })
	case r.GetArchive() != nil:
		return s.compare(ctx, r, func() (bool, error) { return s.target.Archiver.Check(ctx, r.Archive) })
	case len(r.GetMappings()) > 0:
		var edits []dispatch.MappingEdit
		for _, m := range r.Mappings {
			edits = append(edits, dispatch.MappingEdit{Group: redoubt.GroupID(m.GetGroup()), Set: m.GetSet(), Unset: m.GetUnset()})
		}
		if err := mayMap(ctx, edits[len(edits)-1].Set); err != nil {
			return nil, err
		}
		return &adminv1.CheckSettingResponse{}, s.target.Dispatcher.CheckMap(ctx, edits)
	case len(r.GetPolicies()) > 0:
		changes, _, err := s.target.editPolicies(ctx, r.Policies, store.Order{DryRun: true})
		return &adminv1.CheckSettingResponse{}, cmp.Or(err, store.RefuseShortening(opEditPolicies, "", changes))
	}
	return nil, &redoubt.Error{Op: "check a setting", Err: fmt.Errorf("the request has no setting that this node knows: %w", redoubt.ErrInvalid), Hint: "upgrade the node"}
}

// compare limits how many secrets a caller can try. Root on a node is exempt, because it can read
// them. A repeated request is free, so that a change that waits for approval does not use up the limit.
func (s *siteSettings) compare(ctx context.Context, r proto.Message, secretsDiffer func() (bool, error)) (*adminv1.CheckSettingResponse, error) {
	if peer, _ := admin.PeerFrom(ctx); peer.Local {
		differ, err := secretsDiffer()
		return &adminv1.CheckSettingResponse{SecretsDiffer: differ}, err
	}
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
	if err != nil {
		return nil, err
	}
	digest := sha256.Sum256(body)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.wrongSecrets, func(_ [sha256.Size]byte, at time.Time) bool { return time.Since(at) > time.Hour })
	_, repeated := s.wrongSecrets[digest]
	if !repeated && len(s.wrongSecrets) >= maxWrongSecrets {
		return nil, &redoubt.Error{Op: "compare a secret", Err: fmt.Errorf("this node was given %d wrong secrets within an hour: %w", maxWrongSecrets, redoubt.ErrDenied),
			Hint: "run the command as root on a node, or wait for an hour; to see who sent them, run redoubt events"}
	}
	differ, err := secretsDiffer()
	if differ && !repeated {
		s.wrongSecrets[digest] = time.Now()
	}
	return &adminv1.CheckSettingResponse{SecretsDiffer: differ}, err
}
