package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// raft-wal keeps its meta database in a bbolt file. bbolt's Tx.Check verifies the order of the keys
// and that each page is either in use or free, but it cannot be given a damaged file:
//
//   - It follows page numbers and offsets through a memory map without checking them, in a
//     goroutine of its own. The caller cannot recover from a fault or an endless recursion there.
//   - It skips inline buckets, which hold nearly all of raft-wal's values.
//   - Open ignores a damaged meta page and uses the previous transaction, which may lack a vote.
//
// So readBolt first checks the meta pages and all offsets, and picks up the values on the way.
// The file has no branch pages, because bbolt never splits a bucket of up to four keys.
// docs/internals/formats/cluster.md describes the layout.
const (
	boltMagic      = 0xED0CDAED
	boltVersion    = 2
	boltPageHeader = 16
	boltMax        = 64 << 20 // the file normally has about 64 KiB

	boltLeaf = 0x02
	boltMeta = 0x04
	boltFree = 0x10
)

var le = binary.LittleEndian

// boltFile is a bbolt file in memory.
type boltFile struct {
	raw                   []byte
	pageSize, pages, used uint64
}

// readBolt verifies a bbolt file and returns its buckets. The values point into raw.
func readBolt(raw []byte) (map[string]map[string][]byte, error) {
	f := &boltFile{raw: raw, used: 2}
	meta, err := f.newestMeta()
	if err != nil {
		return nil, err
	}
	if f.pages = le.Uint64(meta[40:]); f.pages > uint64(len(raw))/f.pageSize {
		return nil, damaged("the database should have %d pages, but its file has only %d bytes", f.pages, len(raw))
	}
	roots, ok := leafValues(f.page(le.Uint64(meta[16:])), bucketFlag, false)
	if !ok {
		return nil, damaged("the database's list of buckets is invalid")
	}
	buckets := map[string]map[string][]byte{}
	for name, header := range roots {
		if buckets[name], ok = f.bucket(header); !ok {
			return nil, damaged("bucket %q of the database is invalid", name)
		}
	}
	if !f.validFreeList(f.page(le.Uint64(meta[32:]))) {
		return nil, damaged("the database's list of free pages is invalid")
	}
	return buckets, checkWithBolt(raw[:f.pages*f.pageSize])
}

// checkWithBolt runs Tx.Check on a private copy, because a running node locks and changes the file.
// If the system refuses the copy, the check is skipped: that is no sign of damage, and must not
// prevent a rescue.
func checkWithBolt(raw []byte) error {
	fd, err := unix.MemfdCreate("wal-meta", unix.MFD_CLOEXEC)
	if err != nil {
		return nil
	}
	file := os.NewFile(uintptr(fd), "wal-meta")
	defer file.Close()
	if _, err := file.Write(raw); err != nil {
		return nil
	}
	open := func(string, int, os.FileMode) (*os.File, error) { return file, nil }
	db, err := bbolt.Open(file.Name(), 0, &bbolt.Options{ReadOnly: true, OpenFile: open})
	if errors.As(err, new(unix.Errno)) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(db.View(func(tx *bbolt.Tx) (last error) {
		for err := range tx.Check() { // the check uses the memory map until it closes the channel
			last = damaged("the database is inconsistent: %v", err)
		}
		return last
	}), db.Close())
}

// newestMeta checks both meta pages, sets the page size, and returns the body of the newer page.
func (f *boltFile) newestMeta() ([]byte, error) {
	if len(f.raw) >= 4<<10 {
		f.pageSize = uint64(le.Uint32(f.raw[boltPageHeader+8:]))
	}
	if f.pageSize < 4<<10 || uint64(len(f.raw)) < 2*f.pageSize {
		return nil, damaged("the database file is truncated, or its page size is invalid")
	}
	var metas [2][]byte
	for id := range uint64(2) {
		p := f.raw[id*f.pageSize:]
		m, sum := p[boltPageHeader:], fnv.New64a()
		_, _ = sum.Write(m[:56]) // writing to a hash cannot fail
		validHeader := le.Uint64(p) == id && le.Uint64(p[8:]) == boltMeta
		if !validHeader || le.Uint64(m[56:]) != sum.Sum64() || le.Uint32(m) != boltMagic {
			return nil, damaged("meta page %d of the database has an invalid header or checksum", id)
		}
		if v := le.Uint32(m[4:]); v != boltVersion {
			return nil, fmt.Errorf("the database has bbolt format %d: %w", v, redoubt.ErrVersion)
		}
		metas[id] = m
	}
	switch a, b := le.Uint64(metas[0][48:]), le.Uint64(metas[1][48:]); {
	case a == b+1:
		return metas[0], nil
	case b == a+1:
		return metas[1], nil
	}
	return nil, damaged("the meta pages of the database are not from consecutive transactions")
}

// page returns a page with its overflow pages, or nil if they are not all within the file.
func (f *boltFile) page(id uint64) []byte {
	if id < 2 || id >= f.pages {
		return nil
	}
	p := f.raw[id*f.pageSize:]
	n := 1 + uint64(le.Uint32(p[12:]))
	if le.Uint64(p) != id || id+n > f.pages {
		return nil
	}
	f.used += n
	return p[:n*f.pageSize]
}

// bucket returns the values of a bucket, whose header names a page or is followed by an inline one.
func (f *boltFile) bucket(header []byte) (map[string][]byte, bool) {
	if len(header) < 16 {
		return nil, false
	}
	if root := le.Uint64(header); root != 0 {
		return leafValues(f.page(root), 0, false)
	}
	return leafValues(header[16:], 0, true)
}

// bucketFlag marks an element of a leaf page whose value is the header of a bucket.
const bucketFlag = 1

// leafValues returns the values of a leaf page. It fails unless all elements have the given flags
// and lie within the page without gaps. They must fill an inline page completely.
func leafValues(p []byte, flags uint32, inline bool) (map[string][]byte, bool) {
	if len(p) < boltPageHeader || le.Uint16(p[8:]) != boltLeaf {
		return nil, false
	}
	values, count, size := map[string][]byte{}, uint64(le.Uint16(p[10:])), uint64(len(p))
	at := boltPageHeader + 16*count
	for i := uint64(0); i < count && at <= size; i++ {
		e := boltPageHeader + 16*i
		keyEnd := at + uint64(le.Uint32(p[e+8:]))
		end := keyEnd + uint64(le.Uint32(p[e+12:]))
		if le.Uint32(p[e:]) != flags || e+uint64(le.Uint32(p[e+4:])) != at || end > size {
			return nil, false
		}
		values[string(p[at:keyEnd])], at = p[keyEnd:end], end
	}
	return values, uint64(len(values)) == count && (!inline || at == size)
}

// validFreeList reports whether p is a free list with room for exactly the pages that are not used.
func (f *boltFile) validFreeList(p []byte) bool {
	if p == nil || le.Uint16(p[8:]) != boltFree {
		return false
	}
	count := uint64(le.Uint16(p[10:]))
	return f.used+count == f.pages && boltPageHeader+8*count <= uint64(len(p))
}
