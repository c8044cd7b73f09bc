package thin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// A job copies what can be read of a damaged input, and lists the other writes in packs that are lost
// from the start. See "Losses" in DESIGN.md.

// awaitRemovedNodes is how long a segment is kept that a removed node's disk could make readable again.
const awaitRemovedNodes = 24 * time.Hour

// errNotYet means that a job must leave a lost input as it is for now.
var errNotYet = errors.New("more of the data may still be found")

// readInput reads the head of an input, and finds out what is lost of it.
func (c *compactor) readInput(ctx context.Context, sg *catalog.Segment, line redoubt.Epoch) (_ *input, err error) {
	in, sr := &input{segment: *sg, line: line}, shards.SeriesOf(c.g, sg.Epoch)
	if in.loss, err = c.th.o.Shards.Loss(ctx, sr, sg); err != nil {
		return nil, err
	}
	if len(in.loss.Ranges) > 0 && !c.lossIsFinal(ctx, in) {
		return nil, errNotYet
	}
	in.head, err = c.th.o.Shards.Head(ctx, sr, sg)
	if len(in.loss.Ranges) > 0 && errors.Is(err, shards.ErrHeadLost) {
		if catalog.IsPackEpoch(sg.Epoch) {
			return nil, errNotYet
		}
		in.head, in.headless = &ship.Delta{}, true
		return in, nil
	}
	return in, err
}

// lossIsFinal reports whether the remains of an input may be deleted once what is readable has been copied.
func (c *compactor) lossIsFinal(ctx context.Context, in *input) bool {
	sg := &in.segment
	if !in.loss.Certain || !c.nodesAreUp(sg) {
		return false
	}
	removed := func(id redoubt.NodeID) bool { return !c.isMember(id) }
	// A pack has no time. It can wait, since it holds up no other job.
	old := !catalog.IsPackEpoch(sg.Epoch) && c.lines.now-sg.LastTime >= int64(awaitRemovedNodes)
	return !slices.ContainsFunc(sg.Nodes, removed) || old || c.newestIsWhole(ctx)
}

func (c *compactor) isMember(id redoubt.NodeID) bool {
	n, ok := c.th.o.Catalog.Node(id)
	return ok && n.State.Member()
}

func (c *compactor) nodesAreUp(sg *catalog.Segment) bool {
	return !slices.ContainsFunc(sg.Nodes, func(id redoubt.NodeID) bool { return c.isMember(id) && !c.th.o.Peers.Up(id) })
}

// newestIsWhole reports whether the newest point needs no lost data.
func (c *compactor) newestIsWhole(ctx context.Context) bool {
	if c.whole == nil {
		c.whole = new(false)
		if v, err := c.th.o.Views.Open(ctx, c.g, c.lines.past.Visible(c.lines.past.Committed), func() {}); err == nil {
			defer v.Close()
			_, lost, err := v.AnyLost(ctx)
			*c.whole = lost == nil && err == nil
		}
	}
	return *c.whole
}

// lost reports whether the data of a version cannot be read.
func (v *version) lost() bool {
	e, in := v.write, v.from
	return len(in.loss.Ranges) > 0 && e.HasData() && (in.headless || in.loss.Hits(in.head.Blocks()[e.Block], e.BlockOff, e.DataLen))
}

// separateLost gives the lost versions outputs of their own.
func (l *layout) separateLost() {
	var out []output
	for _, o := range l.out {
		good, lost := o, o
		good.versions, lost.versions, lost.lost = nil, nil, true
		if !slices.ContainsFunc(o.versions, func(v version) bool { return v.lost() }) {
			out = append(out, o)
			continue
		}
		for _, v := range o.versions {
			if v.lost() {
				lost.versions = append(lost.versions, v)
			} else {
				good.versions = append(good.versions, v)
			}
		}
		if out = append(out, lost); len(good.versions) > 0 {
			out = append(out, good)
		}
	}
	l.out = out
}

// salvage is input.load for an input with lost ranges.
func (c *compactor) salvage(ctx context.Context, in *input) error {
	sr, refs := shards.SeriesOf(c.g, in.segment.Epoch), in.head.Blocks()
	in.blocks = make([][]byte, len(refs))
	for v := range in.versions() {
		if !v.write.HasData() || v.lost() {
			continue
		}
		e, ref := v.write, refs[v.write.Block]
		if in.loss.Hits(ref, 0, ref.RawLen) { // It is not compressed, and each write has its own checksum.
			data, err := c.th.o.Shards.ReadRange(ctx, sr, &in.segment, ref.Off+e.BlockOff, e.DataLen, nil)
			if err != nil {
				return err
			}
			if in.blocks[e.Block] == nil {
				in.blocks[e.Block] = make([]byte, ref.RawLen)
			}
			copy(in.blocks[e.Block][e.BlockOff:], data)
		} else if in.blocks[e.Block] == nil {
			stored, err := c.th.o.Shards.ReadRange(ctx, sr, &in.segment, ref.Off, ref.Len, nil)
			if err == nil {
				in.blocks[e.Block], err = ship.InflateBlock(ref, stored, nil)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writeLost stores the head of a pack of lost versions.
func (c *compactor) writeLost(ctx context.Context, o *output, ordinal uint64) (n catalog.NewPack, err error) {
	b := ship.NewPackBuilder(c.g.ID, o.line, c.comp)
	for _, v := range o.versions {
		e := *v.write
		if v.Extent != e.Extent { // Healing must not compare a part with the checksum of the whole write.
			e.Extent, e.CRC = v.Extent, 0
		}
		if err := b.AddLost(&e, v.until); err != nil {
			return n, err
		}
	}
	head, err := b.FinishHead()
	if err != nil {
		return n, err
	}
	p := o.describe()
	p.Ordinal = ordinal
	if n, err = c.lostPack(p, head.Size(), head.HeadLen(), head.Sum()); err != nil {
		return n, err
	}
	return n, c.th.o.Shards.PutSalvagedHead(ctx, shards.SeriesOf(c.g, n.Segment.Epoch), &n.Segment, head.Encoded()[:head.HeadLen()])
}

// lostPack adds a manifest without stored shards to the description of a pack.
func (c *compactor) lostPack(p catalog.Pack, size, headLen int, crc uint32) (catalog.NewPack, error) {
	k, m := c.th.o.Catalog.Code(c.g.K, c.g.M)
	nodes, err := c.th.o.Shards.PlacePack(p.Ordinal, k, m)
	return catalog.NewPack{Pack: p, Segment: catalog.Segment{Epoch: c.g.PackEpoch(), Ordinal: p.Ordinal, First: p.First, Last: p.Last, Nodes: nodes,
		Size: uint32(size), HeadLen: uint32(headLen), ShardSize: uint32(shards.Size(size, k)), K: uint8(k), M: uint8(m), CRC: crc}}, err
}

// commit proposes the command of a job.
func (c *compactor) commit(ctx context.Context, cmd catalog.Compact, inputs []*input) error {
	var from []catalog.Segment
	for _, in := range inputs {
		if len(in.loss.Ranges) > 0 {
			from = append(from, in.segment)
		}
	}
	var to []uint64
	for i := range cmd.Add {
		if cmd.Add[i].Segment.Lost() {
			to = append(to, cmd.Add[i].Pack.Ordinal)
		}
	}
	if len(to) == 0 {
		_, err := c.th.o.Cluster.Propose(ctx, cmd)
		return err
	}
	if c.th.o.MoveLoss != nil {
		if err := c.th.o.MoveLoss(ctx, c.g, from, to); err != nil {
			return fmt.Errorf("record where an accepted loss has moved: %w", err)
		}
	}
	_, err := c.th.o.Cluster.Propose(ctx, catalog.CompactLost(cmd))
	return err
}

// worthSalvaging reports whether a lost pack is mostly readable, and should be replaced with a whole
// pack and a small lost one. After the loss of nodes, that would rewrite all packs for little gain.
func (c *compactor) worthSalvaging(ctx context.Context, p *catalog.Pack) bool {
	sr := shards.SeriesOf(c.g, c.g.PackEpoch())
	sg, err := c.th.o.Shards.Segment(sr, p.Ordinal)
	if err != nil || c.limit == 0 {
		return false
	}
	loss, err := c.th.o.Shards.Loss(ctx, sr, &sg)
	if err != nil || len(loss.Ranges) == 0 { // Repair restores one without lost ranges.
		return false
	}
	in, lost := &input{loss: loss}, uint64(0)
	if in.head, err = c.th.o.Shards.Head(ctx, sr, &sg); err != nil {
		return false
	}
	for v := range in.versions() {
		if v.lost() {
			lost += v.weight()
		}
	}
	return lost < in.weight()/4
}

// mayBeShown reports whether a point may still need a lost pack. Such a pack cannot be merged, so
// nothing records that its writes are overwritten. Health reports what cannot be read.
func (c *compactor) mayBeShown(ctx context.Context, p *catalog.Pack) bool {
	points := c.lines.of(p.Line)
	if !points.need(p.First, p.Until) {
		return false
	}
	inPack := func(q index.Piece) bool { return q.Ref.Epoch == c.g.PackEpoch() && q.Ref.Ordinal == p.Ordinal }
	shown := func(lsn redoubt.LSN, x redoubt.Extent) bool {
		return slices.ContainsFunc(FirstPoints(&c.lines.past, redoubt.Position{Epoch: p.Line, LSN: lsn}), func(at redoubt.Position) bool {
			v, err := c.th.o.Views.Open(ctx, c.g, at, func() {})
			if err != nil {
				return true
			}
			defer v.Close()
			for off, step := x.Off, uint64(c.th.region()); off < x.End(); off += step {
				// This fails wherever it needs a head that is gone.
				pieces, err := v.Lookup(ctx, p.Disk, redoubt.Extent{Off: off, Len: min(step, x.End()-off)})
				if err != nil || slices.ContainsFunc(pieces, inPack) {
					return true
				}
			}
			return false
		})
	}
	head, err := c.th.o.Shards.PackHead(ctx, c.g, p.Ordinal)
	if err != nil {
		return points.need(p.First, p.Last) || shown(p.Last, p.Extent)
	}
	return slices.ContainsFunc(head.Entries, func(e ship.Entry) bool { return shown(e.LSN, e.Extent) })
}
