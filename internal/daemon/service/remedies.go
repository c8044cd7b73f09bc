package service

import (
	"slices"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// A remedy is a deletion that a hint recommends. The site may delay it, and the operator may have
// asked for it already. Both change what the hint should say: see adviseOn.
type remedy struct {
	methods   []string      // any of these calls helps
	group     string        // the group that it must affect; "" for any
	call      proto.Message // if set, only this very call helps
	undelayed bool          // the site's delay does not apply
}

var freesSpace = []string{"SetRetention", "AcceptPolicy", methodDefaultRetention, "UnprotectGroup"}

// remedyFor returns the deletion that the hint of a health code recommends, if there is one. A group
// inherits the site's reasons with their advice.
func remedyFor(code, group string) (remedy, bool) {
	switch {
	case code == health.NodeNearlyFull.Code && group == "", code == health.Share.Code:
		return remedy{methods: freesSpace}, true
	case code == health.Unprotected.Code:
		return remedy{methods: []string{"UnprotectGroup"}, group: group}, true
	}
	return remedy{}, false
}

func dropOf(u *export.Unstored) remedy {
	return remedy{methods: []string{"DropBranch"}, call: &adminv1.DropBranchRequest{Group: string(u.Group), Id: u.ID}, undelayed: u.Unflushed}
}

func (m remedy) matches(r *requests.Request) bool {
	if !r.State.Open() || !slices.Contains(m.methods, r.Method) {
		return false
	}
	if m.call != nil {
		call := m.call.ProtoReflect().New().Interface()
		return proto.Unmarshal(r.Body, call) == nil && proto.Equal(call, m.call)
	}
	_, affects := r.Groups[m.group]
	return affects || m.group == ""
}

// requested returns the open request for a remedy, or nil. Health reports unreadable documents.
func (s *heldRequests) requested(m remedy) (*requests.Request, requests.Rules) {
	if s.site == nil {
		return nil, requests.Rules{}
	}
	rules, err := requests.GetRules(s.site.Node.Catalog())
	if err != nil {
		return nil, requests.Rules{}
	}
	r, _ := s.requestStore.Find(m.matches)
	return r, rules
}

// decided reports whether a remedy will be carried out without anyone's help.
func (s *heldRequests) decided(m remedy) bool {
	r, rules := s.requested(m)
	if r == nil {
		return false
	}
	missing, _ := rules.Missing(r)
	return missing == 0
}

// adviseOn adapts a hint that recommends a remedy to the site's delay and its pending requests.
func (s *heldRequests) adviseOn(m remedy, hint string) string {
	r, rules := s.requested(m)
	switch {
	case r != nil:
		text, next := s.describeRequest(rules, r)
		if rules.Delays(r) {
			text += "; " + rules.SkipHint(r.ID)
		}
		if m.call != nil || m.group != "" {
			return "the deletion is already requested: " + text + "; " + next
		}
		return hint + "; " + text // It may not be enough, or not come soon enough.
	case rules.Delay > 0 && !m.undelayed:
		return hint + "; this site delays deletions by " + timeline.FormatSpan(rules.Delay) + "; " + rules.SkipHint("ID")
	}
	return hint
}

// adviseOnHealth applies adviseOn to the reasons of a group, or of the site if group is empty.
func (s *heldRequests) adviseOnHealth(h *adminv1.Health, group string) *adminv1.Health {
	for _, r := range h.GetReasons() {
		if m, ok := remedyFor(r.Code, group); ok {
			r.Hint = s.adviseOn(m, r.Hint)
		}
	}
	return h
}
