package service

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
)

// receipts says which writes a failover has lost.
type receipts struct {
	node   Node
	source Source  // nil without the role
	target *Target // nil without the role
	peers  *peers
}

// GetLossReceipt answers at the old source with what its journal has, and at
// the secondary with a bound until the source is back, and then with everything.
func (s *receipts) GetLossReceipt(ctx context.Context, r *adminv1.GetLossReceiptRequest) (*adminv1.GetLossReceiptResponse, error) {
	id, limit := redoubt.GroupID(r.GetGroup()), listedWrites(r.GetMaxWrites())
	if g := protectedHere(s.source, id); g != nil {
		return sourceReceipt(g, limit)
	}
	return s.targetReceipt(ctx, id, limit)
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

func sourceReceipt(g *source.Group, limit int) (*adminv1.GetLossReceiptResponse, error) {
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
		KeptElsewhere: r.KeptElsewhere, GivenUp: r.GivenUp,
	}
	if r.Records > 0 {
		out.FirstTime, out.LastTime, out.OldHeadTime = stamp(r.First), stamp(r.Last), stamp(r.Last)
	}
	for _, w := range r.Writes[:min(limit, len(r.Writes))] {
		out.Writes = append(out.Writes, &adminv1.LostWrite{Lsn: uint64(w.LSN), Time: stamp(time.Unix(0, w.Time)), Disk: uint32(w.Disk), Kind: w.Kind.String(), Extent: admin.FromExtent(w.Extent)})
	}
	out.Disks = diskExtents(slices.Concat(st.Disks, st.Gone), r.Extents)
	return &adminv1.GetLossReceiptResponse{Receipt: out}, nil
}

// targetReceipt is the bound that the secondary can give until the old source
// has returned, and then the exact list: what was behind the promoted point in
// the history here, and what only the source had.
func (s *receipts) targetReceipt(ctx context.Context, id redoubt.GroupID, limit int) (*adminv1.GetLossReceiptResponse, error) {
	g, ok := s.target.Node.Catalog().Group(id)
	if !ok {
		return nil, noGroup(id)
	}
	if g.PromotedAt == 0 {
		return nil, &redoubt.Error{Op: "get the loss receipt of", Object: string(id), Err: redoubt.ErrNotFound, Hint: "the group was never failed over"}
	}
	if r := g.Receipt; r != nil && !atHome(g) && r.Epoch < g.Written(g.Promoted).Epoch {
		g.Receipt = nil // of an earlier failover: this one took over from a master target
	}
	if r := g.Receipt; r != nil && atHome(g) && r.Epoch < g.Promoted.Epoch {
		g.Promoted = parting(g, r.Epoch) // not the failback's point, which lost nothing
	}
	out := &adminv1.LossReceipt{
		Group: string(id), Fork: admin.FromPosition(g.Promoted),
		OldHead:      &adminv1.Position{Epoch: uint64(g.Promoted.Epoch), Lsn: uint64(g.KnownHead)},
		UnknownSince: admin.FromNanos(g.LastContact),
		Records:      uint64(max(g.KnownHead, g.Promoted.LSN) - g.Promoted.LSN),
	}
	if r := g.Receipt; r != nil {
		out.Complete, out.UnknownSince = true, nil
		out.Records, out.Bytes = r.Writes, r.Bytes
		out.OldHead = &adminv1.Position{Epoch: uint64(r.Epoch), Lsn: uint64(max(r.Last, g.Promoted.LSN))}
		out.FirstTime, out.LastTime = admin.FromNanos(r.FirstTime), admin.FromNanos(r.LastTime)
	}
	if err := s.listLost(ctx, g, out, limit); err != nil {
		s.node.Logger.Warn("cannot list the lost writes for the loss receipt", "group", string(id), "err", err, "hint", redoubt.Hint(err))
		out.Truncated = true
	}
	out.OldHeadTime = oldHeadTime(g, out.OldHead.GetLsn())
	return &adminv1.GetLossReceiptResponse{Receipt: out}, nil
}

// atHome reports whether the group's source writes.
func atHome(g catalog.Group) bool { return g.Writer == catalog.SourceWriter(g.Source) }

// parting returns the last write that the promoted point shares with the history of epoch e.
func parting(g catalog.Group, e redoubt.Epoch) redoubt.Position {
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
func (s *receipts) listLost(ctx context.Context, g catalog.Group, out *adminv1.LossReceipt, limit int) error {
	c := s.target.Node.Catalog()
	l := lossList{out: out, limit: limit, disks: c.DisksEver(g.ID), leaves: map[redoubt.LSN]redoubt.DiskID{}}
	there, err := s.receiptAtSource(ctx, g, limit)
	if err != nil {
		return err
	}
	old := redoubt.Position{Epoch: redoubt.Epoch(out.OldHead.Epoch)}
	old.LSN, _ = c.Head(g.ID, old.Epoch)
	until := old.LSN
	if there != nil && !there.Complete { // a replica does not know how much of what it has trimmed was stored
		there.KeptElsewhere = min(there.GivenUp, uint64(max(until, g.Promoted.LSN)-g.Promoted.LSN))
		there.GivenUp -= there.KeptElsewhere
		out.Complete, out.Fork, out.FirstTime, out.LastTime = false, there.Fork, there.FirstTime, there.LastTime
	}
	if there != nil { // the source lists the rest, which may overlap with what is here
		until = min(until, g.Promoted.LSN+redoubt.LSN(there.KeptElsewhere))
	}
	for _, st := range slices.Backward(g.Lineage.Path(old)) { // the point may be of an earlier epoch
		st.From, st.To = max(st.From, g.Promoted.LSN), min(st.To, until)
		clear(l.leaves)
		for _, v := range c.DiskEvents(g.ID) {
			if v.Epoch == st.Epoch && v.Disk.Size == 0 {
				l.leaves[v.LSN] = v.Disk.ID
			}
		}
		if err := s.target.Store.History().Writes(ctx, g.ID, st, l.add); err != nil {
			return err
		}
	}
	l.finish(there)
	return nil
}

// replicaPatience bounds the question for a receipt that the source has not announced.
const replicaPatience = 2 * time.Second

// receiptAtSource returns what the source says, or nil if it adds nothing to the bound.
func (s *receipts) receiptAtSource(ctx context.Context, g catalog.Group, limit int) (*adminv1.LossReceipt, error) {
	if g.Receipt != nil {
		return s.askSource(ctx, g, limit)
	}
	if g.Epoch <= 2 { // there was no replica yet
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, replicaPatience)
	defer cancel()
	r, _ := s.askSource(ctx, g, limit) // the bound stands without an answer
	further := r.GetFork().GetLsn() == uint64(g.Promoted.LSN) && r.GetOldHead().GetLsn() >= uint64(g.KnownHead)
	if r.GetComplete() || !further && !atHome(g) {
		return nil, nil
	}
	return r, nil
}

func (s *receipts) askSource(ctx context.Context, g catalog.Group, limit int) (*adminv1.LossReceipt, error) {
	c, err := s.peers.source(ctx, g.ID)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, sourcePatience)
	defer cancel()
	r, err := c.GetLossReceipt(ctx, &adminv1.GetLossReceiptRequest{Group: string(g.ID), MaxWrites: uint32(limit)})
	return r.GetReceipt(), err
}

// lossList gathers lost writes for a receipt.
type lossList struct {
	out     *adminv1.LossReceipt
	limit   int
	disks   []redoubt.Disk                 // all that there ever were
	leaves  map[redoubt.LSN]redoubt.DiskID // writes by which disks left: no client made them
	records uint64                         // in the history here
	bytes   uint64
	extents extentsByDisk
	first   *ship.Entry
	last    *ship.Entry
}

// add takes a write of the history.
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

// finish adds what the source lists, nil if it is not back, and the sums.
func (l *lossList) finish(there *adminv1.LossReceipt) {
	out := l.out
	out.Records, out.Bytes = max(l.records, out.Records), l.bytes
	if there != nil {
		out.Records, out.Bytes = l.records+there.Records, l.bytes+there.Bytes
		out.Branch, out.OldHead, out.GivenUp = there.Branch, there.OldHead, there.GivenUp
		for _, w := range there.Writes {
			if len(out.Writes) < l.limit {
				out.Writes = append(out.Writes, w)
			}
		}
		for _, d := range there.Disks {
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
		if there == nil || there.Records == 0 {
			out.LastTime = admin.FromNanos(l.last.Time)
		}
	}
	out.Disks = diskExtents(l.disks, l.extents.merged())
	out.Truncated = out.Truncated || uint64(len(out.Writes)) < out.Records && there != nil
}

// maxListedExtents bounds the extents of one disk in an answer.
const maxListedExtents = 10_000

func diskExtents(disks []redoubt.Disk, extents map[redoubt.DiskID][]redoubt.Extent) []*adminv1.DiskExtents {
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
		slices.SortFunc(es, func(a, b redoubt.Extent) int { return cmp.Compare(a.Off, b.Off) })
		var m []redoubt.Extent
		for _, e := range es {
			if n := len(m); n > 0 && e.Off <= m[n-1].End() {
				m[n-1].Len = max(m[n-1].End(), e.End()) - m[n-1].Off
				continue
			}
			m = append(m, e)
		}
		out[d] = m
	}
	return out
}
