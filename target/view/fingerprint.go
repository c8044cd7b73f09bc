package view

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"hash/crc64"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
)

// Fingerprint identifies the stored writes that make up a range, by their places in the history
// and their checksums. Ranges with equal fingerprints have equal content. It reads no data.
func (v *View) Fingerprint(d redoubt.DiskID, e redoubt.Extent) (sum [sha256.Size]byte, err error) {
	err = v.identify(d, e, e.Len, func(b []byte) { sum = sha256.Sum256(b) })
	return sum, err
}

// ShortFingerprints is a quicker Fingerprint, for each unit bytes of a range.
func (v *View) ShortFingerprints(d redoubt.DiskID, e redoubt.Extent, unit uint64) (sums []uint64, err error) {
	table := crc64.MakeTable(crc64.ECMA)
	err = v.identify(d, e, unit, func(b []byte) { sums = append(sums, crc64.Checksum(b, table)) })
	return sums, err
}

// identify passes to use what identifies each unit bytes of a range.
func (v *View) identify(d redoubt.DiskID, e redoubt.Extent, unit uint64, use func([]byte)) error {
	return v.read(d, e, func(ctx context.Context, _ redoubt.Disk) error {
		pieces, err := v.Lookup(ctx, d, e)
		var b []byte
		for _, p := range pieces {
			for from := p.Extent.Off; from < p.Extent.End(); {
				unitEnd := min(from+unit-(from-e.Off)%unit, e.End())
				to := min(unitEnd, p.Extent.End())
				if b, from = v.appendIdentity(b, clip(p, from, to)), to; to == unitEnd {
					use(b)
					b = b[:0]
				}
			}
		}
		return err
	})
}

// appendIdentity appends what identifies the data of a piece. Zeros need nothing.
func (v *View) appendIdentity(b []byte, p index.Piece) []byte {
	if p.Kind != index.Data {
		return b
	}
	b = append(b, v.series(p.Ref.Epoch).UUID...)
	if at, packed := v.group.Lineage.WriteAt(v.pos, p.Written); packed { // Compaction moves it again and again, so it goes by its write.
		p.Ref.Epoch, p.Ref.Ordinal, p.Ref.Block, p.Ref.BlockOff = at.Epoch, uint64(at.LSN), ship.NoBlock, 0
	}
	for _, n := range [...]uint64{p.Extent.Off, p.Extent.Len, uint64(p.Ref.Epoch), p.Ref.Ordinal,
		uint64(p.Ref.Block), uint64(p.Ref.BlockOff), uint64(p.Ref.Skip), uint64(p.Ref.Len), uint64(p.Ref.CRC)} {
		b = binary.AppendUvarint(b, n)
	}
	return b
}
