package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

const (
	qcow2Magic  = "QFI\xfb\x00\x00\x00\x03" // with the version
	clusterBits = 16
	cluster     = 1 << clusterBits
	// headroom is how much space is reserved beyond what QEMU has written to a scratch file.
	headroom = 1 << 30
	// reserveStep is how much QEMU writes before the reservation is extended.
	reserveStep = 32 << 20
)

// layout is the position of each part of a scratch file, in clusters. The file is an empty qcow2
// image that has all its tables in front. QEMU thus only appends data: it never syncs a new table
// while the guest waits, and the data can be freed without damage to the tables.
type layout struct{ refTable, l1, refBlocks, l2, data, end int64 }

func layoutFor(size uint64) layout {
	clusters := func(bytes int64) int64 { return (bytes + cluster - 1) / cluster }
	data := clusters(int64(size))
	l2 := clusters(8 * data)
	refBlocks := clusters(2*(data+2*l2)) + 1 // enough for the tables too
	l := layout{refTable: 1}
	l.l1 = l.refTable + clusters(8*refBlocks)
	l.refBlocks = l.l1 + clusters(8*l2)
	l.l2 = l.refBlocks + refBlocks
	l.data = l.l2 + l2
	l.end = l.data + data
	return l
}

// scratch is the file to which QEMU copies a disk's clusters before the guest overwrites them.
type scratch struct {
	*os.File
	layout
	freed, reserved int64 // the data between these offsets has space
}

func openScratch(path string, size uint64, flags int) (*scratch, error) {
	f, err := os.OpenFile(path, os.O_RDWR|flags, 0o600)
	if err != nil {
		return nil, err
	}
	l := layoutFor(size)
	return &scratch{f, l, l.data * cluster, min(l.data*cluster+headroom, l.end*cluster)}, nil
}

// scratchEmptied reports whether another program may have emptied or overwritten a scratch file.
func scratchEmptied(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	var magic [len(qcow2Magic)]byte
	_, err = f.ReadAt(magic[:], 0)
	return err != nil || string(magic[:]) != qcow2Magic
}

// probeScratch writes to an unused byte of a scratch file's header.
func probeScratch(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{0}, cluster-1)
	return errors.Join(err, f.Close())
}

// createScratch creates the scratch file for a disk of this size, with its first reservation.
func createScratch(path string, size uint64) error {
	s, err := openScratch(path, size, os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := checkRoom(s.File, s.reserved); err != nil {
		return err
	}
	if err := s.allocate(0, 0, s.reserved); err != nil {
		return err
	}
	// See QEMU's qcow2 specification. Reference counts have 16 bits.
	be, header := binary.BigEndian, make([]byte, 104)
	copy(header, qcow2Magic)
	be.PutUint32(header[20:], clusterBits)
	be.PutUint64(header[24:], size)
	be.PutUint32(header[36:], uint32(s.data-s.l2))
	be.PutUint64(header[40:], uint64(s.l1*cluster))
	be.PutUint64(header[48:], uint64(s.refTable*cluster))
	be.PutUint32(header[56:], uint32(s.l1-s.refTable))
	be.PutUint32(header[96:], 4)
	be.PutUint32(header[100:], uint32(len(header)))
	table := func(from, to int64, flags uint64) (p []byte) {
		for c := from; c < to; c++ {
			p = be.AppendUint64(p, uint64(c*cluster)|flags)
		}
		return p
	}
	const unshared = 1 << 63
	for at, p := range map[int64][]byte{
		0:           header,
		s.refTable:  table(s.refBlocks, s.l2, 0),
		s.l1:        table(s.l2, s.data, unshared),
		s.refBlocks: bytes.Repeat([]byte{0, 1}, int(s.data)),
	} {
		if _, err := s.WriteAt(p, at*cluster); err != nil {
			return err
		}
	}
	return os.NewSyscallError("fallocate", unix.Fallocate(int(s.Fd()), 0, 0, s.data*cluster))
}

// checkRoom returns an error if n more bytes would nearly fill the file system of f, which may also
// hold the images of guests.
func checkRoom(f *os.File, n int64) error {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &fs); err != nil {
		return err
	}
	block := uint64(fs.Bsize)
	if free, need := fs.Bavail*block, uint64(n)+min(headroom, fs.Blocks*block/20); free < need {
		return fmt.Errorf("%d MiB are needed, but %d MiB are free: %w", need>>20, free>>20, unix.ENOSPC)
	}
	return nil
}

// allocate leaves the file's size alone, so that the size shows how much QEMU has written.
func (s *scratch) allocate(mode uint32, from, to int64) error {
	for from < to {
		if err := unix.Fallocate(int(s.Fd()), mode|unix.FALLOC_FL_KEEP_SIZE, from, to-from); !errors.Is(err, unix.EINTR) {
			return os.NewSyscallError("fallocate", err)
		}
	}
	return nil
}

// keepAhead extends the reservation as QEMU writes. With recycle it frees old data in return,
// which destroys the view.
func (s *scratch) keepAhead(recycle bool) error {
	st, err := s.Stat()
	if err != nil {
		return err
	}
	for s.reserved < s.end*cluster && s.reserved+reserveStep <= st.Size()+headroom {
		if !recycle {
			err = checkRoom(s.File, reserveStep)
		} else if s.freed+headroom/4 > st.Size() {
			return nil // writes to the newest part may still be in flight
		} else if s.allocate(unix.FALLOC_FL_PUNCH_HOLE, s.freed, s.freed+reserveStep) == nil {
			s.freed += reserveStep
		}
		if err == nil {
			err = s.allocate(0, s.reserved, s.reserved+reserveStep)
		}
		if err != nil {
			return err
		}
		s.reserved += reserveStep
	}
	return nil
}

// discard drops the data from the page cache, which destroys the view. QEMU syncs the file when it
// closes it, and the guest waits meanwhile. The reservation lapses for a moment, so nothing is done
// on a file system that is nearly full.
//
// blockdev-reopen with cache.no-flush is no alternative: QEMU then replaces the file descriptor at
// the next change of permissions, and writes that are in flight fail.
func (s *scratch) discard() error {
	st, err := s.Stat()
	if err != nil || st.Size() <= s.data*cluster || checkRoom(s.File, reserveStep) != nil {
		return err
	}
	s.freed = max(s.freed, st.Size()-headroom/4)
	return errors.Join(s.Truncate(s.data*cluster), s.allocate(0, s.freed, s.reserved))
}
