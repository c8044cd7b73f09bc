package target

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// findGroup sets c.g. It creates the group for a host that names one that does not exist, or one
// whose points have all been deleted.
func (c *handshake) findGroup(ctx context.Context) error {
	g, h := &c.g, &c.h
	if err := c.node.Barrier(ctx); err != nil {
		return err
	}
	var known bool
	*g, known = c.catalog.Group(h.Group)
	foreign := func() bool { return g.UUID != h.UUID && !lostIdentity(g, c.peer, h) }
	renew := known && foreign() && c.catalog.Vacant(g.ID) == nil
	if !known || renew {
		if c.peer.Role == pki.RoleTarget && c.peer.Name == h.Source {
			return c.fail(fmt.Errorf("the certificate is for %s, not for source/%s: %w", c.peer, h.Source, redoubt.ErrDenied),
				"a computer that is both a node and a protected host must run two redoubtd processes, each with its own name, certificate and data_dir")
		}
		if h.Probe || c.peer.Role != pki.RoleSource || c.peer.Name != h.Source {
			return c.fail(redoubt.ErrNotFound, "a group is created at the secondary site when its host first connects")
		}
		if err := c.createGroup(ctx, renew); err != nil {
			return err
		}
	}
	if foreign() && c.fromHost() {
		return c.fail(fmt.Errorf("the secondary site has a group of that name with different disks, or with the disks in a different order: %w", redoubt.ErrExists),
			fmt.Sprintf("to keep using the secondary site's group, recreate the host's group to match it. Run on the host: redoubt group remove %[1]s --force, then redoubt protect --group %[1]s with the original disks (in redoubtd.yaml, list them in their old order); or choose another group name", g.ID))
	}
	if foreign() {
		return c.fail(fmt.Errorf("the secondary site has a group of that name that belongs to another host: %w", redoubt.ErrExists), "choose another group name")
	}
	return nil
}

// createGroup creates the sender's group. With renew, it takes the name of one whose points are deleted.
func (c *handshake) createGroup(ctx context.Context, renew bool) error {
	g, h := &c.g, &c.h
	count := 0
	for _, other := range c.catalog.Groups() {
		if other.Source == h.Source {
			count++
		}
	}
	if count >= c.maxGroups && !renew {
		return &redoubt.Error{Op: "create group", Object: string(h.Group), Err: fmt.Errorf("host %s has %d groups, which is the limit: %w", h.Source, count, redoubt.ErrDenied),
			Hint: "remove a group that is no longer needed: run redoubt group unprotect GROUP --delete-points, then redoubt group forget GROUP"}
	}
	create := catalog.CreateGroup{ID: h.Group, UUID: h.UUID, Source: h.Source, SourceAddr: h.Advertise,
		Disks: h.Members(), K: h.K, M: h.M, Now: c.now().UnixNano()}
	if h.K == 0 {
		create.K, create.M = c.k, c.m
	}
	if ok, err := c.update(ctx, g, c.catalog.Creation(create, renew, c.node.Quorum().Voters)); !ok {
		return cmp.Or[error](err, &redoubt.Error{Op: "create group", Object: string(h.Group), Err: redoubt.ErrUnavailable})
	}
	c.logger.Info("group created", "group", g.ID, "source", g.Source, "owner", g.Owner, "k", g.K, "m", g.M)
	return nil
}

// record stores what the sender reports: its address, the writes that it has lost, the progress of
// its job, and its journal. It also carries out an operator's command that came with the Hello.
// The Welcome describes the group after all of that.
func (c *handshake) record(ctx context.Context) (w ship.Welcome, err error) {
	g, h := &c.g, &c.h
	if err := c.recordAddress(ctx); err != nil {
		return w, err
	}
	if known := c.catalog.Binding(g.ID).Journal; known != "" && h.Journal != "" && known != h.Journal {
		h.Receipt = nil // this is not the journal in which writes were lost
	}
	if h.Receipt != nil && g.UUID == h.UUID && c.fromHost() {
		if err := c.recordReceipt(ctx, g, h.Receipt); err != nil {
			c.logger.Warn("cannot record the loss receipt; the host sends it again when it next connects", "group", g.ID, "err", err)
		}
	}
	if h.Job != nil && c.fromHost() {
		if *g, err = c.operator.recordJobReport(ctx, *g, h.Job); err != nil {
			return w, err
		}
	}
	var answer *ship.Answer
	if h.Ask != nil && h.Probe && c.fromHost() {
		if time.Since(c.arrived) > askExpiry {
			return w, c.fail(fmt.Errorf("the command timed out waiting for the other nodes: %w", redoubt.ErrUnavailable), "nothing was changed; try again")
		}
		answer = c.operator.answer(ctx, g, h.Ask)
	}
	w = c.welcome(g)
	w.Answer = answer
	if c.primary {
		w.Second = c.hosts.Second(g)
		err = c.checkJournal(ctx, &w)
	}
	if g.UUID != h.UUID {
		w.UUID = g.UUID // which the host has lost
	}
	return w, err
}

// recordAddress records where the group's host listens. Reverse replication connects to that
// address, so it is recorded even while a node writes the group.
func (c *handshake) recordAddress(ctx context.Context) error {
	was, now := c.g.SourceAddr, c.h.Advertise
	if now == was || now == "" || !c.fromHost() {
		return nil
	}
	ok, err := c.update(ctx, &c.g, catalog.UpdateGroup{Group: c.g.ID, SourceAddr: now})
	if ok {
		c.logger.Info("the host's listening address has changed", "group", c.g.ID, "was", was, "now", c.g.SourceAddr)
	}
	return err
}

// checkDisks refuses a host that lacks a disk, or a part of one, that the catalog has.
func checkDisks(g *catalog.Group, h *ship.Hello) error {
	if len(h.Disks) == 0 {
		return nil
	}
	for _, known := range g.Disks {
		var why, hint string
		switch d, ok := h.Named(known.ID); {
		case !ok || d.Name != known.Name:
			why, hint = "the host does not have disk "+known.Name, fmt.Sprintf("to continue with the disks that the host has, run redoubt group unprotect %[1]s, then redoubt group protect %[1]s; the recovery points are kept", g.ID)
		case d.Size < known.Size:
			why = fmt.Sprintf("disk %s has %d bytes on the host, but %d at the secondary site", d.Name, d.Size, known.Size)
			hint = fmt.Sprintf("enlarge the disk's image or device, then run on the host: redoubt disk grow %s %s --size %d", g.ID, d.Name, known.Size)
		default:
			continue
		}
		return acceptError(g.ID, fmt.Errorf("%s: %w", why, redoubt.ErrInvalid), hint)
	}
	return nil
}
