package recovery

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A contentSum is a checksum of a disk's sectors that are not zeros, so holes cost nothing.
// A nil contentSum ignores its input and checks nothing.
type contentSum struct{ hash maphash.Hash }

func newContentSum(wanted bool) *contentSum {
	if !wanted {
		return nil
	}
	return &contentSum{}
}

var zeroSector [sectorSize]byte

// add takes whole sectors, in ascending order.
func (s *contentSum) add(off uint64, data []byte) {
	if s == nil {
		return
	}
	var number [8]byte
	for sector := range slices.Chunk(data, sectorSize) {
		if !bytes.Equal(sector, zeroSector[:]) {
			binary.LittleEndian.PutUint64(number[:], off)
			_, _ = s.hash.Write(number[:]) // never fails
			_, _ = s.hash.Write(sector)
		}
		off += sectorSize
	}
}

// check reads the first size bytes of a synced file or device back, and compares them with what was added.
func (s *contentSum) check(ctx context.Context, path string, size uint64) error {
	if s == nil {
		return nil
	}
	var found contentSum
	found.hash.SetSeed(s.hash.Seed())
	err := found.addFile(ctx, path, int64(size))
	if err == nil && found.hash.Sum64() != s.hash.Sum64() {
		err = fmt.Errorf("it differs from what was written: %w", redoubt.ErrCorrupt)
	}
	if err != nil {
		return &redoubt.Error{Op: "read back", Object: path, Err: err, Hint: "check the destination's storage and that no other program writes to it, and restore the disk again"}
	}
	return nil
}

func (s *contentSum) addFile(ctx context.Context, path string, size int64) error {
	_ = vfs.Evict(path) // if this fails, the page cache is checked instead of the storage
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	buffer := make([]byte, 1<<20)
	for off := int64(0); ctx.Err() == nil; off += int64(len(buffer)) {
		data, err := f.Seek(off, unix.SEEK_DATA) // devices may not know their holes
		if err == nil {
			off = data &^ (sectorSize - 1)
		}
		if off >= size || errors.Is(err, unix.ENXIO) {
			return nil
		}
		part := buffer[:min(int64(len(buffer)), size-off)]
		if _, err := f.ReadAt(part, off); err != nil {
			return err
		}
		s.add(uint64(off), part)
	}
	return ctx.Err()
}
