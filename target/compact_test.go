package target

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/rescue"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// compacting returns a feed with a first copy, whose disk has three regions.
func compacting(t *testing.T, set func(*Options)) *feed {
	c := &clock{}
	c.set(day1())
	s := newSiteAtWith(t, 3, c.now, func(o *Options) {
		if o.RegionBytes = feedBlocks * feedBlock / 3; set != nil {
			set(o)
		}
	})
	f := newFeed(t, s, c, seeded.Rand(t))
	f.policy(parsed(t, "every=2m,10m=1h,1h=3h"))
	f.baseline()
	return f
}

// age writes for so many steps of ten minutes.
func (f *feed) age(steps int) {
	f.t.Helper()
	for range steps {
		f.c.add(10 * time.Minute)
		f.burst(12, time.Second)
	}
}

// compact prunes and compacts all that is due, and checks every point.
func (f *feed) compact() {
	f.t.Helper()
	f.s.whole(f.group)
	noErr(f.t, f.s.owner(f.group).store.Retention().Retain(f.t.Context(), f.group))
	f.synced()
	f.logBytes() // frees what was replaced
	f.check(f.retained(), 1)
}

func (f *feed) packs() []catalog.Pack {
	return slices.Concat(f.owner.node.Catalog().AllPacks(f.group)...)
}

// needOnlyListedShards checks that the nodes have freed all shards that the catalog does not list.
func (f *feed) needOnlyListedShards() {
	f.t.Helper()
	f.synced()
	f.logBytes()
	stored := uint64(0)
	for _, h := range f.s.nodes {
		noErr(f.t, h.store.log.Each(func(segment.Info) bool { stored++; return true }))
	}
	if want := 3 * f.owner.node.Catalog().Redundancy(f.group).Segments; stored != want {
		f.t.Errorf("the nodes have %d shards, want %d", stored, want)
	}
}

func TestCompactedHistoryServesItsReaders(t *testing.T) {
	keys := &rotatingKeys{root: secret.NewKey()}
	f := compacting(t, func(o *Options) { scrubbing(o); o.Keys = keys })
	f.age(3)
	history, ctx := f.owner.store.History(), t.Context()
	g, _ := f.owner.node.Catalog().Group(f.group)
	early, want, got := g.Committed, make([]byte, f.disk.Size), make([]byte, f.disk.Size)
	fingerprint, err := history.LastFingerprint(ctx, &g, early)
	noErr(t, err)
	open, err := f.s.nodes[1].store.View(ctx, f.group, early)
	noErr(t, err)
	noErr(t, open.ReadThrough(1, want, 0))
	for range 5 {
		f.age(4)
		var reader sync.WaitGroup
		reader.Go(func() {
			if err := open.ReadThrough(1, got, 0); err != nil || !slices.Equal(got, want) {
				t.Errorf("an open point has changed: %v", err)
			}
		})
		f.compact()
		reader.Wait()
	}
	if n := f.owner.node.Catalog().SegmentsLeft(f.group, 1, 0, 100); len(n) != 1 {
		t.Errorf("%d segments are left, but only one is above the horizon", len(n))
	}
	f.needOnlyListedShards()
	if now, err := history.LastFingerprint(ctx, &g, early); err != nil || now != fingerprint || now.LSN == 0 {
		t.Errorf("the fingerprint of %s is %v, and was %v: %v", early, now, fingerprint, err)
	}

	points := f.retained()
	from, to := points[1], points[4]
	changed, err := history.Changed(ctx, f.group, redoubt.Stretch{Epoch: 1, From: from, To: to})
	noErr(t, err)
	for block := range feedBlocks {
		x := redoubt.Extent{Off: uint64(block) * feedBlock, Len: feedBlock}
		written := slices.ContainsFunc(f.all[from:to], func(w written) bool { return w.at <= block && block < w.at+w.n })
		if listed := slices.ContainsFunc(changed[1], x.Overlaps); listed != written {
			t.Errorf("block %d: written %v, listed as changed %v", block, written, listed)
		}
	}
	noErr(t, open.Close())

	// A rollback to a compacted point leaves a branch, whose packs go with its points.
	n := f.promoted(to)
	for range 6 {
		n.age(4)
		n.compact()
		f.check(f.retained(), 1)
	}
	if i := slices.IndexFunc(n.packs(), func(p catalog.Pack) bool { return p.Line == 1 && p.Last > to }); i >= 0 {
		t.Errorf("the branch has no points, but its pack %+v is left", n.packs()[i])
	}

	// Packs move to a new key. The scrub repairs them, and rescue reads them from the repaired node and one other.
	keys.rotations.Add(1)
	for _, h := range f.s.nodes {
		f.s.eventually("the new key", func() bool { return h.store.log.KeyUsage(2).Older == 0 })
		if n, err := h.store.log.Decrypts(keys, 1); n != 1 || err != nil {
			t.Errorf("%s has decrypted %d shards: %v", h.id, n, err)
		}
	}
	f.s.hit(f.rng, damage{"flipped", flipped}, []int{0})
	f.s.scrubbed(f.s.nodes[0])
	f.synced() // The node has restarted, and flawless goes by its catalog.
	f.s.eventually("the repair", f.s.nodes[0].flawless)
	f.s.whole(f.group)
	oldest := n.position(n.retained()[0])
	v, err := f.s.nodes[0].store.View(ctx, f.group, oldest)
	noErr(t, err)
	noErr(t, v.ReadAt(1, want, 0))
	noErr(t, v.Close())
	f.synced()
	if !slices.Equal(n.rescued(oldest, keys), want) {
		t.Errorf("rescue reads other data at %s", oldest)
	}
}

// rotatingKeys numbers its keys from 1.
type rotatingKeys struct {
	root      secret.Key
	rotations atomic.Uint64
}

func (k *rotatingKeys) CurrentKey(group string) (secret.KeyID, secret.Key, error) {
	id := secret.KeyID(1 + k.rotations.Load())
	key, err := k.Key(group, id)
	return id, key, err
}

func (k *rotatingKeys) Key(_ string, id secret.KeyID) (secret.Key, error) {
	return k.root.Derive(id.String()), nil
}

// rescued stops the site, and reads a point from the folders of two nodes.
func (f *feed) rescued(at redoubt.Position, keys secret.GroupKeys) []byte {
	f.st.Close()
	var folders []rescue.Folder
	for _, h := range f.s.nodes {
		h.stop()
		folders = append(folders, rescue.Folder{ID: h.id, Dir: h.dir})
	}
	c, err := cluster.ReadCatalog(filepath.Join(folders[0].Dir, "raft"))
	noErr(f.t, err)
	r, err := rescue.Open(rescue.Options{Catalog: c.Catalog, Folders: folders[:2], Keys: keys, Scratch: filepath.Join(f.t.TempDir(), "scratch"), Logger: logger(f.t)})
	noErr(f.t, err)
	defer r.Close()
	p, err := r.Open(f.t.Context(), f.group, at)
	noErr(f.t, err)
	defer p.Close()
	got := make([]byte, f.disk.Size)
	noErr(f.t, p.Disk(f.t.Context(), 1, func(off uint64, b []byte) error { copy(got[off:], b); return nil },
		func(_ redoubt.Extent, err error) error { return err }))
	return got
}

// hookedFS lets a test see and change what is written to the shard log.
type hookedFS struct {
	vfs.FS
	hook *atomic.Pointer[func(bufs [][]byte)]
}

func (h hookedFS) OpenFile(name string, flags int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flags, perm)
	if err != nil || filepath.Base(filepath.Dir(name)) != "shards" {
		return f, err
	}
	return hookedFile{f, h}, nil
}

type hookedFile struct {
	vfs.File
	fs hookedFS
}

func (f hookedFile) WriteAt(p []byte, off int64) (int, error) { return f.WritevAt([][]byte{p}, off) }

func (f hookedFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	if hook := f.fs.hook.Load(); hook != nil {
		bufs = slices.Clone(bufs)
		(*hook)(bufs)
	}
	return f.File.WritevAt(bufs, off)
}

// All nodes lose power at a random write of compaction, or of the collector that follows it.
func TestPowerCutsDuringCompaction(t *testing.T) {
	var hook atomic.Pointer[func([][]byte)]
	disks := map[redoubt.NodeID]*vfs.Mem{"n1": vfs.NewMem(), "n2": vfs.NewMem(), "n3": vfs.NewMem()}
	f := compacting(t, func(o *Options) { o.FS = hookedFS{disks[o.Node.ID()], &hook} })
	cuts := 12
	if testing.Short() {
		cuts = 2
	}
	for range cuts {
		f.age(6)
		f.s.whole(f.group)
		ctx, powerIsOff := context.WithCancel(t.Context())
		var writes atomic.Int64
		at, rng := 1+f.rng.Int64N(40), rand.New(rand.NewPCG(f.rng.Uint64(), 0))
		cut := sync.OnceFunc(func() {
			for _, h := range f.s.nodes {
				disks[h.id] = disks[h.id].Crash(rng)
			}
			powerIsOff()
		})
		hook.Store(new(func([][]byte) {
			if writes.Add(1) == at {
				cut()
			}
		}))
		_ = f.owner.store.Retention().Retain(ctx, f.group) // It fails if the cut comes first.
		for _, h := range f.s.nodes {
			_ = h.store.garbage.Collect(ctx)
		}
		cut()
		f.st.Close()
		for _, h := range f.s.nodes {
			h.abandon()
		}
		hook.Store(nil)
		for _, h := range f.s.nodes {
			h.start()
		}
		f.s.eventually("a leader", func() bool { return f.s.nodes[0].node.Barrier(t.Context()) == nil })
		f.synced()
		f.check(f.retained(), 1)
		f.connect()
	}
	f.age(6)
	f.compact()
	f.needOnlyListedShards()
}

// A disk that stores other bytes than it was given fails the job, which leaves nothing behind.
func TestPacksAreReadBack(t *testing.T) {
	var hook atomic.Pointer[func([][]byte)]
	f := compacting(t, func(o *Options) {
		if o.Node.ID() == "n2" {
			o.FS = hookedFS{vfs.OS, &hook}
		}
	})
	f.age(6)
	f.s.whole(f.group)
	hook.Store(new(func(bufs [][]byte) {
		for i, b := range bufs {
			if len(b) > 2*feedBlock {
				bufs[i] = slices.Clone(b)
				bufs[i][len(b)/2]++
			}
		}
	}))
	if err := f.owner.store.Retention().Retain(t.Context(), f.group); err == nil || len(f.packs()) > 0 {
		t.Fatalf("compaction has committed %d packs: %v", len(f.packs()), err)
	}
	hook.Store(nil)
	f.needOnlyListedShards()
	g, _ := f.owner.node.Catalog().Group(f.group)
	if behind := f.owner.store.Retention().Backlog(&g); behind < 50*time.Minute || behind > 62*time.Minute {
		t.Errorf("the backlog is %v, but the first copy was due after one of six steps", behind)
	}
	f.compact()
	if behind := f.owner.store.Retention().Backlog(&g); behind != 0 {
		t.Errorf("the backlog is still %v", behind)
	}
}

// Zeros that cover several regions free what they hide, although no more writes follow.
func TestDiscardFreesTheData(t *testing.T) {
	f := compacting(t, func(o *Options) { o.RegionBytes = 16 * feedBlock })
	f.policy(parsed(t, "every=2m"))
	discard := func(at, n int) {
		f.c.add(time.Hour)
		b := f.builder()
		f.put(b, written{time: f.c.now().UnixNano(), at: at, n: n, zero: true})
		f.commit(b)
	}
	discard(8, feedBlocks-8) // Less than a region is left.
	discard(8, 1)
	f.compact()
	discard(0, feedBlocks)
	discard(8, 1)
	f.compact()
	if i := slices.IndexFunc(f.packs(), func(p catalog.Pack) bool { return p.HasData }); i >= 0 {
		t.Errorf("the disk is empty, but pack %+v has data", f.packs()[i])
	}
}

// The leader plants the bug: it deletes a pack that a locked point needs.
func TestNodesKeepAPackThatALockedPointNeeds(t *testing.T) {
	for name, current := range map[string]bool{"newest point": true, "older point": false} {
		t.Run(name, func(t *testing.T) {
			f := newLockedFeed(t, 3)
			c := f.owner.node.Catalog()
			g, _ := c.Group(f.group)
			f.must(catalog.SetOwner{Group: g.ID, Node: f.node(false).id, Term: g.OwnerTerm})
			f.compact()
			before := f.stored()
			if f.needOnlyListedShards(); f.violations.Load() > 0 {
				t.Fatal("the nodes object to a correct compaction")
			}
			g, _ = c.Group(f.group)
			i := slices.IndexFunc(f.packs(), func(p catalog.Pack) bool { return (p.NeededBy == 0) == current })
			f.must(catalog.Compact{Group: g.ID, OwnerTerm: g.OwnerTerm, Epoch: g.Epoch, Plans: c.Retention(g.ID).Plans, Remove: f.packs()[i : i+1]})
			if got := f.stored(); got != before || f.violations.Load() != 3 {
				t.Errorf("%d of %d shards are left; %d violations", got, before, f.violations.Load())
			}
		})
	}
}

// Two of a pack's three shards are gone. The other regions are still merged and readable.
func TestCompactionGoesOnAroundALostPack(t *testing.T) {
	f := compacting(t, nil)
	f.age(3)
	f.compact()
	c := f.owner.node.Catalog()
	g, _ := c.Group(f.group)
	packs := f.packs()
	lost := packs[slices.IndexFunc(packs, func(p catalog.Pack) bool { return p.NeededBy == 0 })]
	sg := c.Segments(f.group, g.PackEpoch(), lost.Ordinal, 1)[0]
	for _, h := range f.s.nodes[:2] {
		shard := slices.Index(sg.Nodes, h.id)
		noErr(t, h.store.log.Discard(shards.ID(shards.SeriesOf(&g, sg.Epoch), &sg, shard)))
	}
	for _, h := range f.s.nodes[:2] {
		ref := catalog.ShardRef{Group: f.group, Epoch: sg.Epoch, Ordinal: sg.Ordinal, Shard: uint8(slices.Index(sg.Nodes, h.id))}
		_, err := h.node.Propose(t.Context(), catalog.ReportShards{Node: h.id, Lost: true, Shards: []catalog.ShardOf{{ShardRef: ref, CRC: sg.CRC}}})
		noErr(t, err)
	}
	f.s.eventually("the loss is known", func() bool { return c.Redundancy(f.group).Lost == 1 })
	for range 12 {
		b := ship.NewBuilder(f.group, f.epoch, ship.NewCompressor(ship.CodecS2))
		f.c.add(time.Hour)
		for at := 0; at < feedBlocks; at += 4 {
			f.put(b, written{time: f.c.now().UnixNano(), at: at, n: 4})
		}
		f.commit(b)
		f.awaitSegment(c.SegmentCount(f.group, 1) - 1)
		noErr(t, f.owner.store.Retention().Retain(t.Context(), f.group))
	}
	if c.Redundancy(f.group).Lost > 0 {
		t.Fatal("no point needs the lost pack, but it is still listed")
	}
	f.compact()
}
