package target

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/target/rescue"
	"github.com/redoubt-dr/redoubt/target/scrub"
	"github.com/redoubt-dr/redoubt/target/shards"
)

const (
	flipDisk   = 2
	flipBlocks = 256
)

// flipBed is a stopped site with packs and segments, whose files can be put back.
type flipBed struct {
	*feed
	keys          secret.GroupKeys
	saved         string
	points        []flipPoint
	deltas        []*storedDelta
	described     map[*storedDelta]catalog.Pack
	pack, segment *storedDelta // those that are damaged
}

// flipPoint is the model of a recovery point.
type flipPoint struct {
	lsn     int
	content []byte
	by      []int // the LSN that wrote each block, or 0
}

// flipCase names a structure, or two, in which a bit is flipped.
type flipCase struct {
	name      string
	flips     []bitFlip
	dropIndex bool
}

// Whatever bit is flipped, exactly what the format allows can be read, by the daemon and by rescue.
func TestFlippedBits(t *testing.T) {
	for _, c := range []struct {
		nodes     int
		encrypted bool
	}{{1, false}, {1, true}, {2, true}, {3, false}, {3, true}} {
		t.Run(fmt.Sprintf("%d nodes, encrypted %v", c.nodes, c.encrypted), func(t *testing.T) {
			t.Parallel()
			b := newFlipBed(t, c.nodes, c.encrypted)
			var cases []flipCase
			if c.nodes < 3 || !c.encrypted {
				cases = slices.Concat(b.recordCases("pack", b.pack), b.recordCases("segment", b.segment), b.fileCases(t))
			}
			if c.nodes == 3 {
				cases = append(cases, b.pairCases()...)
			}
			withLoss := 0
			for _, fc := range cases {
				t.Run(fc.name, func(t *testing.T) {
					if b.run(t, fc) {
						withLoss++
					}
				})
			}
			t.Logf("%d of %d cases lose data", withLoss, len(cases))
		})
	}
}

func (b *flipBed) recordCases(kind string, d *storedDelta) (out []flipCase) {
	add := func(name string, r *diskRecord, at int) {
		out = append(out, flipCase{name: kind + ": " + name, flips: []bitFlip{{r.file, at}}, dropIndex: !d.pack})
	}
	first := d.records[0]
	plain, plainAt := b.place(d, false)
	compressed, compressedAt := b.place(d, true)
	add("shard length in the header", first, first.start+68)
	add("head", first, first.head+200)
	add("uncompressed block", plain, plain.data+plainAt)
	add("compressed block", compressed, compressed.data+compressedAt)
	if first.iv != 0 {
		add("IV", first, first.iv+3)
	}
	if !d.pack { // The rest does not depend on the kind of delta.
		return out
	}
	add("magic", first, first.start)
	add("checksum of the head", first, first.start+77)
	add("checksum of a chunk", plain, plain.sums+plainAt/chunkBytes*4)
	add("checksum of the header", first, first.head-1)
	add("head within the data", first, first.data+200)
	if last := d.records[len(d.records)-1]; last.m > 0 {
		add("parity", last, last.data+plainAt)
	}
	if first.iv != 0 {
		add("key identifier", first, first.keyID)
		add("encrypted checksum of the head", first, first.encryptedSums)
		add("encrypted checksum of a chunk", plain, plain.encryptedSums+4+plainAt/chunkBytes*4)
	}
	if first.k+first.m == 1 {
		out = append(out, flipCase{name: "pack: both heads", flips: []bitFlip{{first.file, first.head + 200}, {first.file, first.data + 200}}})
	}
	return out
}

func (b *flipBed) fileCases(t *testing.T) (out []flipCase) {
	add := func(name, file string, at int) {
		out = append(out, flipCase{name: name, flips: []bitFlip{{file, at}}})
	}
	name := b.pack.records[0].file
	file, err := os.ReadFile(name)
	noErr(t, err)
	trailer := len(file) - 28
	tail := trailer - 24
	summary := tail - u32At(file, tail+12)
	add("file header", name, 17)
	add("footer: start", name, u64At(file, trailer+8)+8)
	add("footer: page", name, u64At(file, trailer+8)+16+8+12)
	add("footer: directory", name, summary-u32At(file, tail+8)+4)
	add("footer: summary", name, summary+6)
	add("footer: tail", name, tail)
	add("trailer", name, trailer+9)

	dir := b.s.nodes[0].dir
	runs, err := filepath.Glob(filepath.Join(dir, "index", "*.runs"))
	noErr(t, err)
	name = runs[len(runs)-1]
	file, err = os.ReadFile(name)
	noErr(t, err)
	run := bytes.Index(file, []byte("RDRU"))
	if run < 0 {
		t.Fatal("the index has no run")
	}
	add("index: file header", name, 17)
	add("index: run header", name, run+16)
	add("index: block", name, run+512+14)
	add("index: footer", name, len(file)-34)
	add("index: trailer", name, len(file)-2)
	add("progress of the scrub", filepath.Join(dir, scrub.FileName), 12)
	return out
}

func (b *flipBed) pairCases() (out []flipCase) {
	add := func(name string, flips ...bitFlip) {
		out = append(out, flipCase{name: "pair: " + name, flips: flips})
	}
	own, at := b.place(b.pack, false)
	other, parity := b.pack.records[1-own.shard], b.pack.records[2]
	far := (at + own.shardLen/2) % own.shardLen
	data := func(r *diskRecord, at int) bitFlip { return bitFlip{r.file, r.data + at} }
	add("two stripes", data(own, at), data(other, far))
	add("two stripes, with parity", data(own, at), data(parity, far))
	add("one stripe", data(own, at), data(other, at))
	add("one stripe, with parity", data(own, at), data(parity, at))
	add("one stripe, and one more in each shard", data(own, at), data(other, at), data(own, far), data(other, far-2*chunkBytes), data(parity, far+2*chunkBytes))
	add("one shard", data(own, at), data(own, far))
	add("header and data", bitFlip{other.file, other.start + 68}, data(own, at))
	add("checksum and data of one stripe", bitFlip{other.file, other.sums + at/chunkBytes*4}, data(own, at))
	add("two headers", bitFlip{own.file, own.start}, bitFlip{other.file, other.start})
	add("two heads", bitFlip{own.file, own.head + 200}, bitFlip{other.file, other.head + 200})
	if own.iv != 0 {
		add("IV and data", bitFlip{other.file, other.iv}, data(own, at))
		add("two IVs", bitFlip{own.file, own.iv}, bitFlip{parity.file, parity.iv})
	}
	var alternating []bitFlip // No two shards are good in all of a write that spans two chunks.
	for i := range own.chunks() {
		alternating = append(alternating, data(b.pack.records[i%3], i*chunkBytes))
	}
	add("each stripe in another shard", alternating...)
	own, at = b.place(b.segment, true)
	add("one stripe of a segment", data(own, at), data(b.segment.records[2], at))
	for i := range 3 {
		anywhere := func(r *diskRecord) bitFlip {
			return bitFlip{r.file, r.start + b.rng.IntN(r.data+r.shardLen-r.start)}
		}
		add(fmt.Sprint("anywhere ", i), anywhere(b.pack.records[i]), anywhere(b.pack.records[(i+1)%3]))
	}
	return out
}

// place returns a shard and an offset in it that the newest point needs for a write.
func (b *flipBed) place(d *storedDelta, compressed bool) (*diskRecord, int) {
	newest, size := b.points[len(b.points)-1], d.records[0].shardLen
	for _, w := range slices.Backward(d.writes) {
		if w.disk == flipDisk && w.to > w.from && w.compressed == compressed && newest.by[w.off/feedBlock] == w.lsn {
			at := (w.from + w.to) / 2
			return d.records[at/size], at % size
		}
	}
	b.t.Fatalf("the newest point shows no write of the delta with compressed=%v", compressed)
	return nil, 0
}

func newFlipBed(t *testing.T, nodes int, encrypted bool) *flipBed {
	b, clk := &flipBed{saved: t.TempDir(), described: map[*storedDelta]catalog.Pack{}}, &clock{}
	if clk.set(day1()); encrypted {
		b.keys = &rotatingKeys{root: secret.NewKey()}
	}
	s := newSiteAtWith(t, nodes, clk.now, func(o *Options) {
		scrubbing(o)
		o.Keys, o.RegionBytes, o.LogFileSize, o.HeadBytes = b.keys, 4*flipBlocks*feedBlock, 2<<20, 1<<20
	})
	b.feed = newFeed(t, s, clk, seeded.Rand(t), redoubt.Disk{ID: flipDisk, Name: "data", Size: flipBlocks * feedBlock})
	b.policy(parsed(t, "every=2m,10m=1h"))
	b.baseline()
	b.writeHistory()
	s.whole(b.group)
	b.synced()
	b.logBytes()
	b.st.Close()
	for _, h := range s.nodes {
		noErr(t, h.store.idx.Settle(t.Context()))
		s.scrubbed(h)
	}
	cat := b.owner.node.Catalog()
	var records []*diskRecord
	for _, h := range s.nodes {
		h.stop()
		noErr(t, os.CopyFS(filepath.Join(b.saved, string(h.id)), os.DirFS(h.dir)))
		records = append(records, parseRecords(t, h.dir, b.keys)...)
	}
	b.findDeltas(cat, records)
	return b
}

// writeHistory makes points in packs and in segments. The lower half of the disk can be compressed,
// and its end is never written.
func (b *flipBed) writeHistory() {
	now := flipPoint{content: make([]byte, flipBlocks*feedBlock), by: make([]int, flipBlocks)}
	var writes []redoubt.Write
	write := func(at, n int, zero bool) {
		w := redoubt.Write{Disk: flipDisk, Kind: redoubt.KindZero, Extent: redoubt.Extent{Off: uint64(at) * feedBlock, Len: uint64(n) * feedBlock}}
		dst := now.content[w.Extent.Off:w.Extent.End()]
		if clear(dst); !zero {
			for i := range dst {
				if at >= flipBlocks/2 || i%feedBlock < feedBlock/4 {
					dst[i] = byte(b.rng.Uint32())
				}
			}
			w.Kind, w.Data, w.CRC = redoubt.KindWrite, bytes.Clone(dst), redoubt.Checksum(dst)
		}
		writes = append(writes, w)
		for i := range n {
			now.by[at+i] = len(b.all) + len(writes)
		}
	}
	each := func(from, to, step int) {
		for at := from; at < to; at += step {
			write(at, 1, at%29 == 0)
		}
	}
	commit := func(after time.Duration) {
		b.c.add(after)
		b.burst(0, 0, writes...)
		writes, b.points = nil, append(b.points, flipPoint{len(b.all), bytes.Clone(now.content), slices.Clone(now.by)})
	}
	each(0, 208, 1)
	write(208, 32, false)
	commit(10 * time.Minute)
	each(0, 240, 7)
	commit(10 * time.Minute)
	each(3, 240, 31)
	commit(10 * time.Minute)
	b.s.whole(b.group)
	noErr(b.t, b.owner.store.Retention().Retain(b.t.Context(), b.group))
	each(1, 240, 4)
	commit(time.Second)
	for i := range 4 { // for a run of the index
		each(i, 240, 100)
		commit(time.Second)
	}
	b.points = slices.Delete(b.points, 4, 7)
}

// findDeltas sorts the records by the segments and packs that the catalog lists.
func (b *flipBed) findDeltas(cat *catalog.Catalog, records []*diskRecord) {
	g, _ := cat.Group(b.group)
	for _, e := range g.StoredEpochs() {
		for sg := range cat.EachLeft(g.ID, e, 0) {
			own := make([]*diskRecord, len(sg.Nodes))
			for _, r := range records {
				if r.epoch == int(e) && r.ordinal == int(sg.Ordinal) && r.crc == int(sg.CRC) {
					own[r.shard] = r
				}
			}
			d, victim := parseDelta(own), &b.segment
			for _, p := range slices.Concat(cat.AllPacks(g.ID)...) {
				if d.pack && p.Ordinal == sg.Ordinal {
					b.described[d], victim = p, &b.pack
				}
			}
			if b.deltas = append(b.deltas, d); *victim == nil || len(d.writes) > len((*victim).writes) {
				*victim = d
			}
		}
	}
	if b.pack == nil || b.pack.headLen < chunkBytes {
		b.t.Fatal("there is no pack with a head of a whole chunk")
	}
}

// lost returns the ranges of a point that cannot be recovered.
func (b *flipBed) lost(p flipPoint, flips []bitFlip) (out []redoubt.Extent) {
	for _, d := range b.deltas {
		hasHead, described := d.hasHead(flips), b.described[d]
		for i, by := range p.by {
			block := redoubt.Extent{Off: uint64(i) * feedBlock, Len: feedBlock}
			var lost bool
			switch {
			case hasHead:
				lost = slices.ContainsFunc(d.writes, func(w storedWrite) bool {
					shown := w.disk == flipDisk && w.lsn == by && w.off <= i*feedBlock && i*feedBlock < w.off+w.len
					return shown && !d.recoverable(flips, w.from, w.to)
				})
			case d.pack: // Any block of its extent may have a write in it, unless a newer one is known.
				seen := d.first <= p.lsn && (described.Until == 0 || p.lsn < int(described.Until))
				lost = seen && described.Disk == flipDisk && described.Extent.Overlaps(block) && by <= d.last
			default:
				lost = d.first <= p.lsn && by <= d.last
			}
			if lost {
				out = append(out, block)
			}
		}
	}
	return extents.Union(out)
}

// run damages the saved files, checks every point, and reports whether any lacks data.
func (b *flipBed) run(t *testing.T, c flipCase) (anyLost bool) {
	s, parent := b.s, b.s.t
	s.t, b.t = t, t
	stop := func() {
		for _, h := range s.nodes {
			h.stop()
		}
	}
	defer func() { stop(); s.t, b.t = parent, parent }()
	for _, h := range s.nodes {
		noErr(t, os.RemoveAll(h.dir))
		noErr(t, os.CopyFS(h.dir, os.DirFS(filepath.Join(b.saved, string(h.id)))))
		if c.dropIndex { // It would stand in for a head, depending on which runs are merged.
			noErr(t, os.RemoveAll(filepath.Join(h.dir, "index")))
		}
	}
	for _, f := range c.flips {
		file, err := os.ReadFile(f.file)
		noErr(t, err)
		file[f.at] ^= 1 << b.rng.IntN(8)
		noErr(t, os.WriteFile(f.file, file, 0o600))
	}
	var want [][]redoubt.Extent
	for _, p := range b.points {
		want = append(want, b.lost(p, c.flips))
		anyLost = anyLost || len(want[len(want)-1]) > 0
	}
	repairable := !slices.ContainsFunc(b.deltas, func(d *storedDelta) bool {
		return !d.recoverable(c.flips, 0, d.records[0].k*d.records[0].shardLen)
	})
	start := func() {
		for _, h := range s.nodes {
			h.start()
		}
		s.eventually("a leader", func() bool { return s.nodes[0].node.Barrier(t.Context()) == nil })
		b.synced()
	}

	b.checkRescue(want)
	start()
	b.checkReads(want, false)
	for _, h := range s.nodes {
		s.scrubbed(h)
	}
	if repairable {
		s.eventually("the repair", func() bool { return !slices.ContainsFunc(s.nodes, func(h *host) bool { return !h.flawless() }) })
		s.whole(b.group)
	} else {
		b.checkListed(want)
		stop() // which forgets what is damaged
		start()
		for _, h := range s.nodes {
			s.eventually("a failed repair", func() bool { return h.flawless() || h.store.Stats().Repair.Failed > 0 })
		}
	}
	b.checkListed(want)
	b.checkReads(want, true)
	stop()
	b.checkRescue(want)
	return anyLost
}

// flawless reports whether the node has all shards that the catalog names, without any damage.
func (h *host) flawless() bool {
	cat := h.node.Catalog()
	for _, g := range cat.Groups() {
		for _, e := range g.StoredEpochs() {
			for sg := range cat.EachLeft(g.ID, e, 0) {
				if h.store.log.Scrub(shards.ID(shards.SeriesOf(&g, e), sg, slices.Index(sg.Nodes, h.id))) != nil {
					return false
				}
			}
		}
	}
	return true
}

// checkListed waits until every node lists the lost ranges, and checks which points it marks.
func (b *flipBed) checkListed(want [][]redoubt.Extent) {
	ctx := b.t.Context()
	for _, h := range b.s.nodes {
		var positions []redoubt.Position
		var incomplete []bool
		for i, p := range b.points {
			at := b.position(redoubt.LSN(p.lsn))
			v, err := h.store.View(ctx, b.group, at)
			noErr(b.t, err)
			b.s.eventually(fmt.Sprintf("%s lists %v as lost at %s", h.id, want[i], at), func() bool {
				lost, err := v.LostRanges(ctx)
				return err == nil && slices.Equal(lost[flipDisk], want[i])
			})
			lost, err := v.LostIn(ctx, flipDisk, redoubt.Extent{Len: flipBlocks * feedBlock})
			if err != nil || !slices.Equal(lost, want[i]) {
				b.t.Errorf("%s finds %v lost at %s, want %v: %v", h.id, lost, at, want[i], err)
			}
			noErr(b.t, v.Close())
			positions, incomplete = append(positions, at), append(incomplete, len(want[i]) > 0)
		}
		if got, err := h.store.IncompletePoints(ctx, b.group, positions); err != nil || !slices.Equal(got, incomplete) {
			b.t.Errorf("%s marks the points %v, want %v: %v", h.id, got, incomplete, err)
		}
		if err := h.store.TryNewest(ctx, b.group); (err != nil) != incomplete[len(incomplete)-1] {
			b.t.Errorf("the trial of the newest point on %s returns %v, and it lacks %v", h.id, err, want[len(want)-1])
		}
	}
}

// checkReads reads each point on some node. Until damage has been found, a part of a lost write may
// still be readable, so the lost ranges must fail only if exact is set.
func (b *flipBed) checkReads(want [][]redoubt.Extent, exact bool) {
	for i, p := range b.points {
		v, err := b.s.nodes[b.rng.IntN(len(b.s.nodes))].store.View(b.t.Context(), b.group, b.position(redoubt.LSN(p.lsn)))
		noErr(b.t, err)
		for _, read := range []func(redoubt.DiskID, []byte, uint64) error{v.ReadAt, v.ReadThrough} {
			try := func(e redoubt.Extent) error {
				got := make([]byte, e.Len)
				err := read(flipDisk, got, e.Off)
				if err == nil && !bytes.Equal(got, p.content[e.Off:e.End()]) {
					b.t.Errorf("LSN %d has wrong data in %s", p.lsn, e)
				}
				return err
			}
			for _, e := range extents.Without(redoubt.Extent{Len: uint64(len(p.content))}, want[i]) {
				if err := try(e); err != nil {
					b.t.Errorf("LSN %d: %s can be recovered, but: %v", p.lsn, e, err)
				}
			}
			for _, e := range want[i] {
				for off := e.Off; off < e.End(); off += feedBlock {
					if err := try(redoubt.Extent{Off: off, Len: feedBlock}); err == nil && exact {
						b.t.Errorf("LSN %d: the block at %d was read, but cannot be recovered", p.lsn, off)
					} else if err != nil && strings.Contains(err.Error(), "%!") {
						b.t.Errorf("a malformed message: %v", err)
					}
				}
			}
		}
		noErr(b.t, v.Close())
	}
}

func (b *flipBed) checkRescue(want [][]redoubt.Extent) {
	var folders []rescue.Folder
	for _, h := range b.s.nodes {
		folders = append(folders, rescue.Folder{ID: h.id, Dir: h.dir})
	}
	c, err := cluster.ReadCatalog(filepath.Join(folders[0].Dir, "raft"))
	noErr(b.t, err)
	r, err := rescue.Open(rescue.Options{Catalog: c.Catalog, Folders: folders, Keys: b.keys, Scratch: filepath.Join(b.t.TempDir(), "scratch"), Logger: logger(b.t)})
	noErr(b.t, err)
	defer r.Close()
	for i, p := range b.points {
		point, err := r.Open(b.t.Context(), b.group, b.position(redoubt.LSN(p.lsn)))
		noErr(b.t, err)
		got, content := make([]byte, len(p.content)), bytes.Clone(p.content)
		var lost []redoubt.Extent
		noErr(b.t, point.Disk(b.t.Context(), flipDisk, func(off uint64, data []byte) error {
			copy(got[off:], data)
			return nil
		}, func(e redoubt.Extent, _ error) error {
			lost = append(lost, e)
			clear(content[e.Off:e.End()])
			return nil
		}))
		if lost = extents.Union(lost); !slices.Equal(lost, want[i]) {
			b.t.Errorf("rescue lacks %v at LSN %d, want %v", lost, p.lsn, want[i])
		}
		if !bytes.Equal(got, content) {
			b.t.Errorf("rescue returns wrong data at LSN %d", p.lsn)
		}
		noErr(b.t, point.Close())
	}
}
