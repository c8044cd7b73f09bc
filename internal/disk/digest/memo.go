package digest

import (
	"context"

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
}

// Sum returns the stored sum if it is of the same writes.
func (m Memo) Sum(d redoubt.Disk, chunk uint64) (compare.Sum, bool) {
	e, err := tableOf(m.Dir, d.ID, m.Cipher).get(chunk)
	if err != nil {
		return compare.Sum{}, false
	}
	tag, err := m.Fingerprint(d.ID, extentOf(d, chunk))
	return e.sum, err == nil && tag == e.tag
}

// Record stores the sums that hash returns.
func (m Memo) Record(_ context.Context, d redoubt.Disk, from, _ uint64, hash func() ([]compare.Sum, error)) error {
	sums, err := hash()
	if err != nil {
		return err
	}
	for i, sum := range sums {
		chunk := from + uint64(i)
		if tag, err := m.Fingerprint(d.ID, extentOf(d, chunk)); err == nil {
			_ = tableOf(m.Dir, d.ID, m.Cipher).put(chunk, entry{sum, tag}) // without it, the chunk is read again
		}
	}
	return nil
}
