package thin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Tier is what one tier of a policy holds at present, over all branches.
type Tier struct {
	Name   string // such as "every write for 15m", "every 1s for 1d", "older"
	Points uint64
	Bytes  uint64 // of shards of the segments of that age, on all nodes
	Oldest int64  // Unix nanoseconds; 0: it holds nothing
	Newest int64

	copied uint64 // the part of Bytes that is the first copy, and so says nothing about growth
}

// Tiers sorts the group's points and stored bytes by the tiers of its policy.
func (th *Thinner) Tiers(ctx context.Context, id redoubt.GroupID) ([]Tier, error) {
	g, err := th.o.History.CurrentGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	r := th.o.Catalog.Retention(id)
	return th.tiers(ctx, &g, &r, th.o.History.Clock(&g))
}

func newTiers(p timeline.Policy) (out []Tier) {
	for _, name := range p.Names() {
		out = append(out, Tier{Name: name})
	}
	return out
}

func (t *Tier) see(at int64) {
	if t.Oldest == 0 || at < t.Oldest {
		t.Oldest = at
	}
	t.Newest = max(t.Newest, at)
}

func (th *Thinner) tiers(ctx context.Context, g *catalog.Group, r *catalog.Retention, now int64) ([]Tier, error) {
	out := newTiers(r.Policy)
	past, _ := th.o.Catalog.Timeline(g.ID)
	tier := func(at int64) *Tier { return &out[r.Policy.TierOf(at, now)+1] }
	for _, f := range g.Lineage {
		track := r.Track(f.Epoch)
		for _, k := range track.Points {
			t := tier(k.Time)
			t.Points++
			t.see(k.Time)
		}
		for sg := range th.o.Catalog.EachLeft(g.ID, f.Epoch, 0) {
			t := tier(sg.LastTime)
			t.add(sg, g.Baseline == 0 || sg.First <= g.Baseline)
			if first := max(sg.First, track.Horizon, g.Baseline); g.Baseline > 0 && first <= sg.Last {
				t.Points += past.Count(redoubt.Stretch{Epoch: f.Epoch, From: first - 1, To: sg.Last})
				t.see(sg.LastTime)
			}
		}
	}
	// A pack has the age of the point that it is kept for, or else that of its oldest write.
	th.eachPack(g, func(p *catalog.Pack, sg *catalog.Segment) {
		lsn := cmp.Or(p.NeededBy, p.First)
		if at, ok := g.Lineage.WriteAt(redoubt.Position{Epoch: p.Line, LSN: lsn}, lsn); ok {
			written, _ := th.o.Catalog.FindSegment(g.ID, at.Epoch, lsn)
			tier(written.LastTime).add(sg, lsn <= g.Baseline)
		}
	})
	return out, ctx.Err()
}

func (t *Tier) add(sg *catalog.Segment, firstCopy bool) {
	if t.Bytes += shardBytes(sg); firstCopy {
		t.copied += shardBytes(sg)
	}
}

func shardBytes(sg *catalog.Segment) uint64 { return uint64(sg.ShardSize) * uint64(len(sg.Nodes)) }

// eachPack calls fn for the group's packs and their manifests.
func (th *Thinner) eachPack(g *catalog.Group, fn func(*catalog.Pack, *catalog.Segment)) {
	for _, packs := range th.o.Catalog.AllPacks(g.ID) {
		for i := range packs {
			for _, sg := range th.o.Catalog.Segments(g.ID, g.PackEpoch(), packs[i].Ordinal, 1) {
				fn(&packs[i], &sg)
			}
		}
	}
}

// Preview is what a policy would do to a group's history now.
type Preview struct {
	Policy timeline.Policy
	Now    int64 // the time that retention reckons with
	Keep   []PreviewKeep
	Drop   []PreviewDrop
	// Frees bounds the bytes of shards that can go: those of the segments and packs that
	// the dropped points may need.
	Frees    uint64
	Tiers    []Tier // as they are now, by the policy's ages
	Forecast Forecast
}

// PreviewKeep counts points that stay for one reason.
type PreviewKeep struct {
	Reason string
	Points uint64
}

// PreviewDrop counts points that go for one reason.
type PreviewDrop struct {
	Reason         string
	Points         uint64
	Oldest, Newest int64
}

// Preview says what the policy (nil: the group's own) keeps and drops, why, and
// what it costs. It changes nothing.
func (th *Thinner) Preview(ctx context.Context, id redoubt.GroupID, policy *timeline.Policy) (*Preview, error) {
	g, err := th.o.History.CurrentGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	if g.Baseline == 0 {
		return nil, &redoubt.Error{Op: "preview the retention policy of group", Object: string(id), Err: fmt.Errorf("the first copy is not complete: %w", redoubt.ErrState), Hint: "there is no recovery point yet"}
	}
	o, err := th.decide(ctx, id, policy, th.o.History.Clock(&g))
	if err != nil {
		return nil, err
	}
	changes, err := o.changes(ctx, th)
	if err != nil {
		return nil, err
	}
	p := &Preview{Policy: o.r.Policy, Now: o.now}
	for _, w := range o.work(th, changes) {
		for _, sg := range th.o.Catalog.Segments(id, w.Epoch, w.From, int(w.To-w.From)) {
			p.Frees += shardBytes(&sg)
		}
	}
	p.Frees += o.packBytesFreed(th, changes)
	if o.keep, err = o.past.Keep(o.r.Policy, o.now, th.o.History.Times(ctx, &o.g)); err != nil {
		return nil, err
	}
	p.count(o, changes, th)
	if p.Tiers, err = th.tiers(ctx, &o.g, &o.r, o.now); err != nil {
		return nil, err
	}
	p.Forecast, err = th.forecast(ctx, id, o.r.Policy)
	return p, err
}

// packBytesFreed bounds what the changes free in packs: those that were kept for a dropped point, and
// what later packs have overwritten in a region's current ones.
func (o *outlook) packBytesFreed(th *Thinner, changes []catalog.TrackChange) (sum uint64) {
	var lastDropped redoubt.LSN
	for _, c := range changes {
		if len(c.Drop) > 0 {
			lastDropped = max(lastDropped, c.Drop[len(c.Drop)-1])
		}
	}
	after := &lines{past: o.past}
	after.past.Tracks = o.tracksAfter(changes)
	s := newSchedule(th.o.Catalog.AllPacks(o.g.ID), nil, th.region(), after, false)
	add := func(p *catalog.Pack) {
		for _, sg := range th.o.Catalog.Segments(o.g.ID, o.g.PackEpoch(), p.Ordinal, 1) {
			sum += shardBytes(&sg) + uint64(p.Hides)*uint64(len(sg.Nodes))/uint64(max(sg.K, 1))
		}
	}
	for _, j := range s.expired {
		add(&j.packs[0])
	}
	for _, p := range s.later {
		if o.g.Baseline < p.Last && p.First <= lastDropped {
			add(p)
		}
	}
	return sum
}

// pinReasons returns the pins and holds of each point that has any.
func (o *outlook) pinReasons() map[redoubt.Position]string {
	out := map[redoubt.Position]string{}
	for _, c := range (&timeline.Timeline{Pins: o.past.Pins}).Claims(o.r.Policy, o.now) {
		if o.r.Has(c.Position) {
			out[c.Position] = strings.TrimPrefix(out[c.Position]+", "+c.Reason, ", ")
		}
	}
	return out
}

// count adds up the reasons. A point counts for its pins and holds, or else for its first reason.
func (p *Preview) count(o *outlook, changes []catalog.TrackChange, th *Thinner) {
	keepAt := map[string]int{} // each bookmark is a reason of its own, so there may be many
	stay := func(reason string, n uint64) {
		if reason == timeline.ProductionReason { // the catalog stores that wording, so it cannot change
			reason = "opened by a failover and still in use"
		}
		i, ok := keepAt[reason]
		if !ok {
			i, p.Keep = len(p.Keep), append(p.Keep, PreviewKeep{Reason: reason})
			keepAt[reason] = i
		}
		p.Keep[i].Points += n
	}
	drop := func(at int64, n uint64) {
		reason := p.Policy.Explain(at, p.Now)
		i := slices.IndexFunc(p.Drop, func(d PreviewDrop) bool { return d.Reason == reason })
		if i < 0 {
			i, p.Drop = len(p.Drop), append(p.Drop, PreviewDrop{Reason: reason, Oldest: at})
		}
		d := &p.Drop[i]
		d.Points, d.Oldest, d.Newest = d.Points+n, min(d.Oldest, at), max(d.Newest, at)
	}
	pins := o.pinReasons()
	for _, f := range o.g.Lineage {
		c := catalog.TrackChange{Epoch: f.Epoch, Horizon: o.r.Track(f.Epoch).Horizon}
		for i := range changes {
			if changes[i].Epoch == f.Epoch {
				c = changes[i]
			}
		}
		if head, ok := th.o.Catalog.Head(o.g.ID, f.Epoch); ok && head >= max(c.Horizon, f.At+1, o.g.Baseline) {
			stay("every write", o.past.Count(redoubt.Stretch{Epoch: f.Epoch, From: max(c.Horizon, f.At+1, o.g.Baseline) - 1, To: head}))
		}
		for _, k := range o.r.Track(f.Epoch).Points {
			if k.Time >= o.dense {
				stay("every write", 1)
			}
		}
		p.countDropped(o, &c, th, drop)
		for _, k := range o.keep[f.Epoch] {
			stay(cmp.Or(pins[k.Position], k.Reasons[0]), 1)
			delete(pins, k.Position)
		}
	}
	for _, at := range slices.SortedFunc(maps.Keys(pins), redoubt.Position.Compare) { // These are young.
		if i, ok := keepAt["every write"]; ok && p.Keep[i].Points > 0 {
			p.Keep[i].Points--
		}
		stay(pins[at], 1)
	}
}

// countDropped counts the points of one epoch that go, those between two
// horizons by the time of their segment.
func (p *Preview) countDropped(o *outlook, c *catalog.TrackChange, th *Thinner, gone func(at int64, n uint64)) {
	old := o.r.Track(c.Epoch)
	next := 0
	for _, k := range old.Points {
		if next < len(c.Drop) && c.Drop[next] == k.LSN {
			gone(k.Time, 1)
			next++
		}
	}
	sg, ok := th.o.Catalog.FindSegment(o.g.ID, c.Epoch, max(old.Horizon, o.g.Baseline))
	for keep := c.Keep; ok && sg.First < c.Horizon; {
		from, to := max(sg.First, old.Horizon, o.g.Baseline), min(sg.Last+1, c.Horizon)
		n := o.past.Count(redoubt.Stretch{Epoch: c.Epoch, From: from - 1, To: to - 1})
		for ; len(keep) > 0 && keep[0].LSN < to; keep = keep[1:] {
			n--
		}
		if n > 0 {
			gone(sg.LastTime, n)
		}
		segs := th.o.Catalog.Segments(o.g.ID, c.Epoch, sg.Ordinal+1, 1)
		if ok = len(segs) == 1; ok {
			sg = segs[0]
		}
	}
}
