package view

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// A point's data is in segments, which the index knows, and below them in packs. Compaction moves it
// while a View is open; target/thin/DESIGN.md says why that is safe.

// uncompacted is the index of a View's segments while the group has so many compacted ones.
type uncompacted struct {
	*index.Prefix
	compacted uint64
}

// segments returns the index for a number of compacted segments that the catalog has just given.
func (v *View) segments(ctx context.Context, compacted uint64) (*index.Prefix, error) {
	if u := v.index.Load(); u != nil && u.compacted == compacted {
		return u.Prefix, nil
	}
	c, g := v.r.o.Catalog, &v.group
	var spans []index.Span
	for _, st := range g.Lineage.Path(v.pos) {
		from, last := c.Compacted(g.ID, st.Epoch)
		if st.To <= max(st.From, last) {
			continue
		}
		sg, ok := c.FindSegment(g.ID, st.Epoch, st.To)
		if !ok {
			return nil, &redoubt.Error{Op: "open recovery point " + v.pos.String() + " of group", Object: string(g.ID), Err: redoubt.ErrNotFound, Hint: "the retention policy has not kept this recovery point"}
		}
		sp := index.Span{Series: v.series(st.Epoch), From: from, Full: sg.Ordinal + 1}
		if sg.Last > st.To {
			sp.Full, sp.Partial, sp.Upto = sg.Ordinal, true, st.To
		}
		spans = append(spans, sp)
	}
	p, err := v.r.o.Index.Prefix(ctx, spans)
	if err == nil {
		v.index.Store(&uncompacted{p, compacted})
	}
	return p, err
}

func (v *View) series(e redoubt.Epoch) index.Series { return shards.SeriesOf(&v.group, e) }

func (v *View) compaction() catalog.Compaction { return v.r.o.Catalog.Compaction(v.group.ID) }

// attempts is how often a read is tried while compaction replaces what it reads.
const attempts = 8

// retry calls read again if it fails and compaction has replaced something meanwhile. A failed read
// of shards has brought this node's catalog up to date.
func (v *View) retry(ctx context.Context, read func() error) error {
	for attempt := 1; ; attempt++ {
		before := v.compaction()
		if err := read(); err == nil || attempt == attempts || ctx.Err() != nil || v.compaction() == before {
			return err
		}
	}
}

// withSegments calls search with the index of the segments, and returns the packs of x that lie below
// them. It calls it again if segments were compacted meanwhile, because the index forgets those.
func (v *View) withSegments(ctx context.Context, d redoubt.DiskID, x redoubt.Extent, search func(*index.Prefix) error) ([]catalog.SeenPack, error) {
	for {
		packs, done, err := v.r.o.Catalog.PacksAt(&v.group, v.pos, d, x)
		if err != nil {
			return nil, err
		}
		p, err := v.segments(ctx, done.Segments)
		if err == nil {
			err = search(p)
		}
		if v.compaction().Segments == done.Segments {
			return packs, err
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
}

// Lookup returns the pieces that cover a range, in order and without gaps. It reads no data.
func (v *View) Lookup(ctx context.Context, d redoubt.DiskID, x redoubt.Extent) (pieces []index.Piece, err error) {
	return v.lookup(ctx, d, x, nil)
}

// lookup is Lookup with a tolerance for unreadable heads. Such a pack counts as having the newest
// write that it can have, in all of its extent.
func (v *View) lookup(ctx context.Context, d redoubt.DiskID, x redoubt.Extent, tolerate index.Tolerance) (pieces []index.Piece, err error) {
	err = v.retry(ctx, func() error {
		packs, err := v.withSegments(ctx, d, x, func(p *index.Prefix) (err error) {
			pieces, err = p.LookupTolerating(ctx, d, x, tolerate)
			return err
		})
		if err == nil {
			pieces, err = v.addPacks(ctx, pieces, packs, x, tolerate)
		}
		return err
	})
	return pieces, err
}

// addPacks replaces pieces with the newer versions in packs. It begins with the newest pack, and
// skips those that cannot have any.
func (v *View) addPacks(ctx context.Context, pieces []index.Piece, packs []catalog.SeenPack, x redoubt.Extent, tolerate index.Tolerance) ([]index.Piece, error) {
	newest := func(p *catalog.SeenPack) redoubt.LSN { return min(p.Last, p.Shared) }
	slices.SortFunc(packs, func(a, b catalog.SeenPack) int { return cmp.Compare(newest(&b), newest(&a)) })
	var spare []index.Piece
	for i := range packs {
		p := &packs[i]
		if !slices.ContainsFunc(pieces, func(q index.Piece) bool { return age(&q) < newest(p) && q.Extent.Overlaps(p.Extent) }) {
			continue
		}
		entries, err := v.packEntries(ctx, p, x, tolerate)
		if err != nil {
			return nil, err
		}
		pieces, spare = v.overlay(spare[:0], pieces, p, entries), pieces
	}
	return pieces, nil
}

// packEntries returns the entries of a pack around x.
func (v *View) packEntries(ctx context.Context, p *catalog.SeenPack, x redoubt.Extent, tolerate index.Tolerance) ([]ship.Entry, error) {
	head, err := v.r.o.Shards.PackHead(ctx, &v.group, p.Ordinal)
	switch {
	case err == nil:
		return head.Around(x), nil
	case tolerate != nil && tolerate(v.series(v.group.PackEpoch()), p.Ordinal, err):
		return []ship.Entry{{LSN: min(p.Last, p.Shared), Kind: redoubt.KindWrite, Extent: p.Extent, Block: index.UnknownBlock}}, nil
	}
	return nil, err
}

// age orders pieces by their writes. Segments are newer than all packs.
func age(q *index.Piece) redoubt.LSN {
	if q.Kind != index.Hole && q.Written == 0 {
		return math.MaxUint64
	}
	return q.Written
}

// overlay appends the pieces to out, with the entries of a pack in place of older ones. The entries
// that one point sees do not overlap. It changes pieces.
func (v *View) overlay(out, pieces []index.Piece, p *catalog.SeenPack, entries []ship.Entry) []index.Piece {
	for i := range entries {
		e := &entries[i]
		for e.SeenAt(p.Shared) && len(pieces) > 0 && pieces[0].Extent.Off < e.Extent.End() {
			q := &pieces[0]
			both := q.Extent.Intersect(e.Extent)
			if both.Empty() || age(q) >= e.LSN {
				if q.Extent.End() > e.Extent.End() {
					break
				}
				out, pieces = append(out, *q), pieces[1:]
				continue
			}
			if q.Extent.Off < both.Off {
				out = append(out, clip(*q, q.Extent.Off, both.Off))
			}
			out = appendPiece(out, clip(v.pieceOf(p, e), both.Off, both.End()))
			if *q = clip(*q, both.End(), q.Extent.End()); q.Extent.Empty() {
				pieces = pieces[1:]
			}
		}
	}
	return append(out, pieces...)
}

func (v *View) pieceOf(p *catalog.SeenPack, e *ship.Entry) index.Piece {
	q := index.Piece{Extent: e.Extent, Kind: index.Zero, Written: e.LSN, Until: redoubt.Position{Epoch: p.Line, LSN: e.Until()}}
	if p.Until != 0 {
		q.Until.LSN = min(p.Until, cmp.Or(e.Until(), p.Until))
	}
	if q.Ref = (index.Ref{Epoch: v.group.PackEpoch(), Ordinal: p.Ordinal}); !e.Kind.Zeroes() {
		q.Kind, q.Ref.Block, q.Ref.BlockOff, q.Ref.Len, q.Ref.CRC = index.Data, e.Block, e.BlockOff, e.DataLen, e.CRC
	}
	return q
}

func clip(q index.Piece, from, to uint64) index.Piece {
	if q.Kind == index.Data {
		q.Ref.Skip += uint32(from - q.Extent.Off)
	}
	q.Extent = redoubt.Extent{Off: from, Len: to - from}
	return q
}

// appendPiece joins q to the last piece if it continues that.
func appendPiece(out []index.Piece, q index.Piece) []index.Piece {
	if n := len(out); n > 0 && clip(out[n-1], q.Extent.Off, q.Extent.End()) == q {
		out[n-1].Extent.Len += q.Extent.Len
		return out
	}
	return append(out, q)
}

// nextData returns the next extent at or after from that holds data, at most maxLen bytes of it.
// ok is false if there is none below limit. What an unreadable head may describe counts as data.
func (v *View) nextData(ctx context.Context, d redoubt.DiskID, from, limit, maxLen uint64) (x redoubt.Extent, ok bool, _ error) {
	// The windows grow, so that a long hole takes few steps and nearby data few packs.
	for window := uint64(nextDataMax); from < limit; {
		at, err := v.firstData(ctx, d, redoubt.Extent{Off: from, Len: min(window, limit-from)})
		if err != nil || at == limit {
			return x, false, err
		}
		if at == from+window {
			from, window = at, 8*window
			continue
		}
		pieces, err := v.lookup(ctx, d, redoubt.Extent{Off: at, Len: min(maxLen, limit-at)}, headUnreadable)
		if err != nil {
			return x, false, err
		}
		for _, q := range pieces { // Newer zeros may cover what a pack holds there.
			if q.Kind == index.Data {
				x = redoubt.Extent{Off: q.Extent.Off - x.Len, Len: x.Len + q.Extent.Len}
			} else if !x.Empty() {
				break
			}
			from = q.Extent.End()
		}
		if !x.Empty() {
			return x, true, nil
		}
		window = nextDataMax
	}
	return x, false, nil
}

// firstData returns an offset before which x has no data.
func (v *View) firstData(ctx context.Context, d redoubt.DiskID, x redoubt.Extent) (at uint64, err error) {
	err = v.retry(ctx, func() error {
		packs, err := v.withSegments(ctx, d, x, func(p *index.Prefix) (err error) {
			at, err = p.FirstDataTolerating(ctx, d, x.Off, x.End(), headUnreadable)
			return err
		})
		if err != nil {
			return err
		}
		slices.SortFunc(packs, func(a, b catalog.SeenPack) int { return cmp.Compare(a.Extent.Off, b.Extent.Off) })
		for _, p := range packs {
			if !p.HasData || max(p.Extent.Off, x.Off) >= at {
				continue
			}
			entries, err := v.packEntries(ctx, &p, x, headUnreadable)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(entries, func(e ship.Entry) bool { return !e.Kind.Zeroes() && e.SeenAt(p.Shared) && e.Extent.Overlaps(x) }); i >= 0 {
				at = min(at, max(entries[i].Extent.Off, x.Off))
			}
		}
		return nil
	})
	return at, err
}
