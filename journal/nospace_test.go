package journal

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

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

func TestLackOfDescriptorsDoesNotFailTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1, &noDescriptorOnce{FS: vfs.NewMem(), name: segmentName(testDir, minFiles)})
		w.mustOpen()
		defer w.j.Close()
		for range 16 {
			w.flushed(zeros(MinSegmentSize / 4))
			time.Sleep(noSpaceRetry)
		}
	})
}

// noDescriptorOnce fails to open one file. The journal tries again under another name.
type noDescriptorOnce struct {
	vfs.FS
	name string
}

func (f *noDescriptorOnce) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if name == f.name {
		return nil, syscall.EMFILE
	}
	return f.FS.OpenFile(name, flag, perm)
}
