package vsphere

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vmware/govmomi/fault"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/vapi/rest"
	"github.com/vmware/govmomi/vapi/tags"
	"github.com/vmware/govmomi/view"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	pageSize    = 250              // the number of objects in one request or response
	tagsTimeout = 45 * time.Second // after which the inventory is returned without tags
)

// pages reads the given properties of all objects of the given types, and calls visit for each page.
func (s *session) pages(ctx context.Context, specs []types.PropertySpec, visit func([]types.ObjectContent) error) error {
	var kinds []string
	for _, spec := range specs {
		kinds = append(kinds, spec.Type)
	}
	content := s.client.ServiceContent
	all, err := view.NewManager(s.client).CreateContainerView(ctx, content.RootFolder, kinds, true)
	if err != nil {
		return err
	}
	start := types.ObjectSpec{Obj: all.Reference(), Skip: new(true), SelectSet: []types.BaseSelectionSpec{&types.TraversalSpec{Type: "ContainerView", Path: "view"}}}
	first, err := methods.RetrievePropertiesEx(ctx, s.client, &types.RetrievePropertiesEx{
		This:    content.PropertyCollector,
		SpecSet: []types.PropertyFilterSpec{{ObjectSet: []types.ObjectSpec{start}, PropSet: specs}},
		Options: types.RetrieveOptions{MaxObjects: pageSize},
	})
	var gone *types.ManagedObjectNotFound
	if _, ok := fault.As(err, &gone); ok && gone.Obj == all.Reference() {
		return soap.WrapVimFault(&types.NotAuthenticated{}) // The view has ended with the session.
	}
	if err != nil || first.Returnval == nil {
		return err
	}
	for page := *first.Returnval; ; {
		for i, o := range page.Objects {
			if err := expired(o); err != nil {
				return err
			}
			page.Objects[i].MissingSet = nil // One inaccessible VM must not hide the others.
		}
		if err := visit(page.Objects); err != nil || page.Token == "" {
			return err
		}
		next, err := methods.ContinueRetrievePropertiesEx(ctx, s.client, &types.ContinueRetrievePropertiesEx{This: content.PropertyCollector, Token: page.Token})
		if err != nil {
			return err
		}
		page = next.Returnval
	}
}

// expired returns an error if properties of the object are missing because the session has expired.
func expired(o types.ObjectContent) error {
	for _, missing := range o.MissingSet {
		if _, ok := missing.Fault.Fault.(*types.NotAuthenticated); ok {
			return soap.WrapVimFault(missing.Fault.Fault)
		}
	}
	return nil
}

func (s *session) inventory(ctx context.Context) (inventory vcenter.Inventory, err error) {
	folders, err := s.folders(ctx)
	if err != nil {
		return inventory, err
	}
	var refs []mo.Reference
	spec := types.PropertySpec{Type: "VirtualMachine", PathSet: []string{
		"name", "parent", "parentVApp", "runtime.powerState", "config.instanceUuid", "config.uuid", "config.guestId", "config.template",
		"config.hardware.device", "guest.guestFamily", "guest.guestId", "guest.hostName", "guest.ipAddress", "guest.net",
	}}
	err = s.pages(ctx, []types.PropertySpec{spec}, func(page []types.ObjectContent) error {
		var vms []mo.VirtualMachine
		if err := mo.LoadObjectContent(page, &vms); err != nil {
			return err
		}
		for _, vm := range vms {
			entry := entryOf(vm)
			if parent := cmp.Or(vm.Parent, vm.ParentVApp); parent != nil {
				if entry.Folder, err = folders.path(ctx, *parent); err != nil {
					return err
				}
			}
			inventory.VMs, refs = append(inventory.VMs, entry), append(refs, vm.Self)
		}
		return nil
	})
	if err != nil {
		return inventory, err
	}
	attached, err := s.tags(ctx, refs)
	if err != nil {
		inventory.TagsError = s.explain(err).Error()
	}
	for i, ref := range refs {
		inventory.VMs[i].Tags = attached[ref.Reference().Value]
	}
	slices.SortFunc(inventory.VMs, func(a, b vcenter.VM) int { return cmp.Or(cmp.Compare(a.Folder, b.Folder), cmp.Compare(a.Name, b.Name)) })
	return inventory, nil
}

// displayName undoes the escapes that vCenter uses in names.
func displayName(name string) string {
	return strings.NewReplacer("%25", "%", "%2f", "/", "%2F", "/", "%5c", `\`, "%5C", `\`).Replace(name)
}

func refOf(config *types.VirtualMachineConfigInfo) vcenter.Ref {
	return vcenter.Ref{InstanceUUID: strings.ToLower(config.InstanceUuid), BIOSUUID: strings.ToLower(config.Uuid)}
}

func entryOf(vm mo.VirtualMachine) vcenter.VM {
	config, guest := cmp.Or(vm.Config, &types.VirtualMachineConfigInfo{}), cmp.Or(vm.Guest, &types.GuestInfo{})
	entry := vcenter.VM{
		Ref: refOf(config), Name: displayName(vm.Name), Template: config.Template,
		Power: vcenter.Power(vm.Runtime.PowerState), HostName: guest.HostName,
		Windows: strings.HasPrefix(config.GuestId, "win"), GuestID: cmp.Or(guest.GuestId, config.GuestId),
	}
	if guest.GuestFamily != "" { // VMware Tools knows better than the configuration.
		entry.Windows = guest.GuestFamily == string(types.VirtualMachineGuestOsFamilyWindowsGuest)
	}
	for _, device := range config.Hardware.Device {
		if card, ok := device.(types.BaseVirtualEthernetCard); ok {
			entry.MACs = append(entry.MACs, strings.ToLower(card.GetVirtualEthernetCard().MacAddress))
		}
	}
	reported := []string{guest.IpAddress}
	for _, card := range guest.Net {
		reported = append(reported, card.IpAddress...)
	}
	for _, text := range reported {
		if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" && !ip.IsLinkLocalUnicast() && !slices.Contains(entry.Addresses, ip.String()) {
			entry.Addresses = append(entry.Addresses, ip.String())
		}
	}
	return entry
}

// A folderTree knows the name and parent of each folder and datacenter.
type folderTree struct {
	session *session
	entries map[reference]mo.ManagedEntity
	paths   map[reference]string
}

func (s *session) folders(ctx context.Context) (folderTree, error) {
	tree := folderTree{s, map[reference]mo.ManagedEntity{}, map[reference]string{s.client.ServiceContent.RootFolder: ""}}
	properties := []string{"name", "parent"}
	return tree, s.pages(ctx, []types.PropertySpec{{Type: "Folder", PathSet: properties}, {Type: "Datacenter", PathSet: properties}}, func(page []types.ObjectContent) error {
		var entries []mo.ManagedEntity
		err := mo.LoadObjectContent(page, &entries)
		for _, entry := range entries {
			tree.entries[entry.Self] = entry
		}
		return err
	})
}

func (t folderTree) path(ctx context.Context, ref reference) (path string, err error) {
	if path, ok := t.paths[ref]; ok {
		return path, nil
	}
	if entry := t.entries[ref]; entry.Parent != nil {
		path, err = t.path(ctx, *entry.Parent)
		path += "/" + displayName(entry.Name)
	} else { // This is a vApp, or a folder above those on which the user has a role.
		path, err = find.InventoryPath(ctx, t.session.client, ref)
		path = displayName(path)
	}
	t.paths[ref] = path
	return path, err
}

// tags returns the tags of the VMs, by the value of their references. Tags belong to another API with
// its own login. It takes one request for each page of VMs, and one for each tag and category in use.
func (s *session) tags(ctx context.Context, vms []mo.Reference) (map[string][]vcenter.Tag, error) {
	if !s.client.IsVC() {
		return nil, fail(vcenter.ErrRefused, "", "an ESXi host has no tags")
	}
	ctx, cancel := context.WithTimeout(ctx, tagsTimeout)
	defer cancel()
	client := rest.NewClient(s.client)
	client.CheckRedirect = refuseRedirect
	if err := client.Login(ctx, s.user); err != nil {
		return nil, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(ctx, logoutTimeout)
		defer cancel()
		_ = client.Logout(ctx)
	}()
	manager := tags.NewManager(client)
	attached, known, categories := map[string][]vcenter.Tag{}, map[string]vcenter.Tag{}, map[string]string{}
	learn := func(id string) error {
		tag, err := manager.GetTag(ctx, id)
		if err != nil {
			return err
		}
		if categories[tag.CategoryID] == "" {
			category, err := manager.GetCategory(ctx, tag.CategoryID)
			if err != nil {
				return err
			}
			categories[tag.CategoryID] = category.Name
		}
		known[id] = vcenter.Tag{Category: categories[tag.CategoryID], Name: tag.Name}
		return nil
	}
	for page := range slices.Chunk(vms, pageSize) {
		objects, err := manager.ListAttachedTagsOnObjects(ctx, page)
		if err != nil {
			return nil, err
		}
		for _, object := range objects {
			for _, id := range object.TagIDs {
				if _, ok := known[id]; !ok {
					if err := learn(id); err != nil {
						return nil, err
					}
				}
				vm := object.ObjectID.Reference().Value
				attached[vm] = append(attached[vm], known[id])
			}
		}
	}
	return attached, nil
}
