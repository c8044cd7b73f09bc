package service

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/archive/sitesettings"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// This file tells "site apply" what the pending requests would do to the site's settings.

// pending returns the pending requests that a site file can ask for or contradict.
func (s *siteSettings) pending() (out []*adminv1.PendingSetting, _ error) {
	all, err := s.held.requestStore.All()
	if err != nil {
		return nil, err
	}
	rules, err := requests.GetRules(s.target.Node.Catalog())
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		if r.State != requests.Pending || !slices.Contains(sitesettings.GuardedMethods, r.Method) {
			continue
		}
		p := &adminv1.PendingSetting{Request: s.held.heldRequest(rules, r), Call: r.Body}
		if p.Partial = !hasPublicBody(r); p.Partial {
			if p.Call, err = proto.Marshal(objectOnly(r)); err != nil {
				return nil, err
			}
		}
		out = append(out, p)
	}
	return out, nil
}

// hasPublicBody reports whether a request has stored its call, and viewers may read that.
func hasPublicBody(r *requests.Request) bool {
	call, ok := calls.NewRequest(r.Method)
	if !ok || r.Repeat || proto.Unmarshal(r.Body, call) != nil {
		return false
	}
	_, secret := describe(call.ProtoReflect())
	return !secret
}

// objectOnly returns a call that only names what a request is about. It is nil if the site has just one of those.
func objectOnly(r *requests.Request) proto.Message {
	_, name, _ := strings.Cut(r.Object, "/")
	switch r.Method {
	case "PutAlertChannel":
		return &adminv1.PutAlertChannelRequest{Name: name}
	case "ShareDisk":
		return &adminv1.ShareDiskRequest{Group: name, Disk: r.Subject["disk"], Test: r.Subject["test"] == "true"}
	}
	return nil
}

// isOtherCall reports whether the pending request that q names is for another call than the one in q.
// It compares their digests, because a request does not store secrets.
func (s *siteSettings) isOtherCall(q *adminv1.CheckSettingRequest) (bool, error) {
	stored, err := s.held.requestStore.Get(q.GetPending())
	if err != nil {
		return false, err
	} else if stored == nil {
		return false, requests.NotFound("compare request", q.GetPending())
	}
	for _, call := range []proto.Message{q.GetChannel(), q.GetArchive(), q.GetShare(), q.GetVcenter(), q.GetForwarding()} {
		if calls.MethodOf(call) == stored.Method {
			same := *stored
			same.Body, err = proto.MarshalOptions{Deterministic: true}.Marshal(call)
			return digestOf(&same) != stored.Digest, err
		}
	}
	return true, nil
}
