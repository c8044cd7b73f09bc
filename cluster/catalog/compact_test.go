package catalog

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// compactable is a group whose first segments are below the horizon, and the job that replaces
// 40 of them with two packs.
func (m *machine) compactable() (Group, Compact) {
	m.t.Helper()
	g := m.aged("g")
	plan := rightPlan(m, g)
	plan.Work = nil
	m.must(plan)
	m.must(AdvancePlan{Group: "g", OwnerTerm: g.OwnerTerm, ID: 1})
	return g, Compact{Group: "g", OwnerTerm: g.OwnerTerm, Epoch: 1, Plans: 1, Segments: Work{Epoch: 1, To: 40},
		Last: []LastWrite{{LSN: 100, Time: 594 * second, Sum: 7}}, Add: []NewPack{newPack(g, 0), newPack(g, 1)}}
}

func newPack(g Group, ordinal uint64) NewPack {
	sg := seg(g, ordinal, 1, 400)
	sg.Epoch = g.PackEpoch()
	return NewPack{Pack{Ordinal: ordinal, Line: 1, First: 1, Last: 400, Disk: 1, Extent: redoubt.Extent{Off: ordinal << 27, Len: 4096}, HasData: true, Weight: 4096}, sg}
}

func TestCompactRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Compact)
		want   error
	}{
		"another owner":              {func(c *Compact) { c.OwnerTerm++ }, redoubt.ErrFenced},
		"another epoch":              {func(c *Compact) { c.Epoch++ }, redoubt.ErrInvalid},
		"the points of another pass": {func(c *Compact) { c.Plans-- }, redoubt.ErrFenced},
		"segments out of order":      {func(c *Compact) { c.Segments.From++ }, redoubt.ErrFenced},
		"segments above the horizon": {func(c *Compact) { c.Segments.To = 55 }, redoubt.ErrInvalid},
		"a pack without a shard":     {func(c *Compact) { c.Add[0].Segment.Stored = 3 }, redoubt.ErrInvalid},
		"a skipped ordinal":          {func(c *Compact) { c.Add = c.Add[1:] }, redoubt.ErrFenced},
		"an unknown line":            {func(c *Compact) { c.Add[0].Pack.Line = 9 }, redoubt.ErrInvalid},
		"an unknown pack":            {func(c *Compact) { c.Segments, c.Remove = Work{}, []Pack{c.Add[0].Pack} }, redoubt.ErrFenced},
		"packs of a failed job":      {func(c *Compact) { c.GiveUp.To = 2 }, redoubt.ErrInvalid},
	} {
		m := newMachine(t, 3)
		_, job := m.compactable()
		c.change(&job)
		if _, err := m.do(job); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestOnlyCompactLostAddsALostPack(t *testing.T) {
	m := newMachine(t, 3)
	_, job := m.compactable()
	job.Add[0].Segment.Stored = 3
	if _, err := m.do(CompactLost(job)); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("a pack with some of its shards: %v", err)
	}
	job.Add[0].Segment.Stored = 0
	if _, err := m.do(job); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("a lost pack in the older command: %v", err)
	}
	m.must(CompactLost(job))
	if r := (&Catalog{s: reload(t, m.s)}).Redundancy("g"); r.Lost != 1 {
		t.Errorf("%d segments are lost, want the pack", r.Lost)
	}
}

func TestCompactedStateSurvivesASnapshot(t *testing.T) {
	m := newMachine(t, 3)
	g, job := m.compactable()
	m.must(job)
	merge := Compact{Group: "g", OwnerTerm: g.OwnerTerm, Epoch: 1, Plans: 1}
	failed := merge
	failed.GiveUp = Work{Epoch: g.PackEpoch(), From: 2, To: 3000}
	m.must(failed)
	merge.Remove, merge.Add = []Pack{job.Add[0].Pack}, []NewPack{newPack(g, 3000)}
	m.must(merge)
	for _, s := range []*state{m.s, reload(t, m.s)} {
		(&machine{t: t, s: s}).checkTallies()
		c := &Catalog{s: s}
		if got := s.packs["g"].sorted(); !slices.Equal(got, []Pack{job.Add[1].Pack, merge.Add[0].Pack}) {
			t.Errorf("the packs are %+v", got)
		}
		if got := c.SegmentsLeft("g", g.PackEpoch(), 0, 9); !reflect.DeepEqual(got, []Segment{job.Add[1].Segment, merge.Add[0].Segment}) {
			t.Errorf("their manifests are %+v", got)
		}
		if n, last := c.Compacted("g", 1); n != 40 || last != 400 || c.Redundancy("g").Segments != 22 {
			t.Errorf("%d segments are compacted, up to LSN %d; %+v", n, last, c.Redundancy("g"))
		}
		if got := c.LastCompactedWrites("g", redoubt.Stretch{Epoch: 1, To: 400}); !slices.Equal(got, job.Last) {
			t.Errorf("the last writes are %v", got)
		}
		if _, _, err := c.PacksAt(&g, at(1, 101), 1, job.Add[1].Pack.Extent); !errors.Is(err, redoubt.ErrNotFound) {
			t.Errorf("a compacted position that is no point: %v", err)
		}
	}
}

func TestCompactedSegmentsTakeNoMemory(t *testing.T) {
	h := &history{}
	for i := range redoubt.LSN(10*chunkLen + 5) {
		h.add(record{first: i + 1, last: i + 1, size: 1}, 0)
	}
	h.compact(10*chunkLen+1, 0)
	if i, ok := h.find(10*chunkLen + 3); len(h.chunks) != 1 || h.len() != 10*chunkLen+5 || !ok || i != 10*chunkLen+2 {
		t.Errorf("%d chunks are left of %d segments, and the third after them has the ordinal %d", len(h.chunks), h.len(), i)
	}
}

// BenchmarkPackMemory reports the heap that a pack needs. One ordinal in ten is still in use.
func BenchmarkPackMemory(b *testing.B) {
	for _, packs := range []uint64{20_000, 200_000} {
		b.Run(fmt.Sprint(packs), func(b *testing.B) {
			m := newMachine(b, 3)
			g, job := m.compactable()
			m.must(job)
			job.Segments, job.Last = Work{}, nil
			before := heapInUse()
			for i := range packs {
				gone, kept := newPack(g, 2+10*i), newPack(g, 3+10*i)
				gone.Pack.Extent.Off, kept.Pack.Extent.Off = i/28<<27, i/28<<27
				job.Remove, job.Add, job.GiveUp = []Pack{job.Add[0].Pack}, []NewPack{gone, kept}, Work{}
				m.must(job)
				m.must(Compact{Group: "g", OwnerTerm: g.OwnerTerm, Epoch: 1, Plans: 1, GiveUp: Work{From: 4 + 10*i, To: 12 + 10*i}})
			}
			m.s.clients = nil // A real client lets go of its results.
			b.ReportMetric(float64(heapInUse()-before)/float64(packs), "B/pack")
			runtime.KeepAlive(m)
		})
	}
}

func heapInUse() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
