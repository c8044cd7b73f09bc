package service

import (
	"context"
	"fmt"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/policy"
)

// A host changes the labels of its groups at once. The secondary site holds back the weaker
// protection that they select, and this file tells the caller so.

// CreateGroup makes a group under the newest policies: some keys count only at its beginning.
func (s *Service) CreateGroup(ctx context.Context, r *adminv1.CreateGroupRequest) (*adminv1.CreateGroupResponse, error) {
	if host := s.policies.host; host != nil {
		host.Refresh(ctx)
	}
	warnings := s.relabelled(ctx, s.groupToCreate(r), r.GetLabels(), nil)
	out, err := s.configuration.CreateGroup(ctx, r)
	if err == nil {
		out.Warnings = append(out.Warnings, warnings...)
	}
	return out, err
}

// ChangeGroup changes a group, and warns of labels that select weaker protection.
func (s *Service) ChangeGroup(ctx context.Context, r *adminv1.ChangeGroupRequest) (*adminv1.ChangeGroupResponse, error) {
	warnings := s.relabelled(ctx, r.GetGroup(), r.GetLabels(), r.GetUnlabel())
	out, err := s.configuration.ChangeGroup(ctx, r)
	if err == nil {
		out.Warnings = append(out.Warnings, warnings...)
	}
	return out, err
}

func (s *Service) groupToCreate(r *adminv1.CreateGroupRequest) string {
	if r.GetGroup() != "" {
		return r.GetGroup()
	}
	return s.configuration.node.Groups.GroupFor(wantedDisks(r.GetDisks()))
}

// relabelled describes how a change of labels would weaken the protection of a group. The host need
// not have the group, because one that is protected again gets its labels back from the site.
func (s *Service) relabelled(ctx context.Context, group string, set map[string]string, remove []string) (texts []string) {
	if s.policies.host == nil || len(set)+len(remove) == 0 {
		return nil
	}
	for _, clause := range s.policies.host.Weakenings(ctx, policy.Relabelling{Group: group, Set: set, Remove: remove}) {
		texts = append(texts, fmt.Sprintf("these labels would %s; the secondary site holds that back until you run `redoubt policy accept %s` on a node", clause, group))
	}
	return texts
}

func heldLabels(texts []string) (list []*adminv1.Consequence) {
	for _, text := range texts {
		list = append(list, notice(text))
	}
	return list
}
