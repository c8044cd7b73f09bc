package guests

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// Status describes the connection and the records, without asking vCenter.
func (s *Site) Status() (*adminv1.GetVCenterResponse, error) {
	settings, err := s.Settings()
	if settings == nil {
		return &adminv1.GetVCenterResponse{}, err
	}
	c := s.Cluster.Catalog()
	p, err := problemTable.Value(c, single)
	out := &adminv1.GetVCenterResponse{Vcenter: &adminv1.VCenter{Address: settings.Address, User: settings.User, Product: settings.Product,
		Fingerprint: settings.Fingerprint, OwnCa: settings.CA != "", Connected: timestamppb.New(settings.Connected), Problem: p.Text, Hint: p.Hint}}
	for _, m := range members(c) {
		if r := m.record; r != nil {
			match := &adminv1.VCenterMatch{Group: string(m.group.ID), Path: r.Path, InstanceUuid: r.VM.InstanceUUID, HardwareRecorded: r.Hardware != nil}
			if r.Problem != nil {
				match.Problem, match.Hint = r.Problem.Message, r.Problem.Hint
			} else if f := r.incomplete(); f != nil {
				match.Problem, match.Hint = "a failback could not create the VM again: "+f.Message, f.Hint
			}
			out.Matches = append(out.Matches, match)
		}
	}
	return out, err
}

// List asks vCenter for its VMs, and says which of them are protected. Without a connection, the
// result is empty.
func (s *Site) List(ctx context.Context, r *adminv1.ListVCenterMachinesRequest) (*adminv1.ListVCenterMachinesResponse, error) {
	settings, err := s.Settings()
	if settings == nil {
		return &adminv1.ListVCenterMachinesResponse{}, err
	}
	s.listing.Lock()
	defer s.listing.Unlock()
	inventory, err := s.inventory(ctx)
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListVCenterMachinesResponse{Address: settings.Address}
	if r.GetCheckPrivileges() {
		limited, cancel := context.WithTimeout(ctx, inventoryLimit)
		defer cancel()
		about, err := s.Client("", "").Check(limited)
		if err != nil {
			return nil, err
		}
		out.MissingPrivileges, out.MissingForCreate = about.Missing, about.MissingForCreate
	}
	if inventory.TagsError != "" {
		if r.GetTag() != "" {
			return nil, &redoubt.Error{Op: "read the tags of vCenter", Err: errors.New(inventory.TagsError), Hint: "select the VMs by folder instead"}
		}
		out.Warnings = append(out.Warnings, "vCenter's tags cannot be read: "+inventory.TagsError)
	}
	vms := slices.DeleteFunc(inventory.VMs, func(vm vcenter.VM) bool { return vm.Template })
	out.Machines, err = filter(classify(vms, members(s.Cluster.Catalog())), r.GetFolder(), r.GetTag())
	return out, err
}

// classify says of each VM whether it is protected.
func classify(vms []vcenter.VM, servers []*member) (machines []*adminv1.VCenterMachine) {
	matcher, records := vcenter.NewMatcher(vms), match(servers, vms)
	serversOf := map[string][]int{} // by BIOS UUID
	for i, m := range servers {
		for _, uuid := range m.uuids() {
			serversOf[uuid] = append(serversOf[uuid], i)
		}
	}
	for _, vm := range vms {
		out := &adminv1.VCenterMachine{Name: vm.Name, Folder: vm.Folder, Running: vm.Power == vcenter.PoweredOn, Protection: states.MachineUnprotected,
			Addresses: vm.Addresses, HostName: vm.HostName, BiosUuid: vm.BIOSUUID, Macs: vm.MACs}
		for _, tag := range vm.Tags {
			out.Tags = append(out.Tags, tag.Category+"/"+tag.Name)
		}
		var ambiguity *vcenter.Failure
		if _, err := matcher.Match("uuid:"+vm.BIOSUUID, vm.MACs); len(vm.MACs) > 0 && errors.Is(err, vcenter.ErrAmbiguous) {
			ambiguity, _ = errors.AsType[*vcenter.Failure](err)
		}
		for _, i := range serversOf[vm.BIOSUUID] {
			stopped := servers[i].group.State == catalog.StateUnprotected
			if r := records[i]; r.VM == vm.Ref {
				if out.Group = string(servers[i].group.ID); !stopped {
					out.Protection = states.MachineProtected
				}
			} else if ambiguity == nil && !stopped {
				ambiguity = r.Problem
			}
		}
		switch reason, certain := unsupported(vm); {
		case reason != "" && out.Group == "" && (certain || ambiguity == nil):
			out.Protection, out.Problem, out.MaybeSupported = states.MachineUnsupported, reason, !certain
		case ambiguity != nil:
			out.Protection, out.Problem, out.Hint = states.MachineAmbiguous, ambiguity.Message, ambiguity.Hint
		}
		machines = append(machines, out)
	}
	return machines
}
