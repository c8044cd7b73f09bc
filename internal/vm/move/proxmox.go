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
			out.Err, out.Hint = proxmox.OtherNodeError(g.Node), "run the command on "+g.Node
		case g.Name == name && !g.Container:
			out.Hint = "name the VM by its VMID, which is " + g.ID
		}
	}
	return out
}

// findProxmoxObstacle is findObstacle for a Proxmox VM.
func findProxmoxObstacle(ctx context.Context, p *proxmox.Conn, d *libvirt.Domain, disks []*adminv1.InventoryDisk) error {
	if len(disks) == 0 {
		return noDisk(d)
	}
	id, err := uuid.Parse(d.Config.UUID)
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

// Select returns the IDs of the selected VMs on this node, and those of the selected VMs on other
// nodes that are unprotected, by node. It warns of containers and templates, and leaves them out.
func (h *Host) Select(ctx context.Context, s Selection) (here []string, elsewhere map[string][]string, _ error) {
	p := h.proxmox()
	if p == nil {
		return nil, nil, &redoubt.Error{Op: "select VMs", Err: redoubt.NewRemoteError("only Proxmox has pools and tags", redoubt.ErrInvalid), Hint: "name each VM instead"}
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
		switch inPool := s.Pool != "" && g.Pool == s.Pool; {
		case !inPool && !slices.Contains(g.Tags, s.Tag):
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
		return nil, nil, &redoubt.Error{Op: "select VMs by pool or tag", Object: s.Pool + s.Tag, Err: redoubt.NewRemoteError("the cluster has no such VM", redoubt.ErrNotFound),
			Hint: "to see the pools and tags, run: pvesh get /cluster/resources --type vm"}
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
