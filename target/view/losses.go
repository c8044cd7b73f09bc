package view

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// To find all that a point lacks, it is enough to look up the ranges of the lost writes. That costs
// as much as the loss is large, however large the disks are. After a large loss, such as that of most
// nodes, it is cheaper to search the disks.
const (
	maxLostSegments = 256
	maxLostWrites   = 1 << 16
)

// lostWrite is a range in which a write with an LSN from first to last is lost.
type lostWrite struct {
	disk redoubt.DiskID
	redoubt.Extent
	first, last redoubt.LSN
}

// lostWrites returns the group's lost writes up to an LSN, on all lines of its history. If there are
// too many, it returns the whole disks instead.
func (r *Reader) lostWrites(ctx context.Context, g *catalog.Group, disks []redoubt.Disk, upTo redoubt.LSN) (out []lostWrite, _ error) {
	if r.o.Catalog.Redundancy(g.ID).Lost > maxLostSegments {
		return wholeDisks(disks, 0, upTo), nil
	}
	for _, sg := range r.o.Catalog.LostSegments(g.ID) {
		if len(out) > maxLostWrites {
			return wholeDisks(disks, 0, upTo), nil
		}
		if sg.First > upTo {
			continue
		}
		dm, err := r.damageOf(ctx, segmentKey{shards.SeriesOf(g, sg.Epoch), sg.Ordinal}, shards.Listed)
		switch {
		case err != nil:
			return nil, err
		case len(dm.Ranges) == 0:
		case dm.head != nil:
			for _, e := range dm.head.Entries {
				if e.Extent.Len > 0 && e.HasData() && e.LSN <= upTo && dm.hits(e.Block, e.BlockOff, e.DataLen) {
					out = append(out, lostWrite{e.Disk, e.Extent, e.LSN, e.LSN})
				}
			}
		case catalog.IsPackEpoch(sg.Epoch):
			for _, packs := range r.o.Catalog.AllPacks(g.ID) {
				if i := slices.IndexFunc(packs, func(p catalog.Pack) bool { return p.Ordinal == sg.Ordinal }); i >= 0 {
					out = append(out, lostWrite{packs[i].Disk, packs[i].Extent, sg.First, sg.Last})
				}
			}
		default:
			out = append(out, wholeDisks(disks, sg.First, sg.Last)...)
		}
	}
	return out, nil
}

func wholeDisks(disks []redoubt.Disk, first, last redoubt.LSN) (out []lostWrite) {
	for _, d := range disks {
		out = append(out, lostWrite{d.ID, redoubt.Extent{Len: d.Size}, first, last})
	}
	return out
}

// LostRanges returns all lost ranges of the point, sorted and joined. See LostIn.
func (v *View) LostRanges(ctx context.Context) (lost map[redoubt.DiskID][]redoubt.Extent, err error) {
	lost = map[redoubt.DiskID][]redoubt.Extent{}
	err = v.eachLost(ctx, func(d redoubt.Disk, q *index.Piece) bool {
		lost[d.ID] = append(lost[d.ID], q.Extent)
		return true
	})
	for d := range lost {
		lost[d] = extents.Union(lost[d])
	}
	return lost, err
}

// AnyLost returns a lost piece of the point and its disk, or nil.
func (v *View) AnyLost(ctx context.Context) (disk redoubt.Disk, piece *index.Piece, err error) {
	err = v.eachLost(ctx, func(d redoubt.Disk, q *index.Piece) bool {
		disk, piece = d, q
		return false
	})
	return disk, piece, err
}

// eachLost calls yield for the lost pieces until it returns false. It starts again if compaction
// has moved data meanwhile, so a piece may come twice.
func (v *View) eachLost(ctx context.Context, yield func(redoubt.Disk, *index.Piece) bool) error {
	return v.retry(ctx, func() error {
		writes, err := v.r.lostWrites(ctx, &v.group, v.disks, v.pos.LSN)
		if err != nil {
			return err
		}
		ranges := map[redoubt.DiskID][]redoubt.Extent{}
		for _, w := range writes {
			ranges[w.disk] = append(ranges[w.disk], w.Extent)
		}
		more := true
		for _, d := range v.disks {
			for _, e := range extents.Union(ranges[d.ID]) {
				err := v.eachUnreadable(ctx, d.ID, e.Intersect(redoubt.Extent{Len: d.Size}), shards.Listed, func(q *index.Piece) bool {
					more = yield(d, q)
					return more
				})
				if err != nil || !more {
					return err
				}
			}
		}
		return nil
	})
}

// Incomplete reports for each point whether it has a lost range. The points must lie on one history,
// oldest first. A range that is whole at one point stays so until a lost write, so it is looked up once.
func (r *Reader) Incomplete(ctx context.Context, g *catalog.Group, points []redoubt.Position) ([]bool, error) {
	out := make([]bool, len(points))
	if len(points) == 0 || r.o.Catalog.Redundancy(g.ID).Lost == 0 {
		return out, nil
	}
	newest := points[len(points)-1]
	disks := slices.Concat(r.o.Catalog.DisksAt(g.ID, points[0]), r.o.Catalog.DisksAt(g.ID, newest))
	later, err := r.lostWrites(ctx, g, disks, newest.LSN)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(later, func(a, b lostWrite) int { return cmp.Compare(a.first, b.first) })
	var begun, unchecked []lostWrite
	for i, p := range points {
		for len(later) > 0 && later[0].first <= p.LSN {
			begun, later = append(begun, later[0]), later[1:]
		}
		unchecked = append(unchecked, begun...)
		begun = slices.DeleteFunc(begun, func(w lostWrite) bool { return w.last <= p.LSN })
		if len(unchecked) == 0 {
			continue
		}
		v, err := r.Open(ctx, g, p, func() {})
		if err == nil {
			unchecked, err = v.dropWhole(ctx, unchecked)
			_ = v.Close() // never fails
		} else if headUnreadable(index.Series{}, 0, err) {
			err = nil
		}
		if pruned := errors.Is(err, redoubt.ErrNotFound); err != nil && !pruned {
			return nil, err
		}
		out[i] = err == nil && len(unchecked) > 0
	}
	return out, nil
}

// dropWhole removes ranges from the start of a list until it comes to one that is lost at the point.
func (v *View) dropWhole(ctx context.Context, list []lostWrite) ([]lostWrite, error) {
	for ; len(list) > 0; list = list[1:] {
		w := &list[0]
		disk, err := v.disk(w.disk)
		if err != nil {
			continue // The point lacks that disk.
		}
		q, err := v.firstLost(ctx, w.disk, w.Intersect(redoubt.Extent{Len: disk.Size}))
		if q != nil {
			w.Extent = redoubt.Extent{Off: q.Extent.Off, Len: w.End() - q.Extent.Off}
		}
		if err != nil || q != nil {
			return list, err
		}
	}
	return nil, nil
}
