package target

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// hostDisk is the content of a host's only disk.
type hostDisk []byte

func (h hostDisk) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	copy(p, h[off:])
	return nil
}

func (h hostDisk) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: uint64(len(h)) - from}, from < uint64(len(h))
}

// content returns what the feed has written so far.
func (f *feed) content() hostDisk {
	h := make(hostDisk, f.disk.Size)
	f.model(func(l redoubt.LSN, by []redoubt.LSN, part []int) {
		for i := 0; int(l) == len(f.all) && i < len(by); i++ {
			if by[i] != 0 {
				copy(h[i*feedBlock:], f.data(by[i], part[i]))
			}
		}
	})
	return h
}

// countedStore counts the bytes of data that comparisons read.
type countedStore struct {
	compare.Store
	read atomic.Uint64
}

type countedImage struct {
	compare.Image
	read *atomic.Uint64
}

func (s *countedStore) OpenImage(ctx context.Context, peer pki.Identity, a compare.Ask) (compare.Image, error) {
	im, err := s.Store.OpenImage(ctx, peer, a)
	return countedImage{im, &s.read}, err
}

func (i countedImage) Digests() compare.Digests {
	return i.Image.(interface{ Digests() compare.Digests }).Digests()
}

func (i countedImage) Read(ctx context.Context, d redoubt.DiskID, p []byte, off uint64) error {
	i.read.Add(uint64(len(p)))
	return i.Image.Read(ctx, d, p, off)
}

// resync returns the blocks that a resynchronisation of h would send, and the bytes that the owner has read.
func (f *feed) resync(h hostDisk) (blocks []int, read uint64) {
	f.t.Helper()
	store := &countedStore{Store: f.owner.store.Comparisons()}
	d := &compare.Differ{Client: compare.NewDirectClient(f.t.Context(), store, pki.Identity{Role: pki.RoleSource, Name: "web1"}), Group: f.group, UUID: "u1", Disks: h, Stored: true}
	defer d.Client.Close()
	noErr(f.t, d.Open())
	noErr(f.t, d.Each(f.t.Context(), f.disk, 0, func(found []redoubt.Extent, _ uint64) error {
		for _, e := range found {
			for off := e.Off; off < e.End(); off += feedBlock {
				blocks = append(blocks, int(off/feedBlock))
			}
		}
		return nil
	}))
	return blocks, store.read.Load()
}

// needDifferences checks that a resynchronisation of h sends exactly the blocks that differ.
func (f *feed) needDifferences(when string, h hostDisk) (read uint64) {
	f.t.Helper()
	var want []int
	stored := f.content()
	for i := range feedBlocks {
		if !slices.Equal(h[i*feedBlock:][:feedBlock], stored[i*feedBlock:][:feedBlock]) {
			want = append(want, i)
		}
	}
	got, read := f.resync(h)
	if !slices.Equal(got, want) {
		f.t.Fatalf("%s: blocks %v would be sent, but %v differ", when, got, want)
	}
	return read
}

// sweep runs the owner's loop for two checks, the first of which may see a burst.
func (f *feed) sweep() {
	for range 2 {
		f.owner.store.sweeper.check(time.Now())
		for f.owner.store.sweeper.stepAll(f.t.Context()) {
		}
	}
}

func withoutSweeps(o *Options) { o.sweepCheck = -1 }

// needRoomForLeaves skips a test where a node would store only the checksums of whole chunks.
func needRoomForLeaves(t *testing.T) {
	if free, size, err := vfs.Space(t.TempDir()); err != nil || free < max(size/32, 4<<30) {
		t.Skip("the file system has no space to spare")
	}
}

func TestResyncReadsNoDataAfterASweep(t *testing.T) {
	needRoomForLeaves(t)
	f := compacting(t, withoutSweeps)
	for _, step := range []struct {
		name   string
		change func()
	}{
		{"the first copy", func() {}},
		{"writes", func() { f.age(20) }},
		{"compaction", f.compact},
	} {
		step.change()
		f.sweep()
		h := f.content()
		read := f.needDifferences("after "+step.name, h)
		h[f.rng.IntN(len(h))] ^= 1 << f.rng.IntN(8)
		if read += f.needDifferences("with a flipped bit after "+step.name, h); read > 0 {
			t.Errorf("after %s, the node has read %d bytes", step.name, read)
		}
	}
	if len(f.packs()) == 0 {
		t.Error("nothing was compacted")
	}
	f.burst(1, time.Second)
	if read := f.needDifferences("after one more write", f.content()); read != uint64(f.all[len(f.all)-1].n)*feedBlock {
		t.Errorf("the node has read %d bytes after the write %+v", read, f.all[len(f.all)-1])
	}
}

// In each case the host has exactly the content that the stored checksums describe, but the site has not.
func TestStoredChecksumsHideNoDifference(t *testing.T) {
	needRoomForLeaves(t)
	f := compacting(t, func(o *Options) { withoutSweeps(o); scrubbing(o) })
	f.sweep()
	old := f.content()
	f.age(1)
	f.needDifferences("with outdated checksums", old)

	files, err := filepath.Glob(filepath.Join(f.owner.store.digestDir, "*", "*"))
	if err != nil || len(files) != 2 {
		t.Fatalf("the checksums are in %v: %v", files, err)
	}
	saved := make([][]byte, len(files))
	for i, name := range files {
		saved[i], err = os.ReadFile(name)
		noErr(t, err)
	}
	old = f.content()
	f.age(1)
	f.sweep()
	// A torn write: each file has the old checksums, followed by the new note of the writes that they describe.
	for i, name := range files {
		now, err := os.ReadFile(name)
		noErr(t, err)
		copy(now, saved[i][:map[string]int{".sums1": 32, ".leaves1": 8192}[filepath.Ext(name)]])
		noErr(t, os.WriteFile(name, now, 0o600))
	}
	f.needDifferences("with damaged checksums", old)

	f.burst(8, time.Second)
	f.sweep()
	f.s.whole(f.group)
	open, err := f.owner.store.Comparisons().OpenImage(t.Context(), pki.Identity{Role: pki.RoleSource, Name: "web1"}, compare.Ask{Group: f.group, UUID: "u1", Torn: true})
	noErr(t, err)
	defer open.Close()
	f.dropShards(1, f.owner.node.Catalog().SegmentCount(f.group, 1)-1, 0, 1, 2)
	var lost []int
	for i, ok := range f.readableOf([]redoubt.LSN{redoubt.LSN(len(f.all))})[redoubt.LSN(len(f.all))] {
		if !ok {
			lost = append(lost, i)
		}
	}
	if _, used := (countedImage{Image: open}).Digests().Sum(f.disk, 0); used {
		t.Error("a comparison that began before the loss uses the chunk's checksum")
	}
	for range 2 { // What stands for the lost data must not be stored either.
		got, _ := f.resync(f.content())
		if missed := slices.DeleteFunc(slices.Clone(lost), func(i int) bool { return slices.Contains(got, i) }); len(lost) == 0 || len(missed) > 0 {
			t.Fatalf("of the lost blocks %v, %v would not be sent", lost, missed)
		}
	}
}

func TestWhenASweepBegins(t *testing.T) {
	const data = 100 << 30
	for name, c := range map[string]struct {
		changed func(minute int) uint64
		want    int // minutes
	}{
		"no writes":          {func(int) uint64 { return 0 }, 24 * 60},
		"steady writes":      {func(int) uint64 { return 16 << 20 }, 64},
		"a burst":            {func(minute int) uint64 { return uint64(max(0, 4-minute)) << 30 }, 4},
		"a burst for an age": {func(int) uint64 { return 1 << 30 }, burstChecks + 1},
	} {
		st, minute := &sweepState{began: day1(), data: data}, 0
		for !st.running && minute <= c.want {
			minute++
			st.check(day1().Add(time.Duration(minute)*time.Minute), c.changed(minute))
		}
		if minute != c.want {
			t.Errorf("%s: a sweep began after %d minutes, want %d", name, minute, c.want)
		}
	}
}

func TestOnlyTheOwnerSweeps(t *testing.T) {
	f := compacting(t, func(o *Options) { o.sweepCheck = 10 * time.Millisecond })
	stored := func(h *host) bool {
		files, _ := filepath.Glob(filepath.Join(h.store.digestDir, "*", "*.sums1"))
		return len(files) > 0
	}
	f.s.eventually("the owner's checksums", func() bool { return stored(f.owner) })
	g, _ := f.owner.node.Catalog().Group(f.group)
	if w := f.owner.store.Sink().(*sink).welcome(&g); w.OwnerAddr != f.owner.addr {
		t.Errorf("hosts are told to compare with %q", w.OwnerAddr)
	}
	for _, h := range f.s.nodes {
		if h != f.owner && stored(h) {
			t.Errorf("%s has hashed a group of %s", h.id, f.owner.id)
		}
	}
}
