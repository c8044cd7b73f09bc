package service

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/restore/receipt"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
)

// ReverseReplicate ships to the old primary what differs, and follows.
func (s *failovers) ReverseReplicate(ctx context.Context, r *adminv1.ReverseReplicateRequest) (*adminv1.ReverseReplicateResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if err := s.writerAnswers(id); err != nil {
		return nil, err
	}
	if err := s.checkRescue(ctx, id); err != nil {
		return nil, err
	}
	p, err := s.target.Exports.Reverse(asked(ctx), id, export.Choices{AllowUnreadable: r.GetAllowUnreadable()})
	if err != nil {
		return nil, err
	}
	g, _ := s.target.Node.Catalog().Group(id)
	compares := p.Hashed && p.Baseline == 0 || s.lastVerified(g).GetLast().GetDifferingBlocks() > 0
	return &adminv1.ReverseReplicateResponse{DirtyBytes: p.Bytes, Fork: admin.FromPosition(p.Fork), OrphanRecords: p.Orphans,
		Disks: receipt.DiskExtents(g.Disks, p.Dirty), Peer: p.Peer, Compares: compares}, nil
}

// Failback moves the writer back to the old primary.
func (s *failovers) Failback(ctx context.Context, r *adminv1.FailbackRequest) (*adminv1.FailbackResponse, error) {
	warnings, err := s.checkFirst(ctx, &adminv1.CheckFailoverRequest{Group: r.GetGroup(), Kind: catalog.JobFailback.String(), NoMachine: r.GetNoMachine(), Unproven: r.GetUnproven(), Force: r.GetForce()})
	if err != nil {
		return nil, err
	}
	start, err := s.target.Dispatcher.ExpectFailback(ctx, redoubt.GroupID(r.GetGroup()), !r.GetNoMachine())
	if err != nil {
		return nil, err
	}
	failback := s.target.Exports.Failback
	if r.GetUnproven() {
		failback = s.target.Exports.FailbackUnproven
	}
	if start {
		failback = s.withMachineStart(failback)
	}
	f, err := failback(checkingClients(asked(ctx)), redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	if start {
		warnings = append(warnings, s.restartWarnings(ctx, redoubt.GroupID(r.GetGroup()))...)
	}
	disks, err := s.hostServes(ctx, redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	shares := s.awaitHostShares(ctx, redoubt.GroupID(r.GetGroup()), disks)
	warnings = append(warnings, sharing.Warnings(shares)...)
	host, _ := states.Writer(f.Writer).Host()
	warnings = append(warnings, refusalWarnings(host, redoubt.GroupID(r.GetGroup()), disks)...)
	j, _ := s.target.Node.Catalog().Job(redoubt.GroupID(r.GetGroup()), f.Job)
	warnings = append(warnings, admin.UnflushedWarnings(target.Unflushed(s.target.Node.Catalog(), j))...)
	return &adminv1.FailbackResponse{Warnings: warnings, Shares: shares, Position: admin.FromPosition(f.Position), Epoch: uint64(f.Epoch),
		PausedMs: uint64(f.Paused.Milliseconds()), OutageMs: uint64(s.target.Dispatcher.Outage(j).Milliseconds()), Writer: f.Writer}, nil
}

// readAtHost has the host read from each of the group's disks, and returns them.
func (s *failovers) readAtHost(ctx context.Context, id redoubt.GroupID) ([]*adminv1.Disk, error) {
	r, err := callHost(ctx, s.peers, sourcePatience, client.ListExports, &adminv1.ListExportsRequest{Group: string(id), ReadDisks: true})
	if err != nil {
		return nil, err
	}
	for _, x := range r.GetExports() {
		if x.GetKind() == "production" {
			return x.GetDisks(), nil
		}
	}
	return nil, fmt.Errorf("the group is not open on the host: %w", redoubt.ErrUnavailable)
}

// hostServes confirms, after a failback, that the host reads its disks and accepts writes. A failure
// does not undo the failback, because a host that cannot be reached may already be writing.
func (s *failovers) hostServes(ctx context.Context, id redoubt.GroupID) (disks []*adminv1.Disk, err error) {
	served := retryFor(ctx, reconnectWait, func() bool {
		disks, err = s.readAtHost(ctx, id)
		if i := slices.IndexFunc(disks, (*adminv1.Disk).GetReadOnly); i >= 0 {
			err = fmt.Errorf("disk %s is read-only (%s): %w", disks[i].Name, disks[i].ReadOnlyReason, redoubt.ErrUnavailable)
		}
		return err == nil
	})
	if served {
		return disks, nil
	}
	return nil, &redoubt.Error{Op: "complete the failback of", Object: string(id), Err: fmt.Errorf("the group was returned to its host, but the host has not confirmed that it serves the disks: %w", err),
		Hint: "run redoubt status on the host; if it cannot serve the disks, redoubt failover unplanned " + string(id) + " opens them here again, with every write up to the failback"}
}

// writerAnswers refuses what only the node that has production can do while that
// one is gone.
func (s *failovers) writerAnswers(id redoubt.GroupID) error {
	g, _ := s.target.Node.Catalog().Group(id)
	at := s.peers.silentWriter(g.Writer)
	if at == "" {
		return nil
	}
	hint := "that node serves the failed-over disks: start redoubtd on it, then try again"
	if s.target.wasRemoved(at) {
		hint = "that node was removed, and must never be started again; for the next step, run redoubt status " + string(id)
	}
	return &redoubt.Error{Op: "reach the failed-over disks of group", Object: string(id), Err: fmt.Errorf("node %s does not respond: %w", at, redoubt.ErrUnavailable), Hint: hint}
}

// wasRemoved reports whether a node was removed from the site, which `node alone` does to all others.
func (t *Target) wasRemoved(node string) bool {
	n, _ := t.Node.Catalog().Node(redoubt.NodeID(node))
	return n.State == catalog.NodeRemoved
}

// Resynchronise begins an epoch in which the source ships what differs.
func (s *failovers) Resynchronise(ctx context.Context, r *adminv1.ResynchroniseRequest) (*adminv1.ResynchroniseResponse, error) {
	g, err := s.target.Store.Resync(ctx, redoubt.GroupID(r.GetGroup()), r.GetHost())
	if err != nil {
		return nil, err
	}
	f, _ := g.Lineage.Find(g.Epoch)
	var warnings []string
	if n := s.lastVerified(g).GetLast().GetChangedAtSourceBlocks(); n > 0 {
		warnings = append(warnings, fmt.Sprintf("%d blocks were changed on the host outside Redoubt, and will replace the secondary site's copies; recovery point %d:%d keeps their earlier content", n, f.Parent, f.At))
	}
	return &adminv1.ResynchroniseResponse{Warnings: warnings, Epoch: uint64(g.Epoch), FromEpoch: uint64(f.Parent), FromLsn: uint64(f.At), State: g.State.String()}, nil
}

// describeUsers says who uses a disk at a node.
func describeUsers(d *adminv1.Disk, node string) string {
	users := slices.Clone(d.GetPrograms())
	unknown := d.GetUnknownClients()
	switch {
	case unknown == 1:
		users = append(users, "a client that connects over TCP or from a container")
	case unknown > 1:
		users = append(users, fmt.Sprintf("%d connections from unidentified programs (over TCP or from a container)", unknown))
	case len(users) == 0:
		users = []string{"an NBD client"}
	}
	text := fmt.Sprintf("disk %s is in use on %s by %s", d.GetName(), node, strings.Join(users, ", "))
	if len(d.GetMounts()) > 0 {
		text += ", and is mounted at " + strings.Join(d.GetMounts(), ", ")
	}
	return text
}
