package service

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target/export"
)

// shares answers the requests about iSCSI shares.
type shares struct {
	*roles
	home *primary
	site *secondary
}

// locate returns the group of this host that a request is about, or else the site's.
func (s *shares) locate(group string, test bool) (*source.Group, catalog.Group, error) {
	id := redoubt.GroupID(group)
	if own := protectedHere(s.source, id); own != nil && !test && !meansProduction(s.source, s.target, id) {
		return own, catalog.Group{}, nil
	}
	if s.target == nil {
		return nil, catalog.Group{}, &redoubt.Error{Op: "change the shares of group", Object: group, Err: fmt.Errorf("test failovers run at the secondary site: %w", redoubt.ErrState),
			Hint: "run the command on a node, or omit --test"}
	}
	g, ok := s.target.Node.Catalog().Group(id)
	if !ok {
		return nil, g, noGroup(id)
	}
	return nil, g, nil
}

// ShareDisk stores the settings of a share, for this host or for the site.
func (s *shares) ShareDisk(ctx context.Context, r *adminv1.ShareDiskRequest) (*adminv1.ShareDiskResponse, error) {
	own, g, err := s.locate(r.GetGroup(), r.GetTest())
	switch {
	case err != nil:
		return nil, err
	case dispatch.IsMachine(g.Disks), own != nil && dispatch.IsMachine(own.Disks()):
		return nil, &redoubt.Error{Op: "share a disk of group", Object: r.GetGroup(), Err: fmt.Errorf("the disks belong to a VM or a server, which must be their only user: %w", redoubt.ErrState),
			Hint: "protect a separate disk with `redoubt protect`, and share that"}
	case !r.GetTest() && !retryFor(ctx, reconnectWait, func() bool { return !s.usedUnshared(ctx, own, g, r.GetDisk()) }): // A client may be leaving.
		return nil, &redoubt.Error{Op: "share disk", Object: r.GetDisk(), Err: fmt.Errorf("it has NBD clients, and a second writer would damage its file system: %w", redoubt.ErrState),
			Hint: "stop the clients, or unmount the disk and run `redoubt disk detach`"}
	case own != nil:
		return s.node.Shares.Share(ctx, own, r)
	}
	return s.target.Shares.Share(ctx, g, r, s.checkNode)
}

// usedUnshared reports whether a production disk that is not shared yet has clients that can write.
func (s *shares) usedUnshared(ctx context.Context, own *source.Group, g catalog.Group, disk string) bool {
	var exports []*adminv1.Export
	if own != nil {
		exports = s.home.exports(own.Served().Group)
	} else if node, ok := states.Writer(g.Writer).Node(); ok {
		exports, _ = planSite{secondary: s.site, peers: s.peers}.exportsAt(ctx, redoubt.NodeID(node), g.ID) // A node that is down has no clients.
		exports = slices.DeleteFunc(exports, func(x *adminv1.Export) bool { return x.Kind != string(export.KindFailover) })
	}
	return slices.ContainsFunc(exports, func(x *adminv1.Export) bool {
		return slices.ContainsFunc(x.Disks, func(d *adminv1.Disk) bool { return d.Name == disk && d.Share == nil && d.Clients > 0 && !d.ReadOnly })
	})
}

func (s *shares) checkNode(ctx context.Context, node redoubt.NodeID, portal netip.AddrPort) error {
	c, err := s.peers.node(ctx, node)
	if err != nil {
		return err
	} else if c == nil {
		return s.target.Shares.Check(ctx, portal)
	}
	_, err = callOnce(ctx, c, sharing.StartTimeout, client.CheckSharing, &adminv1.CheckSharingRequest{Portal: portal.String()})
	return err
}

// CheckSharing tries this node's agent and a portal's address.
func (s *shares) CheckSharing(ctx context.Context, r *adminv1.CheckSharingRequest) (*adminv1.CheckSharingResponse, error) {
	portal, err := netip.ParseAddrPort(r.GetPortal())
	if err != nil {
		return nil, &redoubt.Error{Op: "check the portal", Err: fmt.Errorf("it is not an IP address with a port: %w", redoubt.ErrInvalid)}
	}
	return &adminv1.CheckSharingResponse{}, s.target.Shares.Check(ctx, portal)
}

// UnshareDisk deletes the settings of a share.
func (s *shares) UnshareDisk(ctx context.Context, r *adminv1.UnshareDiskRequest) (*adminv1.UnshareDiskResponse, error) {
	own, g, err := s.locate(r.GetGroup(), r.GetTest())
	out := &adminv1.UnshareDiskResponse{}
	if err != nil {
		return nil, err
	} else if own != nil {
		return out, s.node.Shares.Unshare(ctx, own, r)
	}
	out.Warnings, err = s.target.Shares.Unshare(ctx, g, r)
	return out, err
}

// refuseShared refuses to take a shared disk away from this host. An empty disk stands for any of the group.
func (n Node) refuseShared(op, group, disk string) error {
	if g := protectedHere(n.Groups.Host(), redoubt.GroupID(group)); g != nil {
		for _, s := range sharing.Messages(n.Shares.Shares(g)) {
			if disk == "" || s.Disk == disk {
				return &redoubt.Error{Op: op, Object: group, Err: fmt.Errorf("disk %s is shared over iSCSI: %w", s.Disk, redoubt.ErrState),
					Hint: fmt.Sprintf("first run `redoubt disk unshare %s %s` on %s", group, s.Disk, n.Name)}
			}
		}
	}
	return nil
}

// checkShares checks that this node could share the disks. An unplanned failover goes ahead anyway.
func (p *preflight) checkShares(ctx context.Context) {
	disks, err := p.target.Shares.CheckProduction(ctx, p.g)
	if err == nil {
		if len(disks) > 0 {
			p.pass("shares", "%s can share %s over iSCSI", p.node.Name, strings.Join(disks, ", "))
		}
		return
	}
	text := fmt.Sprintf("%s could not share the disks over iSCSI: %s", p.node.Name, errtext.WithHint(err))
	const hint = "fix that, or choose another node with --node"
	if p.kind == catalog.JobPlanned {
		p.refuse("shares", redoubt.ErrState, text, hint)
	} else {
		p.warn("shares", text, hint)
	}
}

// hostShares returns the shares of a group's host.
func (s *failovers) hostShares(ctx context.Context, id redoubt.GroupID) (shares []*adminv1.Share, _ error) {
	r, err := callHost(ctx, s.peers, sourcePatience, client.ListExports, &adminv1.ListExportsRequest{Group: string(id)})
	for _, x := range r.GetExports() {
		if x.Kind == "production" {
			shares = sharing.Of(x.Disks)
		}
	}
	return shares, err
}

// awaitHostShares waits until the shares of the disks that a host has just described work, and returns them.
func (s *failovers) awaitHostShares(ctx context.Context, id redoubt.GroupID, disks []*adminv1.Disk) []*adminv1.Share {
	shares := sharing.Of(disks)
	return sharing.Started(ctx, func(ctx context.Context) []*adminv1.Share {
		if sharing.Problem(shares...) != nil {
			if now, err := s.hostShares(ctx, id); err == nil {
				shares = now
			}
		}
		return shares
	})
}

func (p planSite) productionShares(id redoubt.GroupID) []*adminv1.Share {
	g, _ := p.target.Node.Catalog().Group(id)
	return sharing.Messages(p.target.Shares.Shares(g))
}

// awaitShares fails unless the shares of an export work. A test failover has already waited for its own.
func (p planSite) awaitShares(ctx context.Context, x *adminv1.Export) error {
	if x.GetKind() != string(export.KindFailover) {
		return sharing.Problem(sharing.Of(x.GetDisks())...)
	}
	return sharing.Problem(sharing.Started(ctx, func(context.Context) []*adminv1.Share { return p.productionShares(redoubt.GroupID(x.Group)) })...)
}

// Shares implements plan.Sharer. A daemon that does not respond is an error only for a group that
// the site has settings for, so that plans without shares do not depend on it.
func (p planSite) Shares(ctx context.Context, m plan.Move) (out []plan.Share, err error) {
	g, _ := p.target.Node.Catalog().Group(m.Group)
	used := p.target.Shares.Used(g)
	var shares []*adminv1.Share
	switch {
	case m.Direction == catalog.RunFailback && !dispatch.IsMachine(g.Disks):
		shares, err = p.failovers.hostShares(ctx, m.Group)
	case used && m.Kind == catalog.RunTest:
		var list []*adminv1.Export
		list, err = p.exportsAt(ctx, m.Node, m.Group)
		if i := slices.IndexFunc(list, func(x *adminv1.Export) bool { return x.Label == m.Run }); i >= 0 {
			shares = sharing.Of(list[i].Disks)
		}
	case used:
		shares = p.productionShares(m.Group)
	}
	if err != nil && used {
		return nil, err
	}
	for _, s := range shares {
		if s.State == sharing.StateReady {
			out = append(out, plan.Share{Disk: s.Disk, Portal: s.Portal, Target: s.Target})
		}
	}
	return out, nil
}
