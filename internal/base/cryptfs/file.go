package cryptfs

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Wrap returns a file that stores its content in below, encrypted with a key that no other file has.
// A cache that does not outlive the process can use secret.NewKey.
//
// The file's size is always a multiple of SectorSize: a write at its end is padded with zeros.
func Wrap(below vfs.File, key secret.Key) vfs.File { return &file{File: below, cipher: NewCipher(key)} }

type file struct {
	vfs.File
	cipher *Cipher

	// partial is held by reads and writes of parts of sectors, because such a write rewrites bytes
	// that other callers may be using.
	partial sync.RWMutex
}

func roundDown(n int64) int64   { return n &^ (SectorSize - 1) }
func roundUp(n int64) int64     { return roundDown(n + SectorSize - 1) }
func aligned(off, n int64) bool { return (off|n)%SectorSize == 0 }

// Unwrap returns the file that holds the encrypted data.
func (f *file) Unwrap() vfs.File { return f.File }

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if aligned(off, int64(len(p))) {
		return f.readSectors(p, off)
	}
	whole, start := sectorsAround(off, len(p))
	defer slab.Put(whole)
	f.partial.RLock()
	n, err := f.readSectors(whole, start)
	f.partial.RUnlock()
	return copy(p, whole[min(int(off-start), n):n]), err
}

// TryReadAt implements vfs.Cached.
func (f *file) TryReadAt(p []byte, off int64) bool {
	if aligned(off, int64(len(p))) {
		ok := vfs.TryReadAt(f.File, p, off)
		if ok {
			f.decrypt(p, off)
		}
		return ok
	}
	if !f.partial.TryRLock() {
		return false
	}
	defer f.partial.RUnlock()
	whole, start := sectorsAround(off, len(p))
	defer slab.Put(whole)
	ok := f.TryReadAt(whole, start)
	copy(p, whole[off-start:])
	return ok
}

// StartWriteBack implements vfs.Cached.
func (f *file) StartWriteBack(off, n int64) { vfs.StartWriteBack(f.File, off, n) }

// sectorsAround returns a slab for the sectors that contain n bytes at off, and their offset.
func sectorsAround(off int64, n int) (buf []byte, start int64) {
	start = roundDown(off)
	return slab.Get(int(roundUp(off+int64(n)) - start)), start
}

// readSectors ignores an incomplete sector at the end of a truncated file.
func (f *file) readSectors(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	n = int(roundDown(int64(n)))
	f.decrypt(p[:n], off)
	return n, err
}

var zeroSector [SectorSize]byte // only ever read

// decrypt decrypts whole sectors in place, except those that were never written.
func (f *file) decrypt(p []byte, off int64) {
	from := 0
	for at := 0; at <= len(p); at += SectorSize {
		if at == len(p) || p[at] == 0 && bytes.Equal(p[at:at+SectorSize], zeroSector[:]) {
			f.cipher.Decrypt(p[from:at], p[from:at], uint64(off+int64(from))/SectorSize)
			from = at + SectorSize
		}
	}
}

func (f *file) WriteAt(p []byte, off int64) (int, error) { return f.WritevAt([][]byte{p}, off) }

func (f *file) WritevAt(bufs [][]byte, off int64) (int, error) {
	n := 0
	for _, b := range bufs {
		n += len(b)
	}
	if n == 0 || aligned(off, int64(n)) {
		return f.writeSectors(bufs, off)
	}
	whole, start := sectorsAround(off, n)
	defer slab.Put(whole)
	f.partial.Lock()
	defer f.partial.Unlock()
	old, err := f.readSectors(whole, start)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	clear(whole[old:])
	copy(whole[off-start:], slices.Concat(bufs...))
	written, err := f.writeSectors([][]byte{whole}, start)
	return min(max(written-int(off-start), 0), n), err
}

// A stage holds ciphertext on its way to the file. It is small enough to stay in the processor's cache.
type stage [256 << 10]byte

var stages = sync.Pool{New: func() any { return new(stage) }}

// writeSectors writes buffers that add up to whole sectors. It does not change them.
func (f *file) writeSectors(bufs [][]byte, off int64) (written int, err error) {
	s := stages.Get().(*stage)
	defer stages.Put(s)
	used := 0
	flush := func() error {
		n, err := f.File.WriteAt(s[:used], off+int64(written))
		if err == nil && n < used {
			err = io.ErrShortWrite
		}
		written, used = written+n, 0
		return err
	}
	for _, b := range bufs {
		for len(b) > 0 {
			sector := uint64(off+int64(written+used)) / SectorSize
			n := min(len(b), len(s)-used) &^ (SectorSize - 1)
			if begin := used &^ (SectorSize - 1); begin == used && n > 0 {
				f.cipher.Encrypt(s[used:], b[:n], sector)
			} else { // this sector is collected from several buffers
				part := s[begin : begin+SectorSize]
				if n = copy(part[used-begin:], b); used+n == begin+SectorSize {
					f.cipher.Encrypt(part, part, sector)
				}
			}
			if b, used = b[n:], used+n; used == len(s) {
				if err := flush(); err != nil {
					return written, err
				}
			}
		}
	}
	if used > 0 {
		err = flush()
	}
	return written, err
}

func (f *file) Allocate(off, n int64) error { return f.File.Allocate(off, roundUp(off+n)-off) }

// Truncate keeps the rest of the last sector, and zeroes it.
func (f *file) Truncate(size int64) error {
	if err := f.File.Truncate(roundUp(size)); err != nil {
		return err
	}
	return f.writeZeros(size, roundUp(size))
}

func (f *file) PunchHole(off, n int64) error {
	if aligned(off, n) {
		return f.File.PunchHole(off, n)
	}
	size, err := f.Size()
	if err != nil || off >= size {
		return err
	}
	end := min(off+n, size)
	first := min(roundUp(off), end)
	last := max(roundDown(end), first)
	if first < last {
		err = f.File.PunchHole(first, last-first)
	}
	return errors.Join(err, f.writeZeros(off, first), f.writeZeros(last, end))
}

// writeZeros zeroes a part of one sector.
func (f *file) writeZeros(from, to int64) error {
	_, err := f.WriteAt(zeroSector[:to-from], from)
	return err
}
