// Package receipt computes the loss receipt: the list of writes that an unplanned failover lost.
//
// The lost writes are those of the old epoch after the promoted recovery point. The first of them
// may be in the secondary site's history, and only the host's journal has the rest. Until the host
// is back, the secondary site can therefore give only a lower bound. Afterwards it lists its own
// part up to where the host's list begins, so that no write is counted twice.
package receipt

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Site is what a node of the secondary site computes a receipt from.
type Site struct {
	Catalog *catalog.Catalog
	// Writes calls fn with the stored writes of a stretch of a group's history.
	Writes func(ctx context.Context, id redoubt.GroupID, st redoubt.Stretch, fn func(*ship.Entry) bool) error
	// Changed returns the ranges that a stretch wrote. It still works when its writes are pruned.
	Changed func(ctx context.Context, id redoubt.GroupID, st redoubt.Stretch) (map[redoubt.DiskID][]redoubt.Extent, error)
	// AskHost gets the receipt of the group's protected host.
	AskHost func(context.Context, *adminv1.GetLossReceiptRequest) (*adminv1.GetLossReceiptResponse, error)
	// Branches lists the writes that hosts and nodes have saved. It may be nil.
	Branches func(context.Context, catalog.Group) []Branch
	// Relayed are the branches with writes that relays have delivered after a failover.
	Relayed []Branch
	// Moves are the epochs that only moved the group's production to another node.
	Moves  Moves
	Logger *slog.Logger
}

// defaultLostWrites is how many writes a receipt lists unless more are asked for.
const defaultLostWrites = 1000

// listedWrites is how many writes a receipt lists for a request that wants so
// many: an answer must not become longer than a message may be.
func listedWrites(want uint32) int {
	if want == 0 {
		return defaultLostWrites
	}
	return int(min(want, source.MaxLostWrites))
}

// AtHost returns the receipt from the journal of a fenced host. It lists up to maxWrites writes.
func AtHost(g *source.Group, maxWrites uint32) (*adminv1.GetLossReceiptResponse, error) {
	limit := listedWrites(maxWrites)
	r, ok := g.Receipt()
	st := g.Status()
	if !ok {
		return nil, &redoubt.Error{Op: "get the loss receipt of", Object: string(st.ID), Err: redoubt.ErrNotFound, Hint: "no failover has fenced this host, so no writes were lost"}
	}
	if r.Gone {
		return nil, &redoubt.Error{Op: "get the loss receipt of", Object: string(st.ID), Err: redoubt.ErrNotFound,
			Hint: "the journal from before the failover no longer exists, so this host cannot list the lost writes; run `redoubt failover receipt` at the secondary site"}
	}
	out := &adminv1.LossReceipt{
		Group: string(st.ID), Complete: !r.Bound, Fork: admin.FromPosition(r.Fork), OldHead: admin.FromPosition(r.Head),
		Records: r.Records, Bytes: r.Bytes, Branch: st.Role.Branch, Truncated: r.Truncated || len(r.Writes) > limit,
		KeptElsewhere: r.KeptElsewhere, GivenUp: r.GivenUp, SnapshotCapture: g.Captured(), MissingDisks: DiskNames(r.Joining),
		Unflushed: g.UnflushedClients(r.Head.Epoch),
	}
	if r.Records > 0 {
		out.FirstTime, out.LastTime, out.OldHeadTime = admin.FromNanos(r.First.UnixNano()), admin.FromNanos(r.Last.UnixNano()), admin.FromNanos(r.Last.UnixNano())
	}
	for _, w := range r.Writes[:min(limit, len(r.Writes))] {
		out.Writes = append(out.Writes, &adminv1.LostWrite{Lsn: uint64(w.LSN), Time: admin.FromNanos(w.Time), Disk: uint32(w.Disk), Kind: w.Kind.String(), Extent: admin.FromExtent(w.Extent)})
	}
	out.Disks = DiskExtents(slices.Concat(st.Disks, st.Gone), r.Extents)
	return &adminv1.GetLossReceiptResponse{Receipt: out}, nil
}

// Receipt returns a lower bound until the host is back, and then the exact list.
func (s Site) Receipt(ctx context.Context, g catalog.Group, maxWrites uint32) (*adminv1.GetLossReceiptResponse, error) {
	id, limit := g.ID, listedWrites(maxWrites)
	if g.PromotedAt == 0 {
		return nil, &redoubt.Error{Op: "get the loss receipt of", Object: string(id), Err: redoubt.ErrNotFound, Hint: "the group was never failed over"}
	}
	failover := s.failoverEpoch(g)
	if r := g.Receipt; r != nil && !hostWrites(g) && r.Epoch < g.Written(g.Promoted).Epoch {
		g.Receipt = nil // of an earlier failover: this one took over from another node
	}
	oldHead := s.Catalog.ReplacedHead(&g)
	replaced := g.Receipt != nil && (nodeWasReplaced(g, failover, g.Receipt.Epoch) || g.Written(oldHead).Epoch > g.Receipt.Epoch)
	if r := g.Receipt; r != nil && hostWrites(g) && r.Epoch < g.Promoted.Epoch {
		g.Promoted = forkPoint(g, r.Epoch) // not the failback's point, which lost nothing
	}
	oldEpoch := g.Promoted.Epoch
	if g.Receipt != nil {
		oldEpoch = g.Receipt.Epoch
	} else if !hostWrites(g) && !oldHead.IsZero() && g.Written(oldHead) != g.Written(g.Promoted) {
		oldEpoch = oldHead.Epoch
	}
	if fork := forkPoint(g, oldEpoch); !hostWrites(g) && fork.LSN < g.Promoted.LSN {
		g.Promoted = fork // The point was on a branch, so the loss begins where that branch does.
	}
	out := &adminv1.LossReceipt{
		Group: string(id), Fork: admin.FromPosition(g.Promoted),
		OldHead:      &adminv1.Position{Epoch: uint64(oldEpoch), Lsn: uint64(g.KnownHead)},
		UnknownSince: admin.FromNanos(g.LastContact),
		Records:      uint64(max(g.KnownHead, g.Promoted.LSN) - g.Promoted.LSN),
	}
	// The host of a captured VM never reports an unplanned failover's loss, so g.Receipt stays nil.
	out.SnapshotCapture = s.Catalog.OnlyCuts(id, g.Written(g.Promoted).Epoch)
	if r := g.Receipt; r != nil {
		out.Complete, out.UnknownSince = !replaced, nil
		out.Records, out.Bytes = r.Writes, r.Bytes
		out.OldHead = &adminv1.Position{Epoch: uint64(r.Epoch), Lsn: uint64(max(r.Last, g.Promoted.LSN))}
		out.FirstTime, out.LastTime = admin.FromNanos(r.FirstTime), admin.FromNanos(r.LastTime)
	}
	if err := s.listLost(ctx, g, out, limit); err != nil {
		s.Logger.Warn("cannot list the lost writes for the loss receipt", "group", string(id), "err", err, "hint", redoubt.Hint(err))
		out.Truncated = true
	}
	out.Complete = out.Complete && !s.endedWithOverlay(id, redoubt.Epoch(out.OldHead.GetEpoch()))
	// Epoch 2 can only have taken over from the host, and the branch of a captured VM holds blocks, not writes.
	if mayRise := !out.Complete && failover > 2 && !out.SnapshotCapture; mayRise && s.Branches != nil {
		ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
		defer cancel()
		countBranches(out, g.Lineage, failover, s.Branches(ctx, g))
	}
	addRelayed(out, s.Relayed)
	out.OldHeadTime = oldHeadTime(g, out.OldHead.GetLsn())
	addJobs(out, s.Catalog, id)
	return &adminv1.GetLossReceiptResponse{Receipt: out}, nil
}

// endedWithOverlay reports whether a VM's last writes in an epoch may have bypassed the journal.
func (s Site) endedWithOverlay(id redoubt.GroupID, e redoubt.Epoch) bool {
	past, ok := s.Catalog.Timeline(id)
	return ok && slices.ContainsFunc(past.OverlaySpans(), func(span timeline.OverlaySpan) bool { return span.Epoch == e && span.Until == 0 })
}

// hostWrites reports whether the group's writer is its protected host.
func hostWrites(g catalog.Group) bool { return g.Writer == catalog.SourceWriter(g.Source) }

// nodeWasReplaced reports whether production may have failed over from one node to another since the
// host wrote in hostEpoch. The host's receipt does not count what the first node lost.
func nodeWasReplaced(g catalog.Group, failover, hostEpoch redoubt.Epoch) bool {
	last, _ := g.Lineage.Find(failover)
	before, _ := g.Lineage.Find(last.Parent)
	// The host may have missed the epoch of a cancelled failover. That is empty and skips a number.
	cancelled := before.At == last.At && before.Epoch > before.Parent+1
	return before.Epoch > hostEpoch && !cancelled
}

// forkPoint returns the last write that the promoted point shares with the history of epoch e.
func forkPoint(g catalog.Group, e redoubt.Epoch) redoubt.Position {
	at, _ := g.Lineage.PartsFrom(e)
	for _, st := range g.Lineage.Path(g.Promoted) {
		if st.From < at && at <= st.To {
			return redoubt.Position{Epoch: st.Epoch, LSN: at}
		}
	}
	return g.Promoted
}

// oldHeadTime is when the old source made its write head, nil if that is unknown.
func oldHeadTime(g catalog.Group, head uint64) *timestamppb.Timestamp {
	switch {
	case g.Receipt != nil && g.Receipt.Writes > 0:
		return admin.FromNanos(g.Receipt.LastTime)
	case head == uint64(g.KnownHead):
		return admin.FromNanos(g.KnownHeadTime)
	}
	return nil
}

// listLost adds the list of writes to a receipt.
func (s Site) listLost(ctx context.Context, g catalog.Group, out *adminv1.LossReceipt, limit int) error {
	c := s.Catalog
	l := lossList{out: out, limit: limit, disks: c.DisksEver(g.ID), leaves: map[redoubt.LSN]redoubt.DiskID{}}
	old := redoubt.Position{Epoch: redoubt.Epoch(out.OldHead.Epoch)}
	old.LSN, _ = c.Head(g.ID, old.Epoch)
	until := old.LSN
	stored := uint64(max(until, g.Promoted.LSN) - g.Promoted.LSN) // lost records that this site has
	atHost, err := s.hostReceipt(ctx, g, limit)
	out.MissingDisks = s.missingDisks(g, old, atHost)
	if err != nil {
		// The totals that the host reported omit the stored writes that it had trimmed from its journal.
		out.Complete = out.Complete && stored == 0 && !s.hasUncountedWrites(g, old, until)
		return err
	}
	if atHost != nil && !atHost.Complete {
		if atHost.GivenUp > 0 || !atHost.SnapshotCapture { // a replica does not know how much of what it has trimmed was stored
			atHost.KeptElsewhere = min(atHost.GivenUp, stored)
			atHost.GivenUp -= atHost.KeptElsewhere
		}
		if atHost.SnapshotCapture && !hostWrites(g) { // a host to which the VM has moved names its own epoch
			atHost.Fork = out.Fork
		}
		out.SnapshotCapture = atHost.SnapshotCapture
		out.Complete, out.Fork, out.FirstTime, out.LastTime = false, atHost.Fork, atHost.FirstTime, atHost.LastTime
	}
	if atHost != nil { // the source lists the rest, which may overlap with what is here
		// The host assumes that this site has all that it has trimmed. That is wrong if the group
		// was unprotected, or this site was restored.
		if atHost.KeptElsewhere > stored {
			atHost.GivenUp += atHost.KeptElsewhere - stored
			out.Complete, out.FirstTime = false, nil
		}
		until = min(until, g.Promoted.LSN+redoubt.LSN(atHost.KeptElsewhere))
	}
	for _, st := range slices.Backward(g.Lineage.Path(old)) { // the point may be of an earlier epoch
		st.From = max(st.From, g.Promoted.LSN)
		whole := st // Its end is a point, unlike the write from which the host lists the rest.
		st.To = min(st.To, until)
		clear(l.leaves)
		for _, v := range c.DiskEvents(g.ID) {
			if v.Epoch == st.Epoch && v.Disk.Size == 0 {
				l.leaves[v.LSN] = v.Disk.ID
			}
		}
		if err := s.Writes(ctx, g.ID, st, l.add); err != nil {
			out.Complete, out.Branch = false, atHost.GetBranch() // the host has not counted these writes either
			if !errors.Is(err, redoubt.ErrNotFound) {
				return err
			}
			changed, err := s.Changed(ctx, g.ID, whole)
			if err != nil {
				return err
			}
			l.addPruned(st, changed)
		}
	}
	l.finish(atHost)
	out.Complete = out.Complete && !s.hasUncountedWrites(g, old, until)
	if r := g.Receipt; r != nil && out.OldHead.GetEpoch() == uint64(r.Epoch) && out.OldHead.GetLsn() < uint64(r.Last) { // the host was restored
		out.Complete, out.OldHead.Lsn, out.LastTime = false, uint64(r.Last), admin.FromNanos(r.LastTime)
		out.Records = max(out.Records+out.GivenUp, r.Writes) - out.GivenUp
	}
	return nil
}

// missingDisks returns the disks that the host had, or was adding, and that the failover's point lacks.
func (s Site) missingDisks(g catalog.Group, oldHead redoubt.Position, atHost *adminv1.LossReceipt) map[uint32]string {
	missing := DiskNames(s.Catalog.DisksAt(g.ID, oldHead))
	maps.Copy(missing, atHost.GetMissingDisks())
	for _, d := range s.Catalog.DisksAt(g.ID, g.Promoted) {
		delete(missing, uint32(d.ID))
	}
	return missing
}

// DiskNames returns the disks' names by their numbers, as the RPC lists them.
func DiskNames(disks []redoubt.Disk) map[uint32]string {
	names := map[uint32]string{}
	for _, d := range disks {
		names[uint32(d.ID)] = d.Name
	}
	return names
}

// hasUncountedWrites reports whether some writes between the failover's point and oldHead reached
// this site only as copied blocks, so that neither site can count them.
func (s Site) hasUncountedWrites(g catalog.Group, oldHead redoubt.Position, hostCountsAfter redoubt.LSN) bool {
	gaps := s.Catalog.Gaps(g.ID)
	protectedAgainIn := s.Catalog.Standing(g.ID).Anew
	for _, st := range g.Lineage.Path(oldHead) {
		if st.Epoch == protectedAgainIn && st.From >= g.Promoted.LSN {
			return true // the group was unprotected after the failover's point
		}
		for _, gap := range gaps {
			inLostRange := gap.Epoch == st.Epoch && g.Promoted.LSN <= gap.After && gap.After < st.To
			uncountedOverflow := gap.Cause == timeline.GapOverflow && gap.After < hostCountsAfter
			if inLostRange && (gap.Cause == timeline.GapResync || uncountedOverflow) {
				return true
			}
		}
	}
	return false
}

// replicaTimeout limits the request for a receipt that the host has not announced.
const replicaTimeout = 2 * time.Second

// hostReceipt returns the host's receipt, or nil if it adds nothing to the bound.
func (s Site) hostReceipt(ctx context.Context, g catalog.Group, limit int) (*adminv1.LossReceipt, error) {
	request := &adminv1.GetLossReceiptRequest{Group: string(g.ID), MaxWrites: uint32(limit)}
	if g.Receipt != nil {
		answer, err := s.AskHost(ctx, request)
		if s.Moves.ended(answer.GetReceipt()) {
			return nil, fmt.Errorf("an earlier version of redoubtd replaced the host's list when production changed nodes: %w", redoubt.ErrVersion)
		}
		return answer.GetReceipt(), err
	}
	if g.Epoch <= 2 && !s.Catalog.OnlyCuts(g.ID, 1) { // there was no replica yet, and the host would announce its own
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	answer, _ := s.AskHost(ctx, request) // without an answer, the lower bound is returned
	r := answer.GetReceipt()
	further := r.GetFork().GetLsn() == uint64(g.Promoted.LSN) && r.GetOldHead().GetLsn() >= uint64(g.KnownHead)
	if r.GetComplete() || s.Moves.ended(r) || !further && !hostWrites(g) {
		return nil, nil
	}
	return r, nil
}

// lossList gathers lost writes for a receipt.
type lossList struct {
	out     *adminv1.LossReceipt
	limit   int
	disks   []redoubt.Disk                 // every disk that the group ever had
	leaves  map[redoubt.LSN]redoubt.DiskID // the trims that remove a disk, which no client wrote
	records uint64                         // in the history here
	bytes   uint64
	extents extentsByDisk
	first   *ship.Entry
	last    *ship.Entry
}

// add records a write from the history.
func (l *lossList) add(e *ship.Entry) bool {
	if e.Kind != redoubt.KindWrite && !e.Kind.Zeroes() || l.leaves[e.LSN] == e.Disk && e.Kind.Zeroes() {
		return true
	}
	if l.first == nil {
		l.first = e
	}
	l.last = e
	l.records, l.bytes = l.records+1, l.bytes+e.Extent.Len
	l.extents.add(e.Disk, e.Extent)
	if len(l.out.Writes) < l.limit {
		l.out.Writes = append(l.out.Writes, &adminv1.LostWrite{Lsn: uint64(e.LSN), Time: admin.FromNanos(e.Time), Disk: uint32(e.Disk), Kind: e.Kind.String(), Extent: admin.FromExtent(e.Extent)})
	}
	return true
}

// addPruned counts the rest of a stretch whose writes can no longer be listed, and records their ranges.
func (l *lossList) addPruned(st redoubt.Stretch, changed map[redoubt.DiskID][]redoubt.Extent) {
	if l.first == nil {
		l.first = &ship.Entry{} // Its time is unknown.
	} else {
		st.From = max(st.From, l.last.LSN)
	}
	l.last = &ship.Entry{LSN: st.To}
	l.records += uint64(st.To - st.From)
	l.out.Truncated = true
	for d, ranges := range changed {
		for _, x := range ranges {
			l.extents.add(d, x)
		}
	}
}

// finish adds the host's receipt, which is nil until the host is back, and the totals.
func (l *lossList) finish(atHost *adminv1.LossReceipt) {
	out := l.out
	out.Records, out.Bytes = max(l.records, out.Records), l.bytes
	if atHost != nil {
		out.Records, out.Bytes = l.records+atHost.Records, l.bytes+atHost.Bytes
		out.Branch, out.OldHead, out.GivenUp = atHost.Branch, atHost.OldHead, atHost.GivenUp
		for _, w := range atHost.Writes {
			if len(out.Writes) < l.limit {
				out.Writes = append(out.Writes, w)
			}
		}
		for _, d := range atHost.Disks {
			if !slices.ContainsFunc(l.disks, func(k redoubt.Disk) bool { return k.ID == redoubt.DiskID(d.Disk) }) {
				l.disks = append(l.disks, redoubt.Disk{ID: redoubt.DiskID(d.Disk), Name: d.Name}) // it never joined
			}
			for _, e := range d.Extents {
				l.extents.add(redoubt.DiskID(d.Disk), redoubt.Extent{Off: e.Off, Len: e.Len})
			}
			out.Truncated = out.Truncated || d.Truncated
		}
	}
	if l.first != nil {
		out.FirstTime = admin.FromNanos(l.first.Time)
		if atHost == nil || atHost.Records == 0 {
			out.LastTime = admin.FromNanos(l.last.Time)
		}
	}
	out.Disks = DiskExtents(l.disks, l.extents.merged())
	out.Truncated = out.Truncated || uint64(len(out.Writes)) < out.Records && atHost != nil
}

// maxListedExtents bounds the extents of one disk in an answer.
const maxListedExtents = 10_000

// DiskExtents converts the extents of each disk to the form of the RPC.
func DiskExtents(disks []redoubt.Disk, extents map[redoubt.DiskID][]redoubt.Extent) []*adminv1.DiskExtents {
	var out []*adminv1.DiskExtents
	for _, d := range disks {
		es := extents[d.ID]
		if len(es) == 0 {
			continue
		}
		a := &adminv1.DiskExtents{Disk: uint32(d.ID), Name: d.Name, Truncated: len(es) > maxListedExtents}
		for _, e := range es {
			a.Bytes += e.Len
		}
		a.Extents = admin.FromExtents(es[:min(len(es), maxListedExtents)])
		out = append(out, a)
	}
	return out
}

// extentsByDisk gathers extents. The zero value is empty.
type extentsByDisk map[redoubt.DiskID][]redoubt.Extent

func (x *extentsByDisk) add(d redoubt.DiskID, e redoubt.Extent) {
	if *x == nil {
		*x = extentsByDisk{}
	}
	(*x)[d] = append((*x)[d], e)
}

// merged returns them sorted, without overlaps, and joined where they touch.
func (x extentsByDisk) merged() map[redoubt.DiskID][]redoubt.Extent {
	out := map[redoubt.DiskID][]redoubt.Extent{}
	for d, es := range x {
		out[d] = extents.Union(es)
	}
	return out
}
