package thin

import (
	"bytes"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	modelBlock  = 512
	modelBlocks = 1200 // more than 32 regions, so there are three sizes of them
	modelRegion = regionSize(32 * modelBlock)
)

// compactedHistory is a history whose writes are all compacted. It has no storage and no catalog.
type compactedHistory struct {
	t     *testing.T
	rng   *rand.Rand
	past  timeline.Timeline
	now   int64
	disk  []uint64                      // the stamp of each block; 0 for zeros
	want  map[redoubt.Position][]uint64 // the disk at each kept point
	packs map[uint64]modelPack
	next  uint64
}

type modelPack struct {
	catalog.Pack
	content *ship.Delta
}

func (h *compactedHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// write compacts a segment of random writes, of which the last and some others are kept points.
func (h *compactedHistory) write(n int) {
	at := &h.past.Committed
	b := ship.NewBuilder("g", at.Epoch, ship.NewCompressor(ship.CodecNone))
	for i := range n {
		at.LSN, h.now = at.LSN+1, h.now+int64(time.Hour)
		blocks := 1 + h.rng.IntN(1<<h.rng.IntN(7))
		first := h.rng.IntN((modelBlocks - blocks) >> h.rng.IntN(4))
		w := redoubt.Write{LSN: at.LSN, Time: h.now, Disk: 1, Kind: redoubt.KindZero, Extent: redoubt.Extent{Off: uint64(first) * modelBlock, Len: uint64(blocks) * modelBlock}}
		if clear(h.disk[first:][:blocks]); h.rng.IntN(8) > 0 {
			for j := range blocks {
				h.disk[first+j] = h.rng.Uint64()
				w.Data = append(w.Data, bytes.Repeat(binary.LittleEndian.AppendUint64(nil, h.disk[first+j]), modelBlock/8)...)
			}
			w.Kind, w.CRC = redoubt.KindWrite, redoubt.Checksum(w.Data)
		}
		h.must(b.Add(&w))
		if i == n-1 || h.rng.IntN(10) == 0 {
			h.want[*at] = slices.Clone(h.disk)
		}
	}
	d, err := b.Finish()
	h.must(err)
	h.past.Heads[len(h.past.Heads)-1] = at.LSN
	h.run([]*input{{line: at.Epoch, head: d}}, false)
}

func (h *compactedHistory) points() []redoubt.Position {
	return slices.SortedFunc(maps.Keys(h.want), func(a, b redoubt.Position) int {
		return int(a.Epoch-b.Epoch)<<32 + int(a.LSN) - int(b.LSN)
	})
}

// rollBack begins an epoch at any point, which may be on a branch.
func (h *compactedHistory) rollBack() {
	all := h.points()
	p, e := all[h.rng.IntN(len(all))], h.past.Committed.Epoch+1
	h.past.Lineage, h.past.Heads = append(h.past.Lineage, redoubt.Fork{Epoch: e, Parent: p.Epoch, At: p.LSN}), append(h.past.Heads, p.LSN)
	h.past.Committed, h.disk = redoubt.Position{Epoch: e, LSN: p.LSN}, slices.Clone(h.want[p])
}

// drop removes about one in n points, but not the newest.
func (h *compactedHistory) drop(n int) {
	for _, p := range h.points() {
		if h.rng.IntN(n) == 0 && p != timeline.Written(h.past.Lineage, h.past.Committed) {
			delete(h.want, p)
		}
	}
}

func (h *compactedHistory) lines() *lines {
	l := &lines{past: h.past, policy: timeline.DefaultPolicy(), now: h.now}
	for i, f := range h.past.Lineage {
		track := timeline.Track{Epoch: f.Epoch, Horizon: h.past.Heads[i] + 1}
		for _, p := range h.points() {
			if p.Epoch == f.Epoch {
				track.Points = append(track.Points, timeline.Kept{LSN: p.LSN, Time: int64(p.LSN) * int64(time.Hour)})
			}
		}
		l.past.Tracks = append(l.past.Tracks, track)
	}
	return l
}

func (h *compactedHistory) run(inputs []*input, distribute bool) {
	l := layout{size: modelRegion, lines: h.lines()}
	l.arrange(inputs, distribute)
	for _, in := range inputs {
		h.must(in.load(in.head))
	}
	for _, o := range l.out {
		d, err := o.build("g", ship.NewCompressor(ship.CodecNone))
		h.must(err)
		p := modelPack{o.describe(), d}
		p.Ordinal, h.next = h.next, h.next+1
		h.packs[p.Ordinal] = p
	}
}

// settle runs jobs until none is due.
func (h *compactedHistory) settle() {
	for range 30 {
		var all []catalog.Pack
		for _, p := range h.packs {
			all = append(all, p.Pack)
		}
		s := newSchedule([][]catalog.Pack{all}, nil, modelRegion, h.lines(), h.rng.IntN(2) == 0)
		jobs := slices.Concat(s.expired, s.urgent, s.other)
		if len(jobs) == 0 {
			return
		}
		for _, j := range jobs {
			var inputs []*input
			for _, p := range j.packs {
				inputs = append(inputs, &input{line: p.Line, head: h.packs[p.Ordinal].content})
				delete(h.packs, p.Ordinal)
			}
			h.run(inputs, j.distribute)
		}
	}
	h.t.Fatal("compaction never runs out of jobs")
}

// check reads a point as DESIGN.md says: each block is that of the newest version which it sees.
func (h *compactedHistory) check(at redoubt.Position) {
	got, by := make([]uint64, modelBlocks), make([]redoubt.LSN, modelBlocks)
	for _, p := range h.packs {
		shared := h.past.Lineage.Shared(at, p.Line)
		h.must(p.content.Each(func(e *ship.Entry, data []byte) error {
			for i := range e.Extent.Len / modelBlock {
				if block := e.Extent.Off/modelBlock + i; p.SeenAt(shared) && e.SeenAt(shared) && e.LSN > by[block] {
					if by[block], got[block] = e.LSN, 0; e.HasData() {
						got[block] = binary.LittleEndian.Uint64(data[i*modelBlock:])
					}
				}
			}
			return nil
		}))
	}
	if !slices.Equal(got, h.want[at]) {
		h.t.Fatalf("point %s has changed; the lineage is %v", at, h.past.Lineage)
	}
}

func TestJobsKeepWhatThePointsSeeAndComeToAnEnd(t *testing.T) {
	rng := seeded.Rand(t)
	for range 4 {
		h := &compactedHistory{t: t, rng: rng, disk: make([]uint64, modelBlocks), want: map[redoubt.Position][]uint64{}, packs: map[uint64]modelPack{},
			past: timeline.Timeline{Lineage: redoubt.Lineage{{Epoch: 1}}, Heads: []redoubt.LSN{0}, Committed: redoubt.Position{Epoch: 1}}}
		h.write(100)
		for step := range 60 {
			switch rng.IntN(8) {
			case 0:
				h.rollBack()
			case 1, 2:
				h.drop(3)
			case 3, 4:
				h.settle()
			default:
				h.write(1 + rng.IntN(60))
			}
			for i, p := range h.points() {
				if (i+step)%8 == 0 {
					h.check(p)
				}
			}
		}
		h.drop(1)
		h.settle()
		h.check(h.points()[0])
		for _, p := range h.packs {
			if p.NeededBy != 0 && p.NeededBy != h.past.Committed.LSN {
				t.Errorf("only the newest point is left, but pack %+v is kept for another", p.Pack)
			}
		}
	}
}

func TestADamagedWriteIsNotCut(t *testing.T) {
	data := bytes.Repeat([]byte{1}, 4096)
	write := &ship.Entry{LSN: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4096}, DataLen: 4096, CRC: redoubt.Checksum(data)}
	v := version{Extent: redoubt.Extent{Off: 512, Len: 512}, write: write, from: &input{blocks: [][]byte{data}}}
	if _, _, err := v.content(); err != nil {
		t.Fatal(err)
	}
	data[600]++
	if _, _, err := v.content(); err == nil {
		t.Error("the damaged part got a valid checksum")
	}
}
