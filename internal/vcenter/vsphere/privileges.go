package vsphere

import (
	"context"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// check looks for each privilege on all objects, because a role is often given only on some folders
// and datastores.
func (s *session) check(ctx context.Context) (vcenter.About, error) {
	info := s.client.ServiceContent.About
	about := vcenter.About{Product: info.Name, Version: info.Version}
	missing := slices.Concat(vcenter.Privileges(), vcenter.CreatePrivileges())
	var specs []types.PropertySpec
	for _, kind := range []string{"Folder", "Datastore", "Network", "ResourcePool", "VirtualMachine"} {
		specs = append(specs, types.PropertySpec{Type: kind, PathSet: []string{"name"}})
	}
	err := s.pages(ctx, specs, func(page []types.ObjectContent) (err error) {
		var objects []reference
		for _, o := range page {
			objects = append(objects, o.Obj)
		}
		missing, err = s.heldOnNone(ctx, objects, missing)
		return err
	})
	for _, privilege := range missing {
		if slices.Contains(vcenter.Privileges(), privilege) {
			about.Missing = append(about.Missing, privilege)
		} else {
			about.MissingForCreate = append(about.MissingForCreate, privilege)
		}
	}
	return about, err
}

// heldOnNone returns those of the privileges that the user holds on none of the objects.
func (s *session) heldOnNone(ctx context.Context, objects []reference, privileges []string) ([]string, error) {
	if len(objects) == 0 || len(privileges) == 0 {
		return privileges, nil
	}
	res, err := methods.HasPrivilegeOnEntities(ctx, s.client, &types.HasPrivilegeOnEntities{
		This: *s.client.ServiceContent.AuthorizationManager, Entity: objects, SessionId: s.key, PrivId: privileges,
	})
	switch half := len(objects) / 2; {
	case denied(err) && half == 0:
		return privileges, nil
	case denied(err): // The user sees the folders above those with a role, but may not ask about them.
		if privileges, err = s.heldOnNone(ctx, objects[:half], privileges); err != nil {
			return nil, err
		}
		return s.heldOnNone(ctx, objects[half:], privileges)
	case err != nil:
		return nil, err
	}
	held := map[string]bool{}
	for _, object := range res.Returnval {
		for _, p := range object.PrivAvailability {
			held[p.PrivId] = held[p.PrivId] || p.IsGranted
		}
	}
	return slices.DeleteFunc(privileges, func(p string) bool { return held[p] }), nil
}

// checkBoot returns the place for the VM's rescue image. It fails unless the user may both boot the VM
// from there and undo that, because an upload would not name the privilege that it lacks.
func (s *session) checkBoot(ctx context.Context, m machine) (imageStore, error) {
	store, err := s.storeOf(ctx, m)
	if err != nil {
		return store, err
	}
	for _, need := range []struct {
		object       reference
		name, prefix string
	}{
		{m.Self, "VM " + m.Name, "VirtualMachine."},
		{store.datastore, "datastore " + store.path.Datastore, "Datastore."},
		{store.datacenter.Reference(), "datacenter " + store.datacenter.InventoryPath, "Datastore.FileManagement"}, // The upload's URL names it.
	} {
		needed := slices.DeleteFunc(vcenter.Privileges(), func(p string) bool { return !strings.HasPrefix(p, need.prefix) })
		if missing, err := s.heldOnNone(ctx, []reference{need.object}, needed); err != nil {
			return store, err
		} else if len(missing) > 0 {
			return store, s.lacks(missing, need.name)
		}
	}
	return store, nil
}
