package target

import (
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/timeline"
)

// lockedFeed is a feed whose group has two hours of history and a firm lock that all nodes have recorded.
type lockedFeed struct {
	*feed
	violations atomic.Int64
}

func newLockedFeed(t *testing.T, nodes int, set ...func(*Options)) *lockedFeed {
	c, f := &clock{}, &lockedFeed{}
	c.set(day1())
	s := openSite(&site{t: t, now: c.now, logFile: 512 << 10, silent: time.Minute, cache: 1 << 10,
		set: func(o *Options) {
			for _, change := range append(set, scrubbing) {
				change(o)
			}
			o.OnLockViolation = func(redoubt.GroupID, error) { f.violations.Add(1) }
		}}, nodes)
	f.feed = newFeed(t, s, c, seeded.Rand(t))
	p, err := timeline.ParsePolicy("every=2m,1h=12h")
	noErr(t, err)
	f.policy(p)
	f.baseline()
	for i := range 12 {
		c.add(10 * time.Minute)
		if f.burst(16, time.Second); i == 3 {
			f.burst(300, time.Millisecond) // leaves nothing of most earlier segments
		}
	}
	s.whole(f.group)
	f.must(catalog.SetLockSettings{Settings: catalog.LockSettings{Max: 48 * time.Hour, Interval: time.Hour}})
	f.must(catalog.SetLock{Group: f.group, Period: 24 * time.Hour})
	s.eventually("all nodes have recorded the lock", func() bool {
		return !slices.ContainsFunc(s.nodes, func(h *host) bool { _, err := os.Stat(filepath.Join(h.dir, "locks")); return err != nil })
	})
	return f
}

// node returns the leader, or a node that is not the leader.
func (f *lockedFeed) node(leader bool) (found *host) {
	f.s.eventually("a leader", func() bool {
		i := slices.IndexFunc(f.s.nodes, func(h *host) bool { return h.store != nil && h.node.IsLeader() == leader })
		if i >= 0 {
			found = f.s.nodes[i]
		}
		return i >= 0
	})
	return found
}

// must proposes a command at the leader, where nothing vets it.
func (f *lockedFeed) must(cmd catalog.Command) {
	f.t.Helper()
	_, err := f.node(true).node.Propose(f.t.Context(), cmd)
	noErr(f.t, err)
	f.synced()
}

// stored collects the garbage of all nodes, and returns the number of shards that they have then.
func (f *lockedFeed) stored() (n int) {
	f.t.Helper()
	for _, h := range f.s.nodes {
		noErr(f.t, h.store.garbage.Collect(f.t.Context()))
		noErr(f.t, h.store.log.Each(func(segment.Info) bool { n++; return true }))
	}
	return n
}

// dropLast returns a pass that drops the newest segment, which the newest point needs.
func (f *lockedFeed) dropLast() []catalog.Command {
	c := f.owner.node.Catalog()
	g, _ := c.Group(f.group)
	r, last := c.Retention(f.group), c.SegmentCount(f.group, 1)-1
	sg, work := c.Segments(f.group, 1, last, 1)[0], catalog.Work{Epoch: 1, From: last, To: last + 1}
	gone := catalog.Segment{Epoch: 1, Ordinal: last, First: sg.First, Last: sg.Last, FirstTime: sg.FirstTime, LastTime: sg.LastTime, CRC: sg.CRC}
	return []catalog.Command{
		catalog.BeginPlan{Group: g.ID, OwnerTerm: g.OwnerTerm, ID: r.Plans + 1, Gen: r.Gen, Work: []catalog.Work{work}},
		catalog.AdvancePlan{Group: g.ID, OwnerTerm: g.OwnerTerm, ID: r.Plans + 1},
		catalog.ThinSegments{Group: g.ID, OwnerTerm: g.OwnerTerm, Epoch: 1, ID: r.Plans + 1, Done: work, Segments: []catalog.Replacement{{OldCRC: sg.CRC, Segment: gone}}},
	}
}

func TestLockedGroupIsPrunedOnlyAsItsPointsAllow(t *testing.T) {
	f := newLockedFeed(t, 3, withoutCompaction)
	follower := f.node(false)
	g, _ := follower.node.Catalog().Group(f.group)
	f.must(catalog.SetOwner{Group: g.ID, Node: follower.id, Term: g.OwnerTerm})
	before := f.stored()
	noErr(t, follower.store.Retention().Retain(t.Context(), f.group))
	f.synced()
	c := follower.node.Catalog()
	want := 3 * int(c.SegmentCount(f.group, 1)-c.Retention(f.group).DroppedSegments)
	if got := f.stored(); got != want || got >= before || f.violations.Load() > 0 {
		t.Fatalf("after an honest pass, %d of %d shards are left, want %d; %d violations", got, before, want, f.violations.Load())
	}
	f.check(f.retained(), 1)

	for _, cmd := range f.dropLast() {
		_, err := follower.node.Propose(t.Context(), cmd)
		isErr(t, err, redoubt.ErrDenied)
	}
	for _, cmd := range f.dropLast() {
		f.must(cmd)
	}
	if got := f.stored(); got != want || f.violations.Load() != 3 {
		t.Fatalf("after a hostile leader's pass, %d of %d shards are left; %d violations", got, want, f.violations.Load())
	}
	isErr(t, follower.store.DroppedWrites(f.group), errStillNeeded)

	// The report ends once the points are deleted and the lock has really ended.
	f.must(catalog.Operate{Group: f.group, Epoch: 1, Op: catalog.OpUnprotect})
	for i := 0; c.Locked(f.group); i++ {
		now, interval := c.LockClock()
		f.must(catalog.TickLockClock{Node: f.s.nodes[i%3].id, From: now, Waited: interval})
	}
	f.must(catalog.Operate{Group: f.group, Epoch: 1, Op: catalog.OpDeletePoints})
	isErr(t, follower.store.DroppedWrites(f.group), errStillNeeded)
	f.c.add(24 * time.Hour)
	noErr(t, follower.store.DroppedWrites(f.group))
}

func TestNodesOutlastAHastenedLock(t *testing.T) {
	f := newLockedFeed(t, 3)
	before := f.stored()
	f.must(catalog.Operate{Group: f.group, Epoch: 1, Op: catalog.OpUnprotect})
	c := f.owner.node.Catalog()
	tick := func(h *host) catalog.Command {
		now, interval := c.LockClock()
		return catalog.TickLockClock{Node: h.id, From: now, Waited: interval}
	}
	_, err := f.node(false).node.Propose(t.Context(), tick(f.node(true)))
	isErr(t, err, redoubt.ErrDenied)
	for i := 0; c.Locked(f.group); i++ {
		f.must(tick(f.s.nodes[i%3]))
	}
	for _, cmd := range f.dropLast() { // no point is locked any more, so only the clock gives this away
		f.must(cmd)
	}
	if got := f.stored(); got != before || f.owner.store.DroppedWrites(f.group) != nil {
		t.Fatalf("with a fast lock clock, %d of %d shards are left; %v", got, before, f.owner.store.DroppedWrites(f.group))
	}
	f.must(catalog.Operate{Group: f.group, Epoch: 1, Op: catalog.OpDeletePoints})
	restarted := f.node(false)
	restarted.stop()
	restarted.start()
	if got := f.stored(); got != before {
		t.Fatalf("after an early deletion, %d of %d shards are left", got, before)
	}
	f.c.add(24 * time.Hour)
	if got := f.stored(); got != 0 {
		t.Fatalf("%d shards are left after the lock's end", got)
	}
}

func TestMovedShardOfALockedGroupIsComparedFirst(t *testing.T) {
	f := newLockedFeed(t, 4)
	c := f.owner.node.Catalog()
	byID := func(match func(redoubt.NodeID) bool) *host {
		return f.s.nodes[slices.IndexFunc(f.s.nodes, func(h *host) bool { return match(h.id) })]
	}
	// move returns the move of a segment's first shard to the node that has none of it.
	move := func(ordinal uint64) (from, to *host, id segment.ID, cmd catalog.LevelShards) {
		sg := c.Segments(f.group, 1, ordinal, 1)[0]
		from = byID(func(n redoubt.NodeID) bool { return n == sg.Nodes[0] })
		to = byID(func(n redoubt.NodeID) bool { return !slices.Contains(sg.Nodes, n) })
		return from, to, segment.ID{Group: f.group, UUID: "u1", Epoch: 1, Ordinal: ordinal, CRC: sg.CRC},
			catalog.LevelShards{Moves: []catalog.ShardMove{{ShardRef: catalog.ShardRef{Group: f.group, Epoch: 1, Ordinal: ordinal}, To: to.id}}}
	}
	plant := func(h *host, id segment.ID) {
		sg := c.Segments(f.group, 1, id.Ordinal, 1)[0]
		noErr(t, h.store.log.Delete(t.Context(), id))
		noErr(t, h.store.log.Put(t.Context(), &segment.Shard{ID: id, K: sg.K, M: sg.M, Size: sg.Size, Data: make([]byte, sg.ShardSize)}))
	}

	// The new node replaces a false copy that was put there beforehand, so the old node lets go.
	from, to, id, cmd := move(0)
	head, err := from.store.log.ReadHead(id)
	noErr(t, err)
	info, err := from.store.log.Info(id)
	noErr(t, err)
	data, err := from.store.log.ReadRange(id, 0, info.ShardLen)
	noErr(t, err)
	plant(to, id)
	_, err = f.node(false).node.Propose(t.Context(), cmd)
	isErr(t, err, redoubt.ErrDenied)
	f.must(cmd)
	f.s.eventually("the old node deletes its copy", func() bool { has, _ := from.store.log.Has(id); return !has })
	f.check(f.retained(), 50)

	// If the new node has other bytes, the old node keeps its copy.
	f.synced()
	plant(to, id)
	noErr(t, from.store.log.Put(t.Context(), &segment.Shard{ID: id, K: info.K, M: info.M, Size: info.Size, Head: head, Data: data}))
	if !from.store.locks.keeps(t.Context(), id) {
		t.Fatal("the node would delete the only good copy of a shard")
	}
}

func TestScrubKeepsLockedShardsThatTheCatalogHasDropped(t *testing.T) {
	f := newLockedFeed(t, 3)
	h := f.node(false)
	before := h.store.Stats().Log.Shards
	for _, cmd := range f.dropLast() {
		f.must(cmd)
	}
	for range 2 { // The first pass may only note the shard.
		f.s.scrubbed(h)
	}
	if got := h.store.Stats().Log.Shards; got != before {
		t.Fatalf("%d of %d shards are left", got, before)
	}
}

func TestDamagedLockRecordIsReportedAndRebuilt(t *testing.T) {
	f := newLockedFeed(t, 3)
	h := f.node(false)
	h.stop()
	path := filepath.Join(h.dir, "locks")
	noErr(t, os.Truncate(path, 10))
	h.start()
	if n := f.violations.Load(); n != 1 {
		t.Errorf("the damage was reported %d times", n)
	}
	f.s.eventually("the record is rebuilt", func() bool {
		var records map[string][]lockRecord
		return lockFormat.Read(vfs.OS, path, &records) == nil && len(records) == 1
	})
}

// After a reconnection, a host may divide its writes differently. A shard of the first attempt then
// has writes that were committed under an earlier ordinal.
func TestUncommittedShardOfAPrunedSegmentIsNoViolation(t *testing.T) {
	f := newLockedFeed(t, 3, withoutCompaction)
	h := f.node(false)
	g, _ := h.node.Catalog().Group(f.group)
	f.must(catalog.SetPin{Group: g.ID, Pin: timeline.Pin{Name: "first", Kind: timeline.PinHold, Position: f.position(g.Baseline), Until: f.c.now().Add(time.Hour).UnixNano()}})
	noErr(t, f.owner.store.Retention().Retain(t.Context(), g.ID))
	f.synced()
	gone := slices.IndexFunc(h.node.Catalog().Segments(g.ID, 1, 0, 100), func(sg catalog.Segment) bool { return sg.Gone() })
	if gone < 1 {
		t.Fatalf("the first pruned segment is %d, want one after the first copy", gone)
	}
	var id segment.ID
	noErr(t, h.store.log.Each(func(i segment.Info) bool { id = i.ID; return id.Ordinal != 0 }))
	head, err := h.store.log.ReadHead(id)
	noErr(t, err)
	id.Ordinal = uint64(gone)
	noErr(t, h.store.log.Put(t.Context(), &segment.Shard{ID: id, K: 2, M: 1, Size: 10, Head: head, Data: []byte("12345")}))
	if !h.store.locks.keeps(t.Context(), id) {
		t.Error("the shard is freed within the lock's period")
	}
	noErr(t, h.store.DroppedWrites(g.ID))
}
