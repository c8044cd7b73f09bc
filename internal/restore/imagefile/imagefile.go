// Package imagefile writes a stream of disk data into a file that gets its name only when it is
// complete and durable.
//
// Data arrives in ascending order and is collected in blocks. Each full block goes both to one of
// several writers and to a single hasher, and is reused when both have released it. The number of
// blocks is fixed, so a slow disk or hash slows the sender down instead of using more memory.
package imagefile

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Options says how an image is written.
type Options struct {
	Sparse  bool // leave holes for zeros instead of reserving the whole size
	Hash    bool // compute the SHA-256 of the whole image
	Replace bool // replace an existing file
	Resume  bool // keep the unfinished file after a failure, and write into it next time
}

// Result describes a finished image.
type Result struct {
	Header    *adminv1.PointHeader
	DataBytes uint64 // without holes
	SHA256    string // empty without Options.Hash
}

// File is an image that is being written. It implements admin.PointSink.
type File struct {
	// Progress is called after each piece of data with its end, the bytes so far, and the image's size.
	Progress func(at, data, size uint64)
	// Earlier is what an interrupted run has left, or nil. Nothing in it is proven, and Data overwrites it.
	Earlier io.ReaderAt

	path      string
	sparse    bool
	f         *vfs.Output
	out       *writer
	head      *adminv1.PointHeader
	sum       hash.Hash // nil if no hash is wanted
	hashed    chan hashPart
	done      chan struct{} // closed when everything in hashed is in sum
	block     *block        // the block that is being filled
	allocated int           // number of blocks
	free      chan *block
	writes    chan *block
	wrote     sync.WaitGroup
	failed    atomic.Pointer[error] // the first write error
	hashedEnd uint64                // end of the range that was sent to the hasher
	end       uint64                // of the last data
	data      uint64
	synced    uint64 // value of data when write-back was last started
}

// hashPart is the next input of the hash: a number of zeros, then a block if there is one.
type hashPart struct {
	block *block
	zeros uint64
}

const (
	// hashBehind is how many parts may queue for the hasher, which long holes delay.
	hashBehind = 2 * maxBlocks
	// writers is the number of concurrent writes, so that one slow write does not stall the stream.
	writers = 3
	// writeBehind is how much data may collect in the page cache before write-back starts.
	writeBehind = 64 << 20
)

// zeros is hashed in place of holes.
var zeros [1 << 20]byte

// Write creates the image at path. fill must call Begin and then Data. If it fails, no file is left at path.
func Write(path string, o Options, fill func(*File) error) (Result, error) {
	im, err := create(path, o)
	if err != nil {
		return Result{}, err
	}
	if err = fill(im); err == nil && im.Earlier != nil {
		err = im.clearUntil(im.head.Size)
	}
	if drained := im.drain(); err == nil {
		err = drained
	}
	if err == nil && im.sum != nil {
		im.hashed <- hashPart{zeros: im.head.Size - im.hashedEnd}
	}
	r := Result{Header: im.head, DataBytes: im.data, SHA256: im.endSum()}
	if err == nil {
		err = im.f.Commit()
	}
	if closed := errors.Join(im.out.close(), im.f.Close()); closed != nil {
		err = errors.Join(err, closed)
	}
	return r, err
}

func writeError(path string, cause error, hint string) error {
	return &redoubt.Error{Op: "export to", Object: path, Err: cause, Hint: hint}
}

func createOutput(path string, o Options) (*vfs.Output, error) {
	if err := vfs.CheckOutput(path, o.Replace); errors.Is(err, redoubt.ErrExists) {
		return nil, writeError(path, err, "choose another file name, or add --force to replace a regular file")
	}
	if old, err := blockdev.OpenImage(path, 0); err == nil {
		_ = old.Close() // nothing was written
	} else if errors.Is(err, redoubt.ErrState) { // its users would keep writing to a deleted file
		return nil, writeError(path, err, "a disk image that is in use cannot be replaced; choose another file name")
	}
	open := vfs.CreateOutput
	if o.Resume {
		open = vfs.ResumeOutput
	}
	f, err := open(path, 0o600, o.Replace)
	if err != nil {
		return nil, writeError(path, err, "the file is created where this command runs; its directory must exist and be writable")
	}
	return f, nil
}

func create(path string, o Options) (*File, error) {
	f, err := createOutput(path, o)
	if err != nil {
		return nil, err
	}
	im := &File{path: path, sparse: o.Sparse, f: f, out: openWriter(f), Progress: func(uint64, uint64, uint64) {}}
	if info, err := f.Stat(); err != nil || info.Size() > 0 {
		im.Earlier = f
		im.out.cached.Store(true) // direct writes must not be mixed with cached reads
	}
	im.free, im.writes = make(chan *block, maxBlocks), make(chan *block, maxBlocks)
	if o.Hash {
		im.sum, im.hashed, im.done = sha256.New(), make(chan hashPart, hashBehind), make(chan struct{})
		go im.hash()
	}
	for range writers {
		im.wrote.Go(im.write)
	}
	return im, nil
}

func (im *File) hash() {
	defer close(im.done)
	for p := range im.hashed {
		im.hashZeros(p.zeros)
		if p.block == nil {
			continue
		}
		at := p.block.ranges[0].from
		for _, r := range p.block.ranges {
			im.hashZeros(uint64(r.from - at))
			im.sum.Write(p.block.b[r.from:r.to])
			at = r.to
		}
		im.release(p.block)
	}
}

func (im *File) hashZeros(n uint64) {
	for ; n > 0; n -= min(n, uint64(len(zeros))) {
		im.sum.Write(zeros[:min(n, uint64(len(zeros)))])
	}
}

func (im *File) write() {
	for k := range im.writes {
		if err := im.out.write(k); err != nil {
			im.failed.CompareAndSwap(nil, &err)
		}
		im.release(k)
	}
}

// release frees a block once both the writer and the hasher have finished with it.
func (im *File) release(k *block) {
	if k.users.Add(-1) == 0 {
		k.ranges = k.ranges[:0]
		im.free <- k
	}
}

// take returns an empty block that covers off, and waits if none is free.
func (im *File) take(off uint64) *block {
	var k *block
	select {
	case k = <-im.free:
	default:
		if im.allocated < maxBlocks {
			im.allocated++
			k = newBlock()
		} else {
			k = <-im.free
		}
	}
	k.at = off / blockBytes * blockBytes
	return k
}

// flush queues the current block for writing and hashing.
func (im *File) flush() {
	k := im.block
	if k == nil {
		return
	}
	im.block = nil
	k.users.Store(1)
	if im.sum != nil {
		k.users.Store(2)
		from, to := k.at+uint64(k.ranges[0].from), k.at+uint64(k.ranges[len(k.ranges)-1].to)
		im.hashed <- hashPart{block: k, zeros: from - im.hashedEnd}
		im.hashedEnd = to
	}
	im.writes <- k
}

// drain waits for the writes and returns the first failure.
func (im *File) drain() error {
	im.flush()
	close(im.writes)
	im.wrote.Wait()
	return im.failure()
}

func (im *File) failure() error {
	err := im.failed.Load()
	switch {
	case err == nil:
		return nil
	case vfs.IsNoSpace(*err):
		cause := *err
		if named := (*fs.PathError)(nil); errors.As(cause, &named) {
			cause = named.Err // The file has no name yet, so the path is that of a descriptor.
		}
		return writeError(im.path, cause, "free some disk space, or write to another file system")
	}
	return *err
}

// Begin sets the size of the image and, unless it is sparse, reserves its space.
func (im *File) Begin(h *adminv1.PointHeader) error {
	im.head = h
	if err := im.f.Truncate(int64(h.Size)); err != nil {
		return writeError(im.path, err, "the file system may not support files of this size")
	}
	if im.sparse {
		return nil
	}
	if err := unix.Fallocate(int(im.f.Fd()), 0, 0, int64(h.Size)); err != nil {
		return writeError(im.path, err, "free some space, or use --format sparse")
	}
	return nil
}

// Data writes a copy of b at off. Offsets must ascend.
func (im *File) Data(off uint64, b []byte) error {
	if err := im.failure(); err != nil {
		return err
	}
	if err := im.clearUntil(off); err != nil {
		return err
	}
	im.end = off + uint64(len(b))
	im.data += uint64(len(b))
	for len(b) > 0 {
		if im.block != nil && im.block.at != off/blockBytes*blockBytes {
			im.flush()
		}
		if im.block == nil {
			im.block = im.take(off)
		}
		n := min(uint64(len(b)), im.block.at+blockBytes-off)
		im.block.add(off, b[:n])
		off, b = off+n, b[n:]
	}
	if im.data-im.synced >= writeBehind {
		im.synced = im.data
		// This only shortens the final sync, so a failure does not matter.
		_ = unix.SyncFileRange(int(im.f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE)
	}
	im.Progress(off, im.data, im.head.Size)
	return nil
}

// clearUntil zeroes what an earlier run has left between the last data and end. Holes stay holes.
func (im *File) clearUntil(end uint64) error {
	for off := int64(im.end); im.Earlier != nil && off < int64(end); off += int64(len(zeros)) {
		data, err := im.f.Seek(off, unix.SEEK_DATA)
		if err == nil {
			off = data
		}
		if off >= int64(end) || errors.Is(err, unix.ENXIO) {
			break
		}
		old := make([]byte, min(int64(len(zeros)), int64(end)-off))
		if _, err = im.f.ReadAt(old, off); err == nil && !bytes.Equal(old, zeros[:len(old)]) {
			_, err = im.f.WriteAt(zeros[:len(old)], off)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// endSum stops the hasher and returns its result.
func (im *File) endSum() string {
	if im.sum == nil {
		return ""
	}
	close(im.hashed)
	<-im.done
	return hex.EncodeToString(im.sum.Sum(nil))
}
