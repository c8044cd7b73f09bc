package index

import (
	"bytes"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestRestoredCatalogGetsNewRuns(t *testing.T) {
	rng, fs := seeded.Rand(t), vfs.NewMem()
	start := func(w *world, logEnd, applied uint64) (kept int) {
		x := open(t, fs, w, Options{LogEnd: logEnd, Applied: func() uint64 { return applied }})
		defer x.Close()
		kept = x.Stats().Runs
		addAll(x, w)
		settle(t, x)
		points := w.positions()
		for range 20 {
			w.check(t, x, points[rng.IntN(len(points))], rng)
		}
		return kept
	}
	start(newWorld(rng), 0, 100)
	restored := newWorld(rng)
	start(restored, 50, 60)
	if start(restored, 60, 60) == 0 {
		t.Fatal("an ordinary restart discarded the index")
	}
}

func FuzzApplied(f *testing.F) {
	f.Add(encodeApplied(4711))
	f.Fuzz(func(t *testing.T, b []byte) {
		if n := decodeApplied(b); n != 0 && !bytes.Equal(b, encodeApplied(n)) {
			t.Fatalf("%x was read as %d", b, n)
		}
	})
}
