package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	registry "github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// configuration creates, changes and deletes the groups of this host, and says what is in force.
// A request that names no host comes from root on this one; for the others, see siteRequest.
type configuration struct{ node Node }

// CreateGroup makes a group of this host.
func (s *configuration) CreateGroup(ctx context.Context, r *adminv1.CreateGroupRequest) (*adminv1.CreateGroupResponse, error) {
	if r.GetHost() != "" {
		if err := (siteRequest{s.node, "create group", r.GetGroup()}).mayCreate(r); err != nil {
			return nil, err
		}
	}
	if r.GetCheckOnly() {
		return &adminv1.CreateGroupResponse{}, s.node.Groups.VetAgain(ctx, registry.Spec{Name: r.GetGroup(), Disks: wantedDisks(r.GetDisks()), Labels: r.GetLabels(), Settings: r.GetSettings()})
	}
	create := s.node.Groups.Create
	if r.GetOrChange() {
		create = s.node.Groups.Protect
	}
	how := registry.Adoption{Required: r.GetAdopt(), OnlyEmpty: r.GetOnlyEmpty() || r.GetHost() != ""}
	g, err := create(ctx, how, registry.Spec{Name: r.GetGroup(), Disks: wantedDisks(r.GetDisks()), Labels: r.GetLabels(), Settings: r.GetSettings()})
	if err != nil {
		return nil, err
	}
	if how.Required {
		_ = s.node.Groups.Sync(ctx) // so that the site stops saying that the group waits; repeated in the background
	}
	effect.Note(ctx, g.Changed)
	s.node.Logger.Info("group configured", "group", g.Name, "by", caller(ctx), "request", r.String())
	return &adminv1.CreateGroupResponse{Group: s.node.configured(g), Warnings: s.node.Groups.Warnings(g)}, nil
}

// ChangeGroup gives a group that runs other settings and labels, or more disks.
func (s *configuration) ChangeGroup(ctx context.Context, r *adminv1.ChangeGroupRequest) (*adminv1.ChangeGroupResponse, error) {
	if r.GetHost() != "" {
		keys := append(slices.Collect(maps.Keys(r.GetSettings())), r.GetUnset()...)
		if err := (siteRequest{s.node, "change group", r.GetGroup()}).mayChange(keys, r.GetDisks()); err != nil {
			return nil, err
		}
	}
	spec := registry.Spec{Name: r.GetGroup(), Disks: wantedDisks(r.GetDisks()), Labels: r.GetLabels(), Settings: r.GetSettings()}
	g, err := s.node.Groups.Change(registry.Change{Spec: spec, Unset: r.GetUnset(), Unlabel: r.GetUnlabel()})
	if err != nil {
		return nil, err
	}
	effect.Note(ctx, g.Changed)
	s.node.Logger.Info("group configured", "group", g.Name, "by", caller(ctx), "request", r.String())
	return &adminv1.ChangeGroupResponse{Group: s.node.configured(g), Warnings: s.node.Groups.Warnings(g)}, nil
}

// DeleteGroup ends a group at this host.
func (s *configuration) DeleteGroup(ctx context.Context, r *adminv1.DeleteGroupRequest) (*adminv1.DeleteGroupResponse, error) {
	var err error
	if r.GetHost() != "" {
		err = siteRequest{s.node, "delete group", r.GetGroup()}.mayDelete(r.GetForce())
	}
	if err == nil && !r.GetForce() {
		err = s.node.refuseShared("delete group", r.GetGroup(), "")
	}
	if err != nil {
		return nil, err
	}
	g, left, err := s.node.Groups.Delete(ctx, r.GetGroup(), caller(ctx), r.GetForce())
	if err != nil {
		return nil, err
	}
	out := &adminv1.DeleteGroupResponse{Complete: left.Unapplied == nil && left.Altered == nil, Agreed: left.Told}
	for _, d := range g.Disks {
		if !g.Captured() {
			out.Paths = append(out.Paths, d.Path)
		}
	}
	if g.Leftover != nil {
		out.Warnings = append(out.Warnings, "Redoubt's bitmaps or scratch files may remain with the VM: "+g.Leftover.Error())
	}
	if left.Altered != nil {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the images may be missing writes (%v); keep the recovery points until you have checked the images", left.Altered))
	}
	if left.Unapplied != nil {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the images may be missing writes (%v): the journal in %s was kept, and creating a group with the same name and disks applies those writes, or saves them as a branch if the images have been used since", left.Unapplied, g.Settings["journal.dir"].Value))
	}
	if !out.Agreed {
		out.Warnings = append(out.Warnings, "the secondary site was not informed; unless the group has failed over, run this on a node: redoubt group unprotect "+g.Name)
	}
	return out, nil
}

// GetConfig says what is in force, and where it comes from.
func (s *configuration) GetConfig(ctx context.Context, r *adminv1.GetConfigRequest) (*adminv1.GetConfigResponse, error) {
	out := &adminv1.GetConfigResponse{Node: configuredValues(registry.NodeSettings(s.node.Config))}
	if s.node.Groups != nil {
		for _, g := range s.node.Groups.InForce() {
			if r.GetGroup() == "" || r.GetGroup() == g.Name {
				out.Groups = append(out.Groups, s.node.configured(g))
			}
		}
		if err := s.node.Groups.Trouble(); err != nil {
			out.Warnings = []string{err.Error()}
		}
		out.Elsewhere = s.elsewhere(r.GetVms())
		out.Policy = configuredValues(s.node.Groups.PolicyFor(r.GetLabels()))
		if r.GetAskSite() {
			if err := s.askSite(ctx); err != nil {
				out.Warnings = append(out.Warnings, "cannot ask the secondary site which of this host's groups are not configured here and need redoubt group adopt: "+err.Error())
			}
		}
		if r.GetGroup() == "" {
			out.Waiting = waitingGroups(s.node.Groups.Waiting())
		}
	}
	if r.GetGroup() != "" && len(out.Groups) == 0 {
		return nil, &redoubt.Error{Op: "find group", Object: r.GetGroup(), Err: redoubt.ErrNotFound, Hint: "a group is configured on the host that has its disks; run `redoubt config show` on that host to list its groups"}
	}
	return out, nil
}

// elsewhere returns the groups that other hosts of the cluster have for these VMs.
func (s *configuration) elsewhere(vms []string) map[string]*adminv1.GroupElsewhere {
	if s.node.Member == nil {
		return nil
	}
	out := map[string]*adminv1.GroupElsewhere{}
	for _, uuid := range vms {
		if host, group := s.node.Member.Owner(uuid); host != "" {
			out[uuid] = &adminv1.GroupElsewhere{Host: host, Group: string(group)}
		}
	}
	return out
}

// askSite fetches this host's groups from the site. The nodes refuse a host that has just joined
// with a new key until they have applied the change, so it retries refusals for a few seconds.
func (s *configuration) askSite(ctx context.Context) error {
	retry := backoff.Delay{Min: 100 * time.Millisecond, Max: time.Second}
	for left := 5; ; left-- {
		err := s.node.Groups.Sync(ctx)
		if left == 0 || !errors.Is(err, redoubt.ErrDenied) || retry.Wait(ctx) != nil {
			return err
		}
	}
}

func (n Node) configured(g registry.Group) *adminv1.ConfiguredGroup {
	out := &adminv1.ConfiguredGroup{Name: g.Name, From: g.From, Labels: g.Labels,
		Settings: configuredValues(g.Settings), Deviations: configuredValues(g.Deviations), Unapplied: map[string]*adminv1.ConfiguredValue{}}
	for key, u := range g.Unapplied {
		out.Unapplied[key] = &adminv1.ConfiguredValue{Value: u.Value, From: u.From, WhyNot: u.Why}
	}
	for _, d := range g.Disks {
		disk := &adminv1.ConfiguredDisk{Name: d.Name, Path: d.Path, Format: d.Format, CapturedSize: uint64(d.CapturedSize)}
		if !g.Captured() {
			disk.Uri = nbdURI(d.Name, n.Config.NBDSocket(g.Name))
		}
		out.Disks = append(out.Disks, disk)
	}
	out.Error = errorText(g.Err)
	return out
}

func configuredValues(settings map[string]registry.Setting) map[string]*adminv1.ConfiguredValue {
	out := map[string]*adminv1.ConfiguredValue{}
	for key, s := range settings {
		out[key] = &adminv1.ConfiguredValue{Value: s.Value, From: s.From}
	}
	return out
}

func wantedDisks(disks []*adminv1.ConfiguredDisk) (out []registry.Disk) {
	for _, d := range disks {
		out = append(out, registry.Disk{Name: d.GetName(), Path: d.GetPath(), Format: d.GetFormat(), CapturedSize: config.Size(d.GetCapturedSize())})
	}
	return out
}
