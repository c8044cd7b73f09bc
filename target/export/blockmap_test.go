package export

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

func TestBlockMapFollowsModel(t *testing.T) {
	const blocks = 3*pageBlocks + 77
	rng := seeded.Rand(t)
	m, model := newBlockMap(blocks), make([]place, blocks)
	draw := func() (blockRun, place) {
		first := rng.Uint64N(blocks)
		return blockRun{first, min(blocks, first+1+rng.Uint64N(1<<rng.UintN(17)))}, place(rng.UintN(uint(places)))
	}
	for range 1000 {
		r, p := draw()
		differs := slices.ContainsFunc(model[r.first:r.end], func(q place) bool { return q != p })
		if m.set(r, p) != differs {
			t.Fatalf("set(%v, %d) does not report %v", r, p, differs)
		}
		for b := r.first; b < r.end; b++ {
			model[b] = p
		}
		r, p = draw()
		var want blockRun
		if i := slices.Index(model[r.first:r.end], p); i >= 0 {
			want = blockRun{r.first + uint64(i), r.first + uint64(i)}
			for want.end < r.end && model[want.end] == p {
				want.end++
			}
		}
		if got, _ := m.find(p, r); got != want {
			t.Fatalf("find(%d, %v) = %v, want %v", p, r, got, want)
		}
	}
	var count [places]uint64
	for b, p := range model {
		if count[p]++; m.at(uint64(b)) != p {
			t.Fatalf("block %d is not at %d", b, p)
		}
	}
	if count != m.count {
		t.Fatalf("counted %v, want %v", m.count, count)
	}
}
