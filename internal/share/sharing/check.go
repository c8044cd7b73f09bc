package sharing

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

// kernelPortals matches a directory for each portal of LIO, which is named after its address.
const kernelPortals = "/sys/kernel/config/target/iscsi/*/tpgt_*/np/*"

// Check fails if this computer could not share a disk at a portal.
func (r *reconciler) Check(ctx context.Context, portal netip.AddrPort) error {
	if err := tryBind(portal); err != nil && (!errors.Is(err, unix.EADDRINUSE) || !r.targetHas(portal)) {
		return &redoubt.Error{Op: "listen on portal", Object: portal.String(), Err: err,
			Hint: "give --portal an address that " + r.o.Name + " has, or 0.0.0.0 for all, and a free port; at the secondary site, give each node its own with --portal NODE=IP"}
	}
	return r.client().Check(ctx)
}

// tryBind does not listen, so it never takes the port from a target that is starting, or from another check.
func tryBind(portal netip.AddrPort) error {
	ip, port := portal.Addr(), int(portal.Port())
	family, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: ip.As16(), Port: port})
	if ip.Is4() {
		family, address = unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(fd, address), unix.Close(fd))
}

// targetHas reports whether the port is used by a target with the same address, which can share it,
// or by one of this daemon's shares, which may be about to change its address.
func (r *reconciler) targetHas(portal netip.AddrPort) bool {
	dirs, _ := filepath.Glob(kernelPortals) // The pattern is valid.
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(dirs, func(dir string) bool { return filepath.Base(dir) == portal.String() }) ||
		slices.ContainsFunc(r.luns, func(l lun) bool { return l.share.Portal.Port() == portal.Port() && l.report.State == agent.Ready })
}

// kernelTakesDefaultPort reports whether a target of this computer, such as one of targetcli, listens on
// the default port of all addresses.
func kernelTakesDefaultPort() bool {
	dirs, _ := filepath.Glob(kernelPortals) // The pattern is valid.
	return slices.ContainsFunc(dirs, func(dir string) bool {
		portal, _ := netip.ParseAddrPort(filepath.Base(dir))
		return portal.Port() == defaultPort && portal.Addr().IsUnspecified()
	})
}

// defaultPortTaken reports whether a share other than old needs the default port on all addresses, even
// if it has no target at present.
func (h *Host) defaultPortTaken(old *settings) bool {
	for _, g := range h.source.Load().Groups() {
		list, _ := h.settings(g) // Health reports the error.
		if slices.ContainsFunc(list, func(x *settings) bool { return x != old && x.takesDefaultPort(h.o.Name, h.o.Advertise) }) {
			return true
		}
	}
	ownTarget := old != nil && old.takesDefaultPort(h.o.Name, h.o.Advertise)
	return !ownTarget && kernelTakesDefaultPort()
}

// defaultPortTaken reports whether another share than x needs the default port on all addresses of a
// node for which x has no portal.
func (s *Site) defaultPortTaken(g catalog.Group, x *settings) bool {
	c := s.node.Catalog()
	nodes := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n catalog.NodeInfo) bool { return !n.State.Member() || x.Portals[string(n.ID)].IsValid() })
	for _, other := range c.Groups() {
		list, _ := settingsOf(c, other) // The site's health reports a document that cannot be read.
		for _, y := range list {
			same := other.ID == g.ID && y.Disk == x.Disk && y.Test == x.Test
			// A node that advertises a name listens on all addresses in either case.
			conflicts := func(n catalog.NodeInfo) bool {
				return y.takesDefaultPort(string(n.ID), n.Addr) && !(&settings{Advertised: true}).takesDefaultPort(string(n.ID), n.Addr)
			}
			if !same && slices.ContainsFunc(nodes, conflicts) {
				return true
			}
		}
	}
	return false
}

// A NodeCheck calls Check on a node, which may be this one.
type NodeCheck func(ctx context.Context, node redoubt.NodeID, portal netip.AddrPort) error

// checkNodes fails if a node could not share the disk, since a failover may choose any of them. That
// is only a warning if the node is down, or if the disk is needed now, and only one node matters.
func (s *Site) checkNodes(ctx context.Context, g catalog.Group, x *settings, check NodeCheck) (warnings []string, _ error) {
	c := s.node.Catalog()
	for name := range x.Portals {
		if n, ok := c.Node(redoubt.NodeID(name)); name != "" && (!ok || !n.State.Member()) {
			return nil, invalid("run `redoubt node list` to see the nodes", "the site has no node %.100q", name)
		}
	}
	needed, first := atSite(g) && !x.Test, s.settings(g, x.Test).find(x.Disk, x.Test) == nil
	for _, n := range c.Nodes() {
		if !n.State.Member() {
			continue
		}
		if !s.node.Alive(n.ID) {
			warnings = append(warnings, fmt.Sprintf("node %s does not respond, and was not checked; run this command again when it is back", n.ID))
			continue
		}
		warnings = append(warnings, x.exposure(string(n.ID), n.Addr)...)
		listen, _ := x.portal(string(n.ID), n.Addr)
		err, refuse := check(ctx, n.ID, listen), !needed
		if err == nil { // Existing shares can change their common address only one after another.
			err, refuse = s.portConflict(g, x, n), refuse && first
		}
		if err != nil && refuse {
			return nil, &redoubt.Error{Op: opShare, Object: x.Name, Err: fmt.Errorf("node %s could not share it: %w", n.ID, err), Hint: redoubt.Hint(err)}
		} else if err != nil {
			warnings = append(warnings, fmt.Sprintf("node %s could not share the disk: %s", n.ID, errtext.WithHint(err)))
		}
	}
	return warnings, nil
}

// portConflict fails if a node could not listen for x and for another of the site's shares at once.
// A test failover could then keep production from being shared.
func (s *Site) portConflict(g catalog.Group, x *settings, n catalog.NodeInfo) error {
	c := s.node.Catalog()
	own, _ := x.portal(string(n.ID), n.Addr)
	for _, other := range c.Groups() {
		list, _ := settingsOf(c, other) // The site's health reports a document that cannot be read.
		for _, y := range list {
			p, _ := y.portal(string(n.ID), n.Addr)
			same := other.ID == g.ID && y.Disk == x.Disk && y.Test == x.Test
			overlap := p.Port() == own.Port() && (p.Addr().IsUnspecified() || own.Addr().IsUnspecified())
			if !same && p != own && overlap {
				return &redoubt.Error{Op: "listen on portal", Object: own.String(), Err: fmt.Errorf("a share of disk %s of group %s has the portal %s: %w", y.Name, other.ID, p, redoubt.ErrInvalid),
					Hint: "give both shares a --portal with a specific address, or different ports"}
			}
		}
	}
	return nil
}

// CheckProduction fails if this node could not share the disks of a group after a failover. It
// returns the names of those that it would share.
func (s *Site) CheckProduction(ctx context.Context, g catalog.Group) (disks []string, err error) {
	for _, x := range s.settings(g, false) {
		if listen, _ := x.portal(s.o.Name, s.o.Advertise); x.inGroup(g) && err == nil {
			disks, err = append(disks, x.Name), s.Check(ctx, listen)
		}
	}
	return disks, err
}

// WithPortalOn returns the shared disks, as GROUP/DISK, that have an address of their own for a node.
func (s *Site) WithPortalOn(node string) (disks []string) {
	for _, g := range s.node.Catalog().Groups() {
		for _, d := range g.Disks {
			hasPortal := func(test bool) bool {
				x := s.settings(g, test).find(d.ID, test)
				return x != nil && x.Portals[node].IsValid()
			}
			if hasPortal(false) || hasPortal(true) {
				disks = append(disks, string(g.ID)+"/"+d.Name)
			}
		}
	}
	return disks
}
