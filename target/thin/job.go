package thin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// parallelInputs is how many inputs of a job are read at the same time.
const parallelInputs = 4

// errReplaced means that another node has changed an input. That happens after a change of owner.
var errReplaced = errors.Join(errors.New("the data was replaced meanwhile"), redoubt.ErrFenced)

// compactor runs the jobs of one turn of a group.
type compactor struct {
	th    *Thinner
	g     *catalog.Group
	plans uint64 // catalog.Retention.Plans
	lines *lines
	comp  *ship.Compressor
	full  []redoubt.NodeID
	limit uint64 // of the weight that a job may write; 0 if no packs can be stored
	whole *bool  // see newestIsWhole; nil until that is called
}

// run carries out a job. It returns the weight that it has written, and whether it has changed anything.
func (c *compactor) run(ctx context.Context, j job) (written uint64, done bool, err error) {
	cmd := c.command()
	if cmd.Remove = j.packs; j.lost {
		if !c.mayBeShown(ctx, &j.packs[0]) {
			_, err = c.th.o.Cluster.Propose(ctx, cmd)
			return 0, err == nil, err
		}
		if !c.worthSalvaging(ctx, &j.packs[0]) {
			return 0, false, nil
		}
	}
	var inputs []*input
	if len(j.packs) == 0 {
		cmd.Segments = j.segments
		inputs, cmd.Segments.To, err = c.segments(ctx, j.segments)
		cmd.Last = c.lastWrites(inputs)
	} else {
		inputs, err = c.packs(ctx, j.packs)
	}
	if errors.Is(err, errNotYet) {
		return 0, false, nil
	} else if err != nil {
		return 0, false, err
	}
	l := layout{size: c.th.region(), lines: c.lines}
	l.arrange(inputs, j.distribute)
	l.separateLost()
	weight := l.weight()
	if len(cmd.Remove) == 0 && cmd.Segments.From == cmd.Segments.To || weight > c.limit {
		return 0, false, nil
	}
	if weight > 0 && c.usesReserve() {
		if !c.returnsReserve(inputs, weight) {
			return 0, false, nil
		}
		c.awaitReserve(ctx)
	}
	if err := c.load(ctx, l.out); err != nil {
		return 0, false, err
	}
	next := c.th.o.Catalog.SegmentCount(c.g.ID, c.g.PackEpoch())
	for i := range l.out {
		n, err := c.write(ctx, &l.out[i], next+uint64(i))
		if err != nil {
			if c.giveUp(ctx, next, i+1); len(c.full) > 0 {
				c.limit = weight / 2 // A much smaller job may still fit.
			}
			return written, false, err
		}
		n.Pack.Hides = c.hidden(ctx, &n.Pack, l.out[i].versions, j.packs)
		cmd.Add, written = append(cmd.Add, n), written+uint64(n.Pack.Weight)
	}
	if err = c.coverUnknown(&cmd, next, inputs); err == nil {
		err = c.commit(ctx, cmd, inputs)
	}
	if err != nil && len(cmd.Add) > 0 {
		c.giveUp(ctx, next, len(cmd.Add))
	}
	if err == nil && len(j.packs) == 0 && c.th.o.Packed != nil {
		c.th.o.Packed(c.g.ID, written)
	}
	return written, err == nil, err
}

func (c *compactor) command() catalog.Compact {
	return catalog.Compact{Group: c.g.ID, OwnerTerm: c.g.OwnerTerm, Epoch: c.g.Epoch, Plans: c.plans}
}

// giveUp lets the nodes free the packs of a failed job. If that fails too, they do when a later job
// uses the ordinals.
func (c *compactor) giveUp(ctx context.Context, first uint64, packs int) {
	cmd := c.command()
	cmd.GiveUp = catalog.Work{Epoch: c.g.PackEpoch(), From: first, To: first + uint64(min(packs, catalog.MaxBatch))}
	_, _ = c.th.o.Cluster.Propose(ctx, cmd)
}

// lastWrites returns the fingerprint of the last record of each point in the segments.
func (c *compactor) lastWrites(segments []*input) (out []catalog.LastWrite) {
	var last ship.Fingerprint
	for _, in := range segments {
		if in.headless {
			last = ship.Fingerprint{}
			continue
		}
		points := c.lines.of(in.line)
		for _, lsn := range points.lsns[points.before(in.segment.First):points.before(in.segment.Last+1)] {
			f := catalog.LastWrite(cmp.Or(in.head.LastFingerprint(lsn), last))
			if f.LSN != 0 && (len(out) == 0 || out[len(out)-1] != f) {
				out = append(out, f)
			}
		}
		last = cmp.Or(in.head.LastFingerprint(in.segment.Last), last)
	}
	return out
}

// segments reads the heads of the first segments of w, as many as a job takes, and returns the
// ordinal after them. Those without a head are close together, because they share coverUnknown's packs.
func (c *compactor) segments(ctx context.Context, w catalog.Work) (inputs []*input, to uint64, _ error) {
	weight, headless, to := uint64(0), false, w.To
	for sg := range c.th.o.Catalog.EachLeft(c.g.ID, w.Epoch, w.From) {
		enough := weight >= uint64(c.th.region()) || len(inputs) >= batchSegments || headless && !sg.Lost()
		if sg.Ordinal >= w.To || enough && !c.splitsRun(w.Epoch, sg.Ordinal) {
			to = min(sg.Ordinal, w.To)
			break
		}
		in, err := c.readInput(ctx, sg, w.Epoch)
		if errors.Is(err, errNotYet) {
			to = sg.Ordinal
			break
		} else if err != nil {
			return nil, 0, err
		}
		inputs, weight, headless = append(inputs, in), weight+in.weight(), headless || in.headless
	}
	if w.Epoch == c.g.Epoch && c.splitsRun(w.Epoch, to) { // A later job can take the whole run.
		to = max(to-to%c.th.o.Index.SmallestRun(), w.From)
	}
	inputs = slices.DeleteFunc(inputs, func(in *input) bool { return in.segment.Ordinal >= to })
	for _, in := range inputs {
		if in.headless {
			if err := c.recall(in, to); err != nil {
				return nil, 0, err
			}
		}
	}
	return inputs, to, nil
}

// packs reads the heads of packs.
func (c *compactor) packs(ctx context.Context, packs []catalog.Pack) (inputs []*input, _ error) {
	for _, p := range packs {
		sg, head, err := c.th.o.Shards.SegmentHead(ctx, shards.SeriesOf(c.g, c.g.PackEpoch()), p.Ordinal)
		if err != nil && sg.Lost() { // Health reports it.
			return nil, errNotYet
		} else if err != nil {
			return nil, err
		} else if head == nil {
			return nil, errReplaced
		}
		in := &input{segment: sg, line: p.Line, head: head}
		if sg.Lost() {
			if in, err = c.readInput(ctx, &sg, p.Line); err != nil {
				return nil, err
			}
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// load reads the inputs from which the outputs take data.
func (c *compactor) load(ctx context.Context, outputs []output) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelInputs)
	started := map[*input]bool{}
	for _, o := range outputs {
		for _, v := range o.versions {
			if started[v.from] || !v.write.HasData() || o.lost || ctx.Err() != nil {
				continue
			}
			started[v.from] = true
			g.Go(func() error {
				if len(v.from.loss.Ranges) > 0 {
					return c.salvage(ctx, v.from)
				}
				d, err := c.th.o.Delta(ctx, shards.SeriesOf(c.g, v.from.segment.Epoch), &v.from.segment)
				if err != nil {
					return err
				}
				return v.from.load(d)
			})
		}
	}
	if err := ctx.Err(); err != nil {
		return errors.Join(g.Wait(), err)
	}
	return g.Wait()
}

// write builds and stores one pack.
func (c *compactor) write(ctx context.Context, o *output, ordinal uint64) (n catalog.NewPack, _ error) {
	if o.lost {
		return c.writeLost(ctx, o, ordinal)
	}
	d, err := o.build(c.g.ID, c.comp)
	if err != nil {
		return n, err
	}
	n.Pack = o.describe()
	n.Pack.Ordinal = ordinal
	if n.Segment, err = c.th.o.Packs.Put(ctx, c.g, ordinal, d); err != nil || c.usesReserve() { // Replication may be waiting for the job.
		return n, err
	}
	return n, c.th.o.Pace.Wait(ctx, int64(n.Segment.ShardSize))
}

// hidden estimates how many bytes of other packs the zeros of a new pack cover. It counts exactly
// in the smallest regions, so that trimming the same free space again does not have them rewritten.
func (c *compactor) hidden(ctx context.Context, p *catalog.Pack, vs []version, replaced []catalog.Pack) uint32 {
	size := c.th.region()
	zeros := slices.DeleteFunc(slices.Clone(vs), func(v version) bool { return v.write.HasData() || v.until != 0 })
	var all, covered uint64
	for i := range zeros {
		all += zeros[i].Len
	}
	if p.NeededBy != 0 || all < size.smallPack()/4 {
		return uint32(min(all, size.smallPack()/4))
	}
	region := size.around(p.Extent)
	others, _, _ := c.th.o.Catalog.PacksAt(c.g, c.g.Committed, p.Disk, p.Extent) // If the group is gone, the job is refused.
	for _, other := range others {
		if !other.HasData || size.around(other.Extent).Len > region.Len || slices.Contains(replaced, other.Pack) {
			continue
		}
		if region.Len > uint64(size) {
			covered += uint64(other.Weight)
			continue
		}
		head, _ := c.th.o.Shards.PackHead(ctx, c.g, other.Ordinal) // Health reports what is unreadable.
		for i := 0; head != nil && i < len(zeros); i++ {
			for _, e := range head.Around(zeros[i].Extent) {
				if e.HasData() && e.SeenAt(zeros[i].write.LSN) {
					covered += e.Extent.Intersect(zeros[i].Extent).Len
				}
			}
		}
	}
	return uint32(min(all, covered, math.MaxUint32))
}
