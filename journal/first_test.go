package journal

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// tally counts the bytes written to segment files.
type tally struct {
	vfs.FS
	mu    sync.Mutex
	by    map[string]int64
	plain int64 // by WriteAt, which batches do not use
}

type tallied struct {
	vfs.File
	t *tally
}

func (t *tally) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := t.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.Contains(name, "seg-") {
		return f, err
	}
	return &tallied{f, t}, nil
}

func (f *tallied) add(n int) {
	f.t.mu.Lock()
	f.t.by[f.Name()] += int64(n)
	f.t.mu.Unlock()
}

func (f *tallied) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	f.add(n)
	f.t.mu.Lock()
	f.t.plain += int64(n)
	f.t.mu.Unlock()
	return n, err
}

func (f *tallied) WritevAt(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WritevAt(bufs, off)
	f.add(n)
	return n, err
}

func (t *tally) written() (files int, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, n := range t.by {
		bytes += n
	}
	return len(t.by), bytes
}

// Nobody waits for a file of zeros before the first record. Two files are allocated
// at the start, and the third once the second has begun to fill.
func TestFirstFile(t *testing.T) { synctest.Test(t, firstFile) }

func firstFile(t *testing.T) {
	fs := &tally{FS: vfs.NewMem(), by: map[string]int64{}}
	w := newWorld(t, 1, fs)
	w.mustOpen()
	want := func(when string, wantFiles int, most int64) {
		synctest.Wait()
		if files, n := fs.written(); files != wantFiles || n > most {
			t.Errorf("%s, %d bytes are written to %d segment files", when, n, files)
		}
	}
	w.flushed(zeros(4096))
	want("for the first record", 2, 64<<10)
	for range 4 {
		w.flushed(zeros(240 << 10))
	}
	w.flushed(zeros(64 << 10))
	want("before an eighth of the second file is full", 2, MinSegmentSize*3/2)
	w.flushed(zeros(256 << 10))
	want("after that", 3, MinSegmentSize*3/2)
	head := w.j.Head()
	if err := w.j.Close(); err != nil {
		t.Error(err)
	}
	w.mustOpen()
	defer w.j.Close()
	if again := w.j.Head(); again != head {
		t.Errorf("the head is %s after a restart, was %s", again, head)
	}
}
