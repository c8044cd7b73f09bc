package move

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
)

// proxmox returns nil on a libvirt host.
func (h *Host) proxmox() *proxmox.Conn {
	p, _ := h.hypervisor.(*proxmox.Conn)
	return p
}

// hintFor returns the text for the domain's hypervisor.
func hintFor(d *libvirt.Domain, forLibvirt, forProxmox string) string {
	if d.Kind == vm.Proxmox {
		return forProxmox
	}
	return forLibvirt
}

// title returns Machine.Title.
func title(d *libvirt.Domain) string {
	if d.Kind == vm.Proxmox {
		return d.Config.Title
	}
	return ""
}

// groupStem returns the name of a new group for the domain, unless that is taken.
func groupStem(d *libvirt.Domain) string {
	if d.Kind == vm.Proxmox {
		return plainName(cmp.Or(title(d), "vm-"+d.Name))
	}
	return plainName(d.Name)
}

// notFound explains why this host has no VM of that name.
func (h *Host) notFound(name string) error {
	out := &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm list to see this host's VMs"}
	p := h.proxmox()
	if p == nil {
		return out
	}
	guests, _ := p.Guests() // the general hint remains
	for _, g := range guests {
		switch {
		case g.ID == name && g.Container:
			out.Err = redoubt.NewRemoteError("that is a container, and Redoubt protects only VMs", redoubt.ErrNotFound)
		case g.ID == name:
			out.Err, out.Hint = redoubt.NewRemoteError("the VM is on node "+g.Node, redoubt.ErrNotFound), "run the command on "+g.Node
		case g.Name == name && !g.Container:
			out.Hint = "name the VM by its VMID, which is " + g.ID
		}
	}
	return out
}

// checkProxmox refuses a template, and a release of Proxmox that is not supported.
func checkProxmox(ctx context.Context, p *proxmox.Conn, d *libvirt.Domain) error {
	c, err := p.Config(d.Name)
	if err != nil {
		return err
	}
	if c["template"] == "1" {
		return &redoubt.Error{Op: "protect VM", Object: d.Name, Err: redoubt.NewRemoteError("it is a template, which cannot be started", redoubt.ErrState),
			Hint: "protect its clones instead; their recovery points do not need the template"}
	}
	return p.Check(ctx)
}

// findProxmoxObstacle is findObstacle for a Proxmox VM.
func findProxmoxObstacle(ctx context.Context, p *proxmox.Conn, d *libvirt.Domain, disks []*adminv1.InventoryDisk) error {
	if len(disks) == 0 {
		return noDisk(d)
	}
	id, err := uuid.Parse(d.Config.UUID)
	if err == nil {
		err = checkProxmox(ctx, p, d)
	}
	if err == nil {
		err = snapshot.For(p, snapshot.Options{UUID: id}).CheckSupported(ctx)
	}
	if ctx.Err() != nil || errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, capture.ErrBusy) {
		return nil
	}
	return err
}

// Selection names the VMs of a Proxmox pool, or those with a tag. One of its fields is set.
type Selection struct{ Pool, Tag string }

// Has reports whether a VM with this pool and these tags is selected.
func (s Selection) Has(pool string, tags []string) bool {
	if s.Pool != "" {
		return pool == s.Pool
	}
	return slices.Contains(tags, s.Tag)
}

// Select returns the IDs of the selected VMs on this node, and those of the selected VMs on other
// nodes that are unprotected, by node. It warns of containers and templates, and leaves them out.
func (h *Host) Select(ctx context.Context, s Selection) (here []string, elsewhere map[string][]string, _ error) {
	p := h.proxmox()
	if p == nil {
		return nil, nil, ErrNoPools
	}
	guests, err := p.Guests()
	if err != nil {
		return nil, nil, err
	}
	local, _, err := p.Nodes()
	if err != nil {
		return nil, nil, err
	}
	var others []proxmox.Guest
	q := &adminv1.GetConfigRequest{}
	for _, g := range guests {
		switch {
		case !s.Has(g.Pool, g.Tags):
		case g.Container:
			h.report.Warn("container " + g.ID + " stays unprotected, because Redoubt protects only VMs")
		case g.Template:
			h.report.Warn("VM " + g.ID + " stays unprotected, because it is a template")
		case g.Node == local:
			here = append(here, g.ID)
		default:
			others, q.Vms = append(others, g), append(q.Vms, g.UUID.String())
		}
	}
	if len(here)+len(others) == 0 {
		return nil, nil, s.NotFound("")
	} else if len(others) == 0 {
		return here, nil, nil
	}
	c, err := ask(ctx, h.daemon.GetConfig, q)
	elsewhere = map[string][]string{}
	for _, g := range others {
		if c.GetElsewhere()[g.UUID.String()] == nil {
			elsewhere[g.Node] = append(elsewhere[g.Node], g.ID)
		}
	}
	return here, elsewhere, err
}

// ErrNoPools refuses a Selection on a libvirt host.
var ErrNoPools error = &redoubt.Error{Op: "select VMs", Err: redoubt.NewRemoteError("only Proxmox has pools and tags", redoubt.ErrInvalid), Hint: "name each VM instead"}

// NotFound returns the error for a Selection without VMs on a host or, if host is empty, in the cluster.
func (s Selection) NotFound(host string) error {
	what := "in pool " + s.Pool
	if s.Pool == "" {
		what = "with tag " + s.Tag
	}
	return &redoubt.Error{Op: "select VMs", Err: redoubt.NewRemoteError(cmp.Or(host, "the cluster")+" has no VM "+what, redoubt.ErrNotFound),
		Hint: "to see the pools and tags, run on a Proxmox node: pvesh get /cluster/resources --type vm"}
}
