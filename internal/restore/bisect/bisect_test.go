package bisect

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// search runs s to its end. It fails if a point is tested twice, or does not exist.
func search(t *testing.T, s *Search, points func() Points, judge func(redoubt.LSN) Verdict) (_ Bounds, runs int) {
	t.Helper()
	for seen := map[redoubt.LSN]bool{}; ; runs++ {
		ps := points()
		p, ok := s.Next(ps)
		if !ok {
			return s.Bounds(ps), runs
		}
		if exists := slices.ContainsFunc(ps, func(st redoubt.Stretch) bool { return st.Epoch == p.Epoch && st.From < p.LSN && p.LSN <= st.To }); !exists || seen[p.LSN] {
			t.Fatalf("run %d tests %s; tested before: %t", runs, p, seen[p.LSN])
		}
		seen[p.LSN] = true
		s.Record(p, judge(p.LSN))
	}
}

func goodIn(first, last redoubt.LSN) func(redoubt.LSN) Verdict {
	return func(lsn redoubt.LSN) Verdict {
		return map[bool]Verdict{true: Good, false: Bad}[first <= lsn && lsn <= last]
	}
}

func all(n redoubt.LSN) func() Points { return func() Points { return Points{{Epoch: 1, To: n}} } }

func TestEveryMistakeIsFoundInThinnedHistory(t *testing.T) {
	ps := Points{{Epoch: 1, From: 4, To: 5}, {Epoch: 1, From: 29, To: 30}, {Epoch: 1, From: 50, To: 70}, {Epoch: 3, From: 90, To: 200}}
	for mistake := redoubt.LSN(6); mistake <= 200; mistake++ {
		for _, from := range []redoubt.LSN{0, 5} {
			n := ps.UpTo(mistake - 1)
			want := Bounds{Good: ps.At(n).LSN, Bad: ps.At(n + 1).LSN}
			if got, _ := search(t, &Search{From: from}, func() Points { return ps }, goodIn(0, mistake-1)); got != want {
				t.Fatalf("mistake at %d, from %d: got %+v, want %+v", mistake, from, got, want)
			}
		}
	}
}

func TestTwentyRunsCoverAQuarterOfAMillionWrites(t *testing.T) {
	const writes = 1 << 18
	for range 1000 {
		last := 1 + rand.N[redoubt.LSN](writes-1)
		if got, runs := search(t, &Search{From: 1}, all(writes), goodIn(0, last)); got != (Bounds{Good: last, Bad: last + 1}) || runs > 20 {
			t.Fatalf("good up to %d: found %+v in %d runs", last, got, runs)
		}
	}
}

func TestSearchesWithoutABoundary(t *testing.T) {
	for _, c := range []struct {
		name    string
		from    redoubt.LSN
		judge   func(redoubt.LSN) Verdict
		good    redoubt.LSN
		maxRuns int
	}{
		{"the newest is good", 0, goodIn(0, 60000), 60000, 1},
		{"the given point is bad", 7, goodIn(0, 0), 0, 2},
		{"no point is good", 0, goodIn(0, 0), 0, 31},
		{"no point can be judged", 0, func(redoubt.LSN) Verdict { return Skipped }, 0, 31},
		{"the steps pass over the good points", 0, goodIn(20000, 25000), 25000, 35},
	} {
		if got, runs := search(t, &Search{From: c.from}, all(60000), c.judge); got.Good != c.good || runs > c.maxRuns {
			t.Errorf("%s: found %+v in %d runs", c.name, got, runs)
		}
	}
}

func TestSamplesFindAStateWithFewPoints(t *testing.T) {
	s := &Search{Samples: []redoubt.Position{{Epoch: 1, LSN: 50000}, {Epoch: 1, LSN: 777}}}
	if got, runs := search(t, s, all(60000), goodIn(775, 779)); got.Good != 779 {
		t.Errorf("found %+v in %d runs", got, runs)
	}
}

func TestSkippedPoints(t *testing.T) {
	for _, c := range []struct {
		name string
		skip func(redoubt.LSN) bool
		want Bounds
	}{
		{"a range around the mistake", func(l redoubt.LSN) bool { return l > 30000 && l <= 45000 }, Bounds{30000, 45001, 15000}},
		{"a range before it", func(l redoubt.LSN) bool { return l > 100 && l < 39990 }, Bounds{40000, 40001, 0}},
		{"the given point", func(l redoubt.LSN) bool { return l < 20000 }, Bounds{40000, 40001, 0}},
		{"every third point", func(l redoubt.LSN) bool { return l%3 == 0 }, Bounds{40000, 40001, 0}},
		{"all newer points", func(l redoubt.LSN) bool { return l > 40000 }, Bounds{40000, 0, 20000}},
	} {
		got, runs := search(t, &Search{From: 1}, all(60000), func(lsn redoubt.LSN) Verdict {
			if c.skip(lsn) {
				return Skipped
			}
			return goodIn(0, 40000)(lsn)
		})
		if got != c.want || runs > 45 {
			t.Errorf("%s: found %+v in %d runs, want %+v", c.name, got, runs, c.want)
		}
	}
}

func TestPointsThatAreDeletedDuringTheSearch(t *testing.T) {
	steps := 0
	got, _ := search(t, &Search{From: 1}, func() Points {
		if steps++; steps < 6 {
			return all(1000)()
		}
		return Points{{Epoch: 1, From: 99, To: 100}, {Epoch: 1, From: 399, To: 400}, {Epoch: 1, From: 900, To: 1000}}
	}, goodIn(0, 700))
	if got.Good != 400 {
		t.Errorf("found %+v, but 400 is the last good point that still exists", got)
	}
}
