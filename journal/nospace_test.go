package journal

import (
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestNewJournalContinuesOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		w := newWorld(t, 1, mem)
		w.mustOpen()
		defer w.j.Close()
		synctest.Wait()
		mem.Limit(mem.Used())
		for range 4 * MinSegmentSize / smallSync {
			w.flushed(zeros(smallSync))
			if err := w.j.SetApplied(w.j.Head().LSN); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
	})
}
