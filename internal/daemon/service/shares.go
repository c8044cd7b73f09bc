package service

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target/export"
)

// shares answers the requests about iSCSI shares.
type shares struct {
	*roles
	site *secondary
}

// locate returns the group of this host that a request is about, or else the site's.
func (s *shares) locate(ctx context.Context, group string, test bool) (*source.Group, catalog.Group, error) {
	id := redoubt.GroupID(group)
	if own := protectedHere(s.source, id); own != nil && !test && !meansProduction(s.source, s.target, id) {
		return own, catalog.Group{}, mayConfigure(ctx, true)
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
	own, g, err := s.locate(ctx, r.GetGroup(), r.GetTest())
	switch {
	case err != nil:
		return nil, err
	case dispatch.IsMachine(g.Disks), own != nil && dispatch.IsMachine(own.Disks()):
		return nil, &redoubt.Error{Op: "share a disk of group", Object: r.GetGroup(), Err: fmt.Errorf("the disks belong to a VM or a server, which must be their only user: %w", redoubt.ErrState),
			Hint: "protect a separate disk with `redoubt protect`, and share that"}
	case own != nil:
		return s.node.Shares.Share(ctx, own, r)
	}
	return s.target.Shares.Share(ctx, g, r, s.checkNode)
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
	own, g, err := s.locate(ctx, r.GetGroup(), r.GetTest())
	out := &adminv1.UnshareDiskResponse{}
	if err != nil {
		return nil, err
	} else if own != nil {
		return out, s.node.Shares.Unshare(ctx, own, r)
	}
	var tests []*adminv1.Export
	for _, n := range s.target.Node.Catalog().Nodes() {
		if r.GetTest() && n.State.Member() {
			list, err := planSite{secondary: s.site, peers: s.peers}.exportsAt(ctx, n.ID, g.ID)
			if err != nil {
				out.Warnings = append(out.Warnings, fmt.Sprintf("node %s does not respond; it stops sharing its test failovers when it is back", n.ID))
			}
			tests = append(tests, slices.DeleteFunc(list, func(x *adminv1.Export) bool { return x.Kind != string(export.KindTest) })...)
		}
	}
	return out, s.target.Shares.Unshare(ctx, g, r, tests)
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

func sharesOf(disks []*adminv1.Disk) (out []*adminv1.Share) {
	for _, d := range disks {
		if d.Share != nil {
			out = append(out, d.Share)
		}
	}
	return out
}

// awaitHostShares returns the shares of a host's disks once they have started.
func (s *failovers) awaitHostShares(ctx context.Context, id redoubt.GroupID, disks []*adminv1.Disk) []*adminv1.Share {
	if sharing.Starting(sharesOf(disks)) {
		retryFor(ctx, sharing.StartTimeout, func() bool {
			if now, err := s.readAtHost(ctx, id); err == nil {
				disks = now
			}
			return !sharing.Starting(sharesOf(disks))
		})
	}
	return sharesOf(disks)
}

// productionShares returns the site's shares of a group once they have started.
func (p planSite) productionShares(ctx context.Context, id redoubt.GroupID) (shares []*adminv1.Share) {
	retryFor(ctx, sharing.StartTimeout, func() bool {
		g, _ := p.target.Node.Catalog().Group(id)
		shares = sharing.Messages(p.target.Shares.Shares(g))
		return !sharing.Starting(shares)
	})
	return shares
}

// awaitShares fails unless the shares of an export work. A test failover has already waited for its own.
func (p planSite) awaitShares(ctx context.Context, x *adminv1.Export) (err error) {
	shares := sharesOf(x.GetDisks())
	if x.GetKind() == string(export.KindFailover) {
		shares = p.productionShares(ctx, redoubt.GroupID(x.Group))
	}
	for _, s := range shares {
		err = errors.Join(err, sharing.Problem(s))
	}
	return err
}

// Shares implements plan.Sharer. It asks other daemons only about groups that the site has settings for.
func (p planSite) Shares(ctx context.Context, m plan.Move) (out []plan.Share, err error) {
	g, _ := p.target.Node.Catalog().Group(m.Group)
	var shares []*adminv1.Share
	switch {
	case !p.target.Shares.Used(g):
	case m.Kind == catalog.RunTest:
		var list []*adminv1.Export
		list, err = p.exportsAt(ctx, m.Node, m.Group)
		if i := slices.IndexFunc(list, func(x *adminv1.Export) bool { return x.Label == m.Run }); i >= 0 {
			shares = sharesOf(list[i].Disks)
		}
	case m.Direction == catalog.RunFailback:
		var disks []*adminv1.Disk
		disks, err = p.failovers.readAtHost(ctx, m.Group)
		shares = p.failovers.awaitHostShares(ctx, m.Group, disks)
	default:
		shares = p.productionShares(ctx, m.Group)
	}
	for _, s := range shares {
		if err = errors.Join(err, sharing.Problem(s)); s.State == sharing.StateReady {
			out = append(out, plan.Share{Disk: s.Disk, Portal: s.Portal, Target: s.Target})
		}
	}
	return out, err
}
