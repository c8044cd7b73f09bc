package trunk

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// ring has the newest blocks that one relay has sent, in a file that grows to its size. It is
// a cache: never synced, never read by another process, and given up at its first fault. It is
// therefore always encrypted, with a key that exists only in memory.
type ring struct {
	ringState
	fs     vfs.FS
	dir    string
	file   vfs.File  // nil before the first block
	failed time.Time // zero while it is sound
}

func newRing(fs vfs.FS, dir string, bytes int64) *ring {
	return &ring{fs: fs, dir: dir, ringState: ringState{ID: rand.Text(), Slots: uint64(min(max(bytes, 0)/blockSize, maxSlots))}}
}

func (r *ring) add(blocks []byte) (err error) {
	if r.file == nil {
		if err := r.fs.MkdirAll(r.dir, 0o700); err != nil {
			return r.fail(err)
		}
		f, err := r.fs.OpenFile(filepath.Join(r.dir, r.ID), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return r.fail(err)
		}
		r.file = cryptfs.Wrap(f, secret.NewKey())
	}
	for len(blocks) > 0 {
		slot := r.Added % r.Slots
		n := min(uint64(len(blocks)), (r.Slots-slot)*blockSize)
		if _, err := r.file.WriteAt(blocks[:n], int64(slot)*blockSize); err != nil {
			return r.fail(err)
		}
		blocks, r.Added = blocks[n:], r.Added+n/blockSize
	}
	return nil
}

// read fills blocks from a slot on; sum is what the relay says they have.
func (r *ring) read(blocks []byte, slot int, sum uint32) error {
	if r.file == nil {
		return r.fail(redoubt.ErrNotFound)
	}
	if n, err := r.file.ReadAt(blocks, int64(slot)*blockSize); n < len(blocks) {
		return r.fail(err)
	}
	if redoubt.Checksum(blocks) != sum {
		return r.fail(redoubt.ErrCorrupt)
	}
	return nil
}

func (r *ring) fail(err error) error {
	r.failed = time.Now()
	r.remove()
	return &redoubt.Error{Op: "use the relay deduplication cache in", Object: r.dir, Err: err,
		Hint: "no data is lost, because the relay sends the blocks again; check this node's disk and its free space"}
}

func (r *ring) remove() {
	if r.file != nil {
		_ = r.file.Close()
		_ = r.fs.Remove(filepath.Join(r.dir, r.ID)) // or at the next start
		r.file = nil
	}
}
