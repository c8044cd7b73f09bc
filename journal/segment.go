package journal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// segment is one use of a segment file. Fields without a remark are fixed
// while the segment is in use.
type segment struct {
	file vfs.File
	slot int // number in the file's name
	size int64
	seq  uint64

	w extent // what is written; guarded by Journal.appendMu
	p extent // what is published to readers and syncs; guarded by Journal.mu

	// written is how far the file's blocks are known to have been written, in this use or an
	// earlier one. It is guarded by Journal.appendMu while the segment takes batches.
	written int64

	// Guarded by Journal.mu:
	synced extent // the part of p that is durable
	dirty  bool   // in Journal.dirty
	rolled bool   // takes no more batches
	sealed bool   // has a footer, so everything in it is durable
	live   bool   // in Journal.chain
	pins   int    // readers; a pinned segment is not reused
}

// limit is the first byte that batches must not reach.
func (s *segment) limit() int64 { return s.size - pageSize }

// spacing is the least distance of marks, so that they fit into a footer.
func spacing(size int64) int64 { return max(size/(maxMarks-4), pageSize) }

func segmentName(dir string, slot int) string {
	return filepath.Join(dir, "seg-"+fmt.Sprintf("%06d", slot))
}

// segmentSlot reads the number from a file's name.
func segmentSlot(name string) (int, bool) {
	s, ok := strings.CutPrefix(name, "seg-")
	if !ok {
		return 0, false
	}
	n, err := strconv.Atoi(s)
	return n, err == nil && n >= 0
}

// createSegmentFile makes a file and reserves its space. With zero it also writes
// zeros to all of it, so that later writes and syncs change no metadata.
func createSegmentFile(fsys vfs.FS, dir string, slot int, size int64, zero bool) (vfs.File, error) {
	name := segmentName(dir, slot)
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err = f.Allocate(0, size); errors.Is(err, errors.ErrUnsupported) {
		err, zero = nil, true // the zeros reserve the space as well, only more slowly
	}
	if err == nil && zero {
		err = writeZeros(f, 0, size)
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		f.Close()
		// Best effort: a partial file would keep space that is short; an open clears it too.
		_ = fsys.Remove(name)
		return nil, err
	}
	return f, nil
}

// preallocate makes the segment files that are still missing. Nobody else uses
// the journal yet.
func (j *Journal) preallocate() error {
	for j.files < j.maxFiles() {
		f, err := createSegmentFile(j.fs, j.dir, j.slots, j.segmentSize(), true)
		if err != nil {
			return &redoubt.Error{Op: "reserve disk space for journal", Object: j.dir, Err: err,
				Hint: fmt.Sprintf("only %d of %d journal segments of %d bytes were created; free some space, or lower the journal's maximum size", j.files, j.maxFiles(), j.segmentSize())}
		}
		j.free = append(j.free, &segment{file: f, slot: j.slots, size: j.segmentSize()})
		j.slots++
		j.files++
	}
	for _, s := range slices.Concat(j.chain, j.free) {
		s.written = s.size // an earlier start has filled those that were not made now
	}
	return nil
}

func readFull(f vfs.File, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	if err == nil || err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	return err
}

func writeFull(f vfs.File, p []byte, off int64) error {
	n, err := f.WriteAt(p, off)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return err
}
