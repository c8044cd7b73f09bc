package index

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestIndexOpensAndContinuesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 1))
		w, fs, s := newWorld(rng), vfs.NewMem(), Series{"g", "u", 1}
		open(t, fs, w, Options{}).Add(s, 40)
		synctest.Wait()

		fs = fs.Crash(rng) // the file has no footer
		fs.Limit(fs.Used())
		x := open(t, fs, w, Options{})
		x.Add(s, 90)
		time.Sleep(20 * time.Millisecond)
		synctest.Wait()
		if files, err := runFiles.List(fs, "/index"); err != nil || len(files) != 1 {
			t.Errorf("failed merges have left the files %v: %v", files, err)
		}
		newest := redoubt.Position{Epoch: 1, LSN: w.segs[1][89][1]}
		w.check(t, x, newest, rng)

		fs.Limit(1 << 30)
		if err := x.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.check(t, x, newest, rng)
	})
}
