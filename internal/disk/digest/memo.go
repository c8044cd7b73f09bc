package digest

import (
	"context"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
)

// Memo is the compare.Digests of one recovery point. All points of a group share its Dir, and
// any number of Memos may use it at once: an entry that two of them tear fails its checksum.
type Memo struct {
	Dir string
	// Cipher encrypts the stored sums, unless it is nil.
	Cipher *cryptfs.Cipher
	// Fingerprint identifies the writes that make up a range of the point.
	Fingerprint func(d redoubt.DiskID, e redoubt.Extent) (Tag, error)
	// BlockFingerprints does that for each 4 KiB block of the range.
	BlockFingerprints func(d redoubt.DiskID, e redoubt.Extent) ([]uint64, error)
}

// leafTagLen is the length of a block's fingerprint.
const leafTagLen = 8

// Sum returns the stored sum if it is of the same writes.
func (m Memo) Sum(d redoubt.Disk, chunk uint64) (compare.Sum, bool) {
	e, err := tableOf(m.Dir, d.ID, m.Cipher).get(chunk)
	if err != nil {
		return compare.Sum{}, false
	}
	tag, err := m.Fingerprint(d.ID, extentOf(d, chunk))
	return e.sum, err == nil && tag == e.tag
}

// Leaves returns the stored sums of those blocks of a chunk that are of the same writes.
func (m Memo) Leaves(d redoubt.Disk, chunk uint64) (l compare.Leaves) {
	m.loadLeaves(d, chunk, &l)
	return l
}

// loadLeaves fills l, and returns the tags of the chunk's blocks, or nil if they are unknown.
func (m Memo) loadLeaves(d redoubt.Disk, chunk uint64, l *compare.Leaves) (tags []byte) {
	fingerprints, err := m.BlockFingerprints(d.ID, extentOf(d, chunk))
	if err != nil {
		return nil
	}
	tags = make([]byte, leafCount*leafTagLen)
	stored := leavesOf(m.Dir, d.ID, m.Cipher).getLeaves(chunk, l, len(tags))
	for i, tag := range fingerprints {
		binary.LittleEndian.PutUint64(tags[i*leafTagLen:], tag)
		if stored != nil && binary.LittleEndian.Uint64(stored[i*leafTagLen:]) == tag {
			l.Known.Set(i)
		}
	}
	return tags
}

// Record stores the sums that hash returns.
func (m Memo) Record(ctx context.Context, d redoubt.Disk, from, to uint64, hash func() ([]compare.Sum, error)) error {
	return m.RecordLeaves(ctx, d, from, to, withoutLeaves(hash))
}

// RecordLeaves implements compare.LeafDigests.
func (m Memo) RecordLeaves(_ context.Context, d redoubt.Disk, from, to uint64, hash func([]compare.Leaves) ([]compare.Sum, error)) error {
	leaves, tags := make([]compare.Leaves, to-from), make([][]byte, to-from)
	for i := range leaves {
		tags[i] = m.loadLeaves(d, from+uint64(i), &leaves[i])
	}
	sums, err := hash(leaves)
	if err != nil {
		return err
	}
	for i, sum := range sums {
		chunk := from + uint64(i)
		if tag, err := m.Fingerprint(d.ID, extentOf(d, chunk)); err == nil && tags[i] != nil {
			_ = tableOf(m.Dir, d.ID, m.Cipher).put(chunk, entry{sum, tag}) // without it, the chunk is read again
			leavesOf(m.Dir, d.ID, m.Cipher).putLeaves(chunk, sum, &leaves[i], tags[i], nodePart)
		}
	}
	return nil
}
