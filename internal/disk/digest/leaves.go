package digest

import (
	"encoding/binary"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// An entry of a table of leaves has the sums of a chunk's blocks, then what says whether they still
// hold, and then a trailer that ends with a CRC-32C.
const (
	leafCount    = compare.ChunkSize / compare.LeafSize
	leavesLen    = leafCount * len(compare.Sum{})
	trailerLen   = 16 // the cipher needs a multiple of that
	leavesSuffix = ".leaves1"

	// Leaves take 1% of a disk's size, so they are stored only while the file system has a part
	// of its size, and some bytes, free. Below two thirds of that they are deleted. A node has less
	// free, because it fills its spare space with blocks that it gives up first.
	hostPart   = 8
	nodePart   = 32
	leastSpare = 4 << 30
)

func leavesOf(dir string, d redoubt.DiskID, c *cryptfs.Cipher) table {
	return table{filepath.Join(dir, d.String()+leavesSuffix), d, c, true}
}

// getLeaves fills l.Sums, and returns the n bytes that were stored with them, or nil if there is no entry.
func (t table) getLeaves(chunk uint64, l *compare.Leaves, n int) (condition []byte) {
	b := make([]byte, leavesLen+n+trailerLen)
	if end := len(b) - 4; t.read(chunk, b) != nil || binary.LittleEndian.Uint32(b[end:]) != checksum(chunk, b[:end]) {
		return nil
	}
	for i := range l.Sums {
		b = b[copy(l.Sums[i][:], b):]
	}
	return b[:n]
}

// putLeaves stores the leaves of a chunk that has this sum, if that is worthwhile. It ignores errors,
// because the condition of an older entry no longer holds where that entry is outdated.
func (t table) putLeaves(chunk uint64, sum compare.Sum, l *compare.Leaves, condition []byte, part uint64) {
	if l.Sums[0].IsZero() || sum == compare.ZeroSum() {
		return
	}
	if !shrink(filepath.Dir(t.path), part) {
		return
	}
	b := make([]byte, 0, leavesLen+len(condition)+trailerLen)
	for i := range l.Sums {
		b = append(b, l.Sums[i][:]...)
	}
	b = append(append(b, condition...), make([]byte, trailerLen-4)...)
	_ = t.write(chunk, binary.LittleEndian.AppendUint32(b, checksum(chunk, b)))
}

// Shrink deletes a node's leaves in dir if its file system needs the space.
func Shrink(dir string) { shrink(dir, nodePart) }

// shrink also reports whether there is room for more.
func shrink(dir string, part uint64) (room bool) {
	free, size, err := vfs.Space(dir)
	spare := max(size/part, leastSpare)
	if err == nil && free < spare/3*2 {
		files, _ := os.ReadDir(dir) // They are a cache, and the next call tries again.
		for _, f := range files {
			if filepath.Ext(f.Name()) == leavesSuffix {
				_ = os.Remove(filepath.Join(dir, f.Name()))
			}
		}
	}
	return err == nil && free >= spare
}

// withoutLeaves adapts the argument of Record to RecordLeaves.
func withoutLeaves(hash func() ([]compare.Sum, error)) func([]compare.Leaves) ([]compare.Sum, error) {
	return func(leaves []compare.Leaves) ([]compare.Sum, error) {
		clear(leaves)
		return hash()
	}
}
