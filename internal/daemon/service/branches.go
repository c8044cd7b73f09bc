package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/restore/receipt"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/target/export"
)

// branches are the writes of an old primary that a failover left behind: a part is in the
// history of the secondary site, the rest is kept by the source.
type branches struct {
	*roles
	receiptForHost waitlock.Mutex // a node computes one receipt at a time for hosts
}

// sourcePatience bounds a question to a group's source, which may be gone.
const sourcePatience = 10 * time.Second

// ListBranches lists the tails that failovers have left: those that the source
// keeps, and at a target also those in the history.
func (s *branches) ListBranches(ctx context.Context, r *adminv1.ListBranchesRequest) (*adminv1.ListBranchesResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if g := protectedHere(s.source, id); g != nil {
		return s.keptBranches(g)
	}
	out := &adminv1.ListBranchesResponse{Branches: s.unstoredBranches(ctx, id)}
	stretches, err := s.target.Store.History().Branches(id)
	if errors.Is(err, redoubt.ErrNotFound) && len(out.Branches) > 0 {
		return out, nil // they have outlived their group
	}
	if err != nil {
		return nil, err
	}
	for _, b := range stretches {
		out.Branches = append(out.Branches, &adminv1.Branch{Id: redoubt.Position{Epoch: b.Epoch, LSN: b.To}.String(), KeptBy: "history",
			Epoch: uint64(b.Epoch), AfterLsn: uint64(b.From), HeadLsn: uint64(b.To)})
	}
	there, err := s.branchesAtSource(ctx, id)
	out.SourceError = errorText(err)
	g, _ := s.target.Node.Catalog().Group(id)
	for _, b := range there {
		b.Problem = s.baseProblem(ctx, g, tailOf(b))
	}
	out.Branches = append(out.Branches, there...)
	return out, nil
}

// baseProblem returns why the recovery point under a branch cannot be opened, or "".
func (s *branches) baseProblem(ctx context.Context, g catalog.Group, t export.Tail) string {
	if _, _, err := s.target.Exports.BranchBase(ctx, g, t); err != nil {
		return errtext.WithHint(err)
	}
	return ""
}

// tailOf describes a host's branch, without a way to read it.
func tailOf(b *adminv1.Branch) export.Tail {
	return export.Tail{ID: b.Id, After: redoubt.Position{Epoch: redoubt.Epoch(b.Epoch), LSN: redoubt.LSN(b.AfterLsn)}, Head: redoubt.LSN(b.HeadLsn),
		Base: ship.Fingerprint{LSN: redoubt.LSN(b.Base.GetLsn()), Time: b.Base.GetTime(), Sum: b.Base.GetSum()}, HostDisks: b.HostDisks}
}

func (s *branches) keptBranches(g *source.Group) (*adminv1.ListBranchesResponse, error) {
	bs, err := g.Branches()
	if err != nil {
		return nil, err
	}
	out := &adminv1.ListBranchesResponse{}
	st := g.Status()
	for _, b := range bs {
		out.Branches = append(out.Branches, s.keptBranch(b, slices.Concat(st.Disks, st.Gone)))
	}
	return out, nil
}

func (s *branches) keptBranch(b source.Branch, disks []redoubt.Disk) *adminv1.Branch {
	m := &adminv1.Branch{Id: b.ID, KeptBy: states.HostWriter(s.node.Name), Epoch: uint64(b.After.Epoch), AfterLsn: uint64(b.After.LSN), HeadLsn: uint64(max(b.Last, b.After.LSN)),
		Records: uint64(b.Records), Bytes: uint64(b.Bytes), FirstTime: admin.FromNanos(b.FirstTime), LastTime: admin.FromNanos(b.LastTime),
		HostDisks: receipt.DiskNames(b.HostDisks)}
	if b.Base.LSN != 0 {
		m.Base = &adminv1.BranchBase{Lsn: uint64(b.Base.LSN), Time: b.Base.Time, Sum: b.Base.Sum}
	}
	for _, d := range disks {
		if n := b.Disks[d.ID.String()]; n > 0 {
			m.Disks = append(m.Disks, &adminv1.BranchDisk{Disk: uint32(d.ID), Bytes: n})
		}
	}
	return m
}

// branchesAtSource lists the branches that the group's present and former hosts keep. After an
// error it still returns those of the hosts that answered.
func (s *branches) branchesAtSource(ctx context.Context, id redoubt.GroupID) ([]*adminv1.Branch, error) {
	request := &adminv1.ListBranchesRequest{Group: string(id)}
	r, err := callHost(ctx, s.peers, sourcePatience, client.ListBranches, request)
	all := r.GetBranches()
	former, unknown := hostcluster.FormerHosts(s.target.Node.Catalog(), id)
	ctx, cancel := context.WithTimeout(ctx, sourcePatience)
	defer cancel()
	for _, host := range slices.Sorted(maps.Keys(former)) {
		c, failed := s.peers.host(ctx, id, host, former[host])
		if failed == nil {
			r, failed = c.ListBranches(ctx, request)
			all = append(all, r.GetBranches()...)
			c.Close()
		}
		if !errors.Is(failed, redoubt.ErrNotFound) {
			err = errors.Join(err, failed)
		}
	}
	return all, errors.Join(err, unknown)
}

// keeper returns a client of the host that keeps a branch, or else of the group's present host.
func (s *branches) keeper(ctx context.Context, id redoubt.GroupID, branch string) (*admin.Client, error) {
	former, err := hostcluster.FormerHosts(s.target.Node.Catalog(), id)
	if err == nil && len(former) > 0 {
		all, _ := s.branchesAtSource(ctx, id) // the present host reports a branch that is not found
		for _, b := range all {
			if host, _ := states.Writer(b.KeptBy).Host(); b.Id == branch && former[host] != "" {
				return s.peers.host(ctx, id, host, former[host])
			}
		}
	}
	return s.peers.source(ctx, id)
}

// tail returns a branch that the source or a master target keeps, in a form that can be opened.
func (s *branches) tail(ctx context.Context, id redoubt.GroupID, branch string) (export.Tail, error) {
	if export.IsUnstored(branch) {
		return s.unstoredTail(ctx, id, branch)
	}
	bs, err := s.branchesAtSource(ctx, id)
	for _, b := range bs {
		if b.Id != branch {
			continue
		}
		t := tailOf(b)
		t.Read = func(ctx context.Context, fn func([]redoubt.Write) error) error {
			c, err := s.keeper(ctx, id, branch)
			if err != nil {
				return err
			}
			defer c.Close()
			return c.ReadBranch(ctx, id, branch, fn)
		}
		return t, nil
	}
	if err != nil {
		return export.Tail{}, err
	}
	return export.Tail{}, &redoubt.Error{Op: "open branch", Object: string(id) + "/" + branch, Err: redoubt.ErrNotFound, Hint: "run `redoubt branch list` to see the branches; if the branch's writes are stored as recovery points, open it with --at instead of --branch"}
}

// DropBranch deletes a branch that the source or a master target keeps.
func (s *branches) DropBranch(ctx context.Context, r *adminv1.DropBranchRequest) (*adminv1.DropBranchResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if s.target != nil && export.IsUnstored(r.GetId()) {
		return s.dropUnstored(ctx, r)
	}
	if g := protectedHere(s.source, id); g != nil {
		b, err := g.DropBranch(r.GetId())
		if err != nil {
			return nil, err
		}
		st := g.Status()
		return &adminv1.DropBranchResponse{Dropped: s.keptBranch(b, slices.Concat(st.Disks, st.Gone))}, nil
	}
	c, err := s.keeper(ctx, id, r.GetId())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	out, err := c.DropBranch(ctx, r)
	if err != nil {
		return nil, err
	}
	return out, s.target.Exports.UnpinBranch(ctx, id, r.GetId())
}

// StreamBranch streams the writes of a branch that this source or master target keeps.
func (s *branches) StreamBranch(ctx context.Context, r *adminv1.StreamBranchRequest, out *connect.ServerStream[adminv1.StreamBranchResponse]) error {
	err := s.readKept(ctx, redoubt.GroupID(r.GetGroup()), r.GetId(), func(ws []redoubt.Write) error {
		m := &adminv1.StreamBranchResponse{}
		for i := range ws {
			w := &ws[i]
			m.Writes = append(m.Writes, &adminv1.BranchWrite{Lsn: uint64(w.LSN), Time: w.Time, Disk: uint32(w.Disk), Kind: uint32(w.Kind), Off: w.Extent.Off, Len: w.Extent.Len, Data: w.Data, Crc32C: w.CRC})
		}
		return out.Send(m)
	})
	if err != nil {
		return err
	}
	return out.Send(&adminv1.StreamBranchResponse{End: true})
}

// GetLossReceipt lists the writes that a failover lost, as far as both sites know them.
func (s *branches) GetLossReceipt(ctx context.Context, r *adminv1.GetLossReceiptRequest) (*adminv1.GetLossReceiptResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	peer, _ := admin.PeerFrom(ctx)
	if g := protectedHere(s.source, id); g != nil && peer.Role != pki.RoleSource {
		if r.GetOwn() || peer.Role == pki.RoleTarget { // A node completes the host's list itself.
			return receipt.AtHost(g, r.GetMaxWrites())
		}
		return s.receiptFromSite(ctx, g, r)
	}
	g, ok := s.target.Node.Catalog().Group(id)
	if peer.Role == pki.RoleSource {
		if g.Source != peer.Name {
			return nil, &redoubt.Error{Op: "get the loss receipt of", Object: string(id), Err: fmt.Errorf("a host may read only the receipts of its own groups: %w", redoubt.ErrDenied)}
		}
		s.receiptForHost.Lock()
		defer s.receiptForHost.Unlock()
	}
	if !ok {
		return nil, noGroup(id)
	}
	askHost := func(ctx context.Context, r *adminv1.GetLossReceiptRequest) (*adminv1.GetLossReceiptResponse, error) {
		return callHost(ctx, s.peers, sourcePatience, client.GetLossReceipt, r)
	}
	site := receipt.Site{Catalog: s.target.Node.Catalog(), Writes: s.target.Store.History().Writes, Changed: s.target.Store.History().Changed,
		AskHost: askHost, Branches: s.savedWrites, Logger: s.node.Logger}
	for _, u := range s.target.Exports.Unstored() {
		if u.UUID == g.UUID && u.Relayed() {
			site.Relayed = append(site.Relayed, receipt.Branch{ID: u.ID, Epoch: u.Epoch(), Writes: u.Writes})
		}
	}
	site.Moves = movesOf(site.Catalog, g)
	return site.Receipt(ctx, g, r.GetMaxWrites())
}

// siteReceiptPatience is how long a host waits for a node's receipt.
const siteReceiptPatience = 10 * time.Second

// receiptFromSite asks a node, because the host's journal may lack lost writes that the site has, and
// the host cannot tell whether the site still has them. Without an answer it returns the host's own list.
func (s *branches) receiptFromSite(ctx context.Context, g *source.Group, r *adminv1.GetLossReceiptRequest) (*adminv1.GetLossReceiptResponse, error) {
	var out *adminv1.GetLossReceiptResponse
	c, siteErr := admin.DialSite(s.node.SiteWays(), s.node.Credentials)
	if siteErr == nil {
		out, siteErr = callOnce(ctx, c, siteReceiptPatience, client.GetLossReceipt, r)
	}
	if siteErr == nil {
		return out, nil
	}
	unconfirmed := "no node has supplied the loss receipt (" + errtext.Describe(siteErr) + ")"
	advice := "run redoubt failover receipt " + r.GetGroup() + " on a node"
	out, err := receipt.AtHost(g, r.GetMaxWrites())
	switch {
	case err == nil:
		out.Warnings = []string{unconfirmed + ", so this is only the host's own list, which may be wrong; " + advice}
		return out, nil
	case errors.Is(siteErr, redoubt.ErrNotFound):
		return nil, err
	}
	return nil, &redoubt.Error{Op: "get the loss receipt of", Object: r.GetGroup(), Hint: advice,
		Err: fmt.Errorf("%s, and this host has no list of lost writes: %w", unconfirmed, redoubt.ErrUnavailable)}
}

// savedWrites implements receipt.Site.Branches.
func (s *branches) savedWrites(ctx context.Context, g catalog.Group) (out []receipt.Branch) {
	for _, u := range s.target.Exports.Unstored() {
		if u.UUID == g.UUID {
			out = append(out, receipt.Branch{ID: u.ID, Epoch: u.Epoch(), Writes: u.Writes})
		}
	}
	atHost, _ := s.branchesAtSource(ctx, g.ID) // Without an answer, the receipt is still a lower bound.
	for _, b := range atHost {
		id := branchid.Parse(b.Id) // It has the epoch of the writes; b.Epoch is that of the point before them.
		if id.AtHost() && id.Kind != branchid.Differing && s.baseProblem(ctx, g, tailOf(b)) == "" {
			out = append(out, receipt.Branch{ID: b.Id, Epoch: id.Epoch, Writes: b.Records})
		}
	}
	return out
}
