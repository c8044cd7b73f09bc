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
	// Supported reports whether all nodes know packs.
	Supported() bool
	// CanStore reports whether the nodes can store all shards of a pack of the group now.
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

	// backlogJobs is how many jobs' worth of segments must wait before that counts as a backlog.
	backlogJobs = 4
)

func (th *Thinner) region() regionSize { return regionSize(cmp.Or(th.o.RegionBytes, defaultRegion)) }

func (th *Thinner) packsSupported() bool { return th.o.Packs != nil && th.o.Packs.Supported() }

// compacts reports whether compaction can take the group's segments. If not, a pass rewrites them singly.
func (th *Thinner) compacts(g *catalog.Group) bool {
	if !th.packsSupported() || !th.o.Packs.CanStore(g) {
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
	// The points are read last: a pass that begins meanwhile can only have taken some of them away.
	g, err := th.o.History.Group(id)
	r := th.o.Catalog.Retention(id)
	past, _ := th.o.Catalog.Timeline(id)
	failingOver := g.State == catalog.StateFailingOver || g.State == catalog.StateFailoverCommitPending
	changed := th.o.Catalog.Retention(id).Plans != r.Plans || past.Committed.Epoch != g.Epoch
	if err != nil || th.pruner(&g) != th.o.Self || !th.packsSupported() || r.Plan != nil || failingOver || changed {
		return false, err
	}
	c := &compactor{th: th, g: &g, lines: &lines{past: past, policy: r.Policy, now: r.Clock},
		comp: ship.NewCompressor(ship.CodecZstd), canStore: th.o.Packs.CanStore(&g)}
	var failed error
	written, count := uint64(0), 0
	for _, j := range c.jobs(eager) {
		if written >= turnRegions*uint64(th.region()) || count == turnJobs {
			break
		}
		n, done, err := c.run(ctx, j)
		if superseded(err) || ctx.Err() != nil {
			return false, err
		}
		if done || err != nil { // A job that fails must not hold up the others.
			count++
		}
		written, more, failed = written+n, more || done, cmp.Or(failed, err)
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
	s := newSchedule(cat.AllPacks(c.g.ID), lost, c.th.region(), c.lines)
	if !c.canStore {
		return s.expired
	}
	var sorting []job
	for _, f := range c.g.Lineage {
		w := cat.Compactable(c.g.ID, f.Epoch)
		// The horizon of the planned points may be older than the catalog's.
		if above, ok := cat.FindSegment(c.g.ID, f.Epoch, c.lines.past.Tracks.Of(f.Epoch).Horizon); ok {
			w.To = min(w.To, above.Ordinal)
		}
		if len(s.urgent) == 0 && w.From < w.To && (eager || c.waitedEnough(w)) {
			sorting = append(sorting, job{segments: w})
		}
	}
	return slices.Concat(s.expired, s.urgent, sorting, s.other)
}

// waitedEnough reports whether the segments fill a job, or have waited long enough for more.
func (c *compactor) waitedEnough(w catalog.Work) bool {
	every := c.lines.policy.Every
	oldest, full := c.th.waiting(c.g.ID, w, 1)
	return full || c.th.o.Now().Sub(time.Unix(0, oldest)) >= every+min(3*every, time.Hour)
}

// waiting returns the time of the oldest segment in w, and whether w fills that many jobs.
func (th *Thinner) waiting(id redoubt.GroupID, w catalog.Work, jobs uint64) (oldest int64, full bool) {
	var bytes, count uint64
	for sg := range th.o.Catalog.EachLeft(id, w.Epoch, w.From) {
		if sg.Ordinal >= w.To {
			break
		}
		oldest, bytes, count = cmp.Or(oldest, sg.LastTime), bytes+uint64(sg.Size), count+1
		if bytes >= jobs*uint64(th.region()) || count >= jobs*batchSegments {
			return oldest, true
		}
	}
	return oldest, false
}

// Backlog returns how long ago the group's oldest segments became due for compaction. It is 0 if few
// are waiting, or not all nodes can compact. Merges that are behind hold up the segments, so it
// covers them too. Every node gives the same answer.
func (th *Thinner) Backlog(id redoubt.GroupID) (age time.Duration) {
	g, ok := th.o.Catalog.Group(id)
	if !ok || !th.packsSupported() {
		return 0
	}
	r := th.o.Catalog.Retention(id)
	for _, f := range g.Lineage {
		if oldest, full := th.waiting(id, th.o.Catalog.Compactable(id, f.Epoch), backlogJobs); full {
			age = max(age, time.Duration(r.Clock-oldest)-r.Policy.Every)
		}
	}
	return age
}
