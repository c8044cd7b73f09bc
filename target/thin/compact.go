package thin

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// PackStore is what compaction needs of the site.
type PackStore interface {
	// CanStore reports whether the nodes are up that would store the shards of a pack of the group.
	CanStore(*catalog.Group) bool
	// Put stores all shards of a pack, reads them back, and returns its manifest.
	Put(ctx context.Context, g *catalog.Group, ordinal uint64, pack *ship.Delta) (catalog.Segment, error)
}

const (
	defaultRegion = 128 << 20
	batchSegments = 1 << 14 // that one job takes at most

	// A group's turn ends when it has written this many regions, or run this many jobs.
	turnRegions = 4
	turnJobs    = 256
)

func (th *Thinner) region() regionSize { return regionSize(cmp.Or(th.o.RegionBytes, defaultRegion)) }

func (th *Thinner) packsSupported() bool { return th.o.Packs != nil }

// compacts reports whether compaction can be relied on to take the group's segments. If not, a pass
// deletes or rewrites them singly.
func (th *Thinner) compacts(g *catalog.Group) bool {
	if !th.packsSupported() || !th.o.Packs.CanStore(g) || len(th.fullNodes()) > 0 {
		return false
	}
	lostPacks, _ := th.o.Catalog.CountLost(g.ID, g.PackEpoch(), [][2]uint64{{0, math.MaxUint64}})
	return th.o.Catalog.Redundancy(g.ID).Lost <= lostPacks
}

// compactHere gives a group one turn of compaction, if this is the node that prunes it. With eager,
// segments do not wait for more to come. It reports whether another turn may find work.
func (th *Thinner) compactHere(ctx context.Context, id redoubt.GroupID, eager bool) (more bool, _ error) {
	th.retaining.Lock()
	defer th.retaining.Unlock()
	g, err := th.o.History.Group(id)
	r := th.o.Catalog.Retention(id)
	past, _ := th.o.Catalog.Timeline(id)
	settled := r.Plan == nil && !failingOver(&g) && past.Committed.Epoch == g.Epoch
	if err != nil || th.pruner(&g) != th.o.Self || !th.packsSupported() || !settled {
		return false, err
	}
	c := &compactor{th: th, g: &g, plans: r.Plans, lines: &lines{past: past, policy: r.Policy, now: r.Clock},
		comp: ship.NewCompressor(ship.CodecZstd), full: th.fullNodes()}
	if th.o.Packs.CanStore(&g) {
		c.limit = math.MaxUint64
	}
	var failed error
	written, count, behind := uint64(0), 0, false
	for _, j := range c.jobs(eager) {
		if written >= turnRegions*uint64(th.region()) || count == turnJobs {
			break
		}
		if behind && len(j.packs) == 0 {
			continue
		}
		n, done, err := c.run(ctx, j)
		if superseded(err) || ctx.Err() != nil {
			return false, err
		}
		if done || err != nil { // A job that fails must not hold up the others.
			count++
		}
		written, more, failed = written+n, more || done, cmp.Or(failed, err)
		behind = behind || done && j.urgent
	}
	return more, failed
}

// jobs returns the jobs that are due, in the order in which they should run.
func (c *compactor) jobs(eager bool) []job {
	cat, lost := c.th.o.Catalog, map[uint64]bool{}
	if cat.Redundancy(c.g.ID).Lost > 0 {
		for sg := range cat.EachLeft(c.g.ID, c.g.PackEpoch(), 0) {
			if sg.Lost() {
				lost[sg.Ordinal] = true
			}
		}
	}
	s := newSchedule(cat.AllPacks(c.g.ID), lost, c.th.region(), c.lines, len(c.full) > 0)
	if len(s.lost) > turnJobs { // Each turn looks at others.
		s.lost = s.lost[c.plans*turnJobs%uint64(len(s.lost)):]
		s.lost = s.lost[:min(len(s.lost), turnJobs)]
	}
	if c.limit == 0 {
		return slices.Concat(s.expired, s.lost)
	}
	var sorting []job
	for _, f := range c.g.Lineage {
		if w := cat.Compactable(c.g.ID, f.Epoch); w.From < w.To && (eager || len(c.full) > 0 || c.waitedEnough(w)) {
			sorting = append(sorting, job{segments: w})
		}
	}
	if len(c.full) > 0 { // Merges free the most.
		return slices.Concat(s.expired, s.lost, s.urgent, s.other, sorting)
	}
	return slices.Concat(s.expired, s.lost, s.urgent, sorting, s.other)
}

// waitedEnough reports whether the segments fill a job, or have waited long enough for more.
func (c *compactor) waitedEnough(w catalog.Work) bool {
	every, bytes := c.lines.policy.Every, uint64(0)
	due := c.th.o.Now().Add(-every - min(3*every, time.Hour)).UnixNano()
	for sg := range c.th.o.Catalog.EachLeft(c.g.ID, w.Epoch, w.From) {
		if sg.Ordinal >= w.To {
			break
		}
		if bytes += uint64(sg.Size); sg.LastTime <= due || bytes >= uint64(c.th.region()) || sg.Ordinal-w.From >= batchSegments {
			return true
		}
	}
	return bytes == 0 // Later epochs may be waiting for these, of which nothing is left.
}

// Backlog returns how long the oldest data has waited that compaction should have taken, whatever
// holds it up. It is 0 until all nodes can compact. Merges that are behind hold up the segments, so
// it covers them too.
func (th *Thinner) Backlog(g *catalog.Group) (behind time.Duration) {
	cat := th.o.Catalog
	if !th.packsSupported() {
		return 0
	}
	r := cat.Retention(g.ID)
	for _, f := range g.Lineage {
		if oldest := cat.SegmentsLeft(g.ID, f.Epoch, 0, 1); len(oldest) == 1 && oldest[0].Last < r.Track(f.Epoch).Horizon {
			behind = max(behind, time.Duration(th.o.Now().UnixNano()-th.nextWrite(g, oldest[0].LastTime+int64(r.Policy.Every))))
		}
	}
	return behind
}

// nextWrite returns about when the group was first written from a time on, or that time if it was
// not. Only a write makes older data due, so the time in which a group was idle is no backlog.
func (th *Thinner) nextWrite(g *catalog.Group, from int64) int64 {
	for _, f := range g.Lineage {
		next := uint64(0)
		if sg, ok := th.o.Catalog.FindTime(g.ID, f.Epoch, from); ok && sg.LastTime >= from {
			return from
		} else if ok {
			next = sg.Ordinal + 1
		}
		if later := th.o.Catalog.Segments(g.ID, f.Epoch, next, 1); len(later) == 1 {
			return max(from, later[0].FirstTime)
		}
	}
	return from
}
