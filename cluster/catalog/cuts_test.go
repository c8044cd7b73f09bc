package catalog

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// captured makes the group g with a cut every 5 s, at the LSNs 10, 20 and so on. Each has two
// segments, and half of one more cut has arrived.
func (m *machine) captured(cuts int) Group {
	m.t.Helper()
	m.must(createG("g"))
	m.must(SetCuts{Group: "g", Epoch: 1, Only: true})
	var all []Segment
	for i := range 2*cuts + 1 {
		s := seg(m.group("g"), uint64(i), redoubt.LSN(5*i+1), redoubt.LSN(5*i+5))
		s.FirstTime = int64(i/2+1) * 5 * second
		if s.LastTime = s.FirstTime; i%2 == 1 {
			s.Baseline = s.Last
		}
		all = append(all, s)
	}
	for segs := range slices.Chunk(all, MaxBatch) {
		m.must(batch(m.group("g"), segs...))
	}
	return m.group("g")
}

func TestOnlyCutsArePoints(t *testing.T) {
	m := newMachine(t, 3)
	g := m.captured(3)
	for _, s := range []*state{m.s, reload(t, m.s)} {
		past := s.timeline(&g)
		for l := redoubt.LSN(1); l <= 35; l++ {
			if cut := l%10 == 0; (past.Check(at(1, l)) == nil) != cut || (s.checkPoint("", &g, at(1, l)) == nil) != cut {
				t.Errorf("LSN %d: %v", l, past.Check(at(1, l)))
			}
		}
		past.Suspicions = []timeline.Suspicion{{Clean: at(1, 15), Onset: at(1, 21)}}
		for spec, want := range map[timeline.PointSpec]redoubt.LSN{{}: 30, {Time: time.Unix(25, 0)}: 30, {Time: time.Unix(14, 0)}: 20, {Clean: true}: 10} {
			if p, err := past.Resolve(spec, time.Now(), segmentEnds{s, "g"}); err != nil || p.Position != at(1, want) {
				t.Errorf("%+v resolves to %s, want LSN %d: %v", spec, p.Position, want, err)
			}
		}
		if p, _ := (&Catalog{s: s}).NewestCut("g"); p.Time != 15*second || s.pointPicker(&g).newest != at(1, 30) {
			t.Errorf("the newest cut is %+v, and a lock would keep %s", p, s.pointPicker(&g).newest)
		}
	}
	m.refused(SetCuts{Group: "g", Epoch: 1}, redoubt.ErrState)

	failover := Promote{Group: "g", Kind: PromoteUnplanned, Point: g.Committed, NewEpoch: 2, Writer: TargetWriter("n1")}
	m.refused(failover, redoubt.ErrNotFound)
	failover.Point = at(1, 30)
	m.must(failover)
	if m.commit("g", 5); !m.isPoint(2, 33) {
		t.Error("a write at the secondary site is not a point")
	}
	m.must(CancelFailover{Group: "g", NewEpoch: 3})
	m.must(SetCuts{Group: "g", Epoch: 3, Only: true})
	if m.commit("g", 3); m.visible("g") != at(1, 30) {
		t.Errorf("in an epoch that begins within a cut, the newest point is %s", m.visible("g"))
	}
	if m.whole("g", 40); m.visible("g") != at(3, 40) {
		t.Errorf("after the rest of the cut, the newest point is %s", m.visible("g"))
	}
}

func TestPrunedCutsLeaveTheCatalog(t *testing.T) {
	const cuts, young = 2 * chunkLen, 12
	m := newMachine(t, 3)
	g := m.captured(cuts)
	policy, err := timeline.ParsePolicy("every=1m,1h=1d")
	if err != nil {
		t.Fatal(err)
	}
	m.must(SetPolicy{Group: "g", Policy: policy})
	m.must(AdvanceClock{Group: "g", To: g.CommittedTime})
	past, r := m.s.timeline(&g), m.s.retention("g")
	keep, err := past.Keep(policy, r.Clock, segmentEnds{m.s, "g"})
	if err != nil {
		t.Fatal(err)
	}
	plan := func(kept ...timeline.Kept) BeginPlan {
		for _, k := range keep[1] {
			kept = append(kept, timeline.Kept{LSN: k.Position.LSN, Time: k.Time})
		}
		return BeginPlan{Group: "g", OwnerTerm: g.OwnerTerm, ID: 1, Gen: r.Gen, Now: r.Clock, Work: []Work{{Epoch: 1, To: 3 * chunkLen}},
			Changes: []TrackChange{{Epoch: 1, Horizon: 10*(cuts-young) + 1, HorizonTime: r.Clock - 60*second, Keep: kept}}}
	}
	m.refused(plan(timeline.Kept{LSN: 15, Time: 10 * second}), redoubt.ErrInvalid)
	m.must(plan())
	m.must(AdvancePlan{Group: "g", OwnerTerm: g.OwnerTerm, ID: 1, Open: []OpenPoint{{Position: at(1, 20)}, {Position: at(1, 25)}}})
	if !m.isPoint(1, 20) || m.isPoint(1, 25) || m.isPoint(1, 30) {
		t.Errorf("kept: %v", m.s.retention("g").Tracks)
	}
	for from := uint64(0); from < 3*chunkLen; from += 128 {
		thin := ThinSegments{Group: "g", OwnerTerm: g.OwnerTerm, Epoch: 1, ID: 1, Done: Work{Epoch: 1, From: from, To: from + 128}}
		for i := from; i < thin.Done.To; i++ {
			thin.Segments = append(thin.Segments, m.left(g, i, nothing))
		}
		m.must(thin)
	}
	for i, c := range m.s.history("g", 1).chunks[:3] {
		if len(c.recs) > 8 {
			t.Errorf("chunk %d has %d records of pruned segments", i, len(c.recs))
		}
	}
	if back := reload(t, m.s); len(m.s.cuts["g"][1]) != young || !reflect.DeepEqual(back.cuts, m.s.cuts) {
		t.Errorf("the catalog lists %d cuts, and its snapshot %d", len(m.s.cuts["g"][1]), len(back.cuts["g"][1]))
	}
}
