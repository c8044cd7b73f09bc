package view

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
)

// Fingerprint identifies the stored writes that make up a range, by their places in the history
// and their checksums. Ranges with equal fingerprints have equal content. It reads no data.
func (v *View) Fingerprint(d redoubt.DiskID, e redoubt.Extent) (sum [sha256.Size]byte, err error) {
	err = v.read(d, e, func(ctx context.Context, _ redoubt.Disk) error {
		pieces, err := v.Lookup(ctx, d, e)
		var b []byte
		for _, p := range pieces {
			if p.Kind != index.Data {
				continue
			}
			b = append(b, v.series(p.Ref.Epoch).UUID...)
			if p.Written != 0 { // Compaction moves it again and again, so it goes by its write.
				for _, st := range v.group.Lineage.Path(v.pos) {
					if st.From < p.Written && p.Written <= st.To {
						p.Ref.Epoch, p.Ref.Ordinal, p.Ref.Block, p.Ref.BlockOff = st.Epoch, uint64(p.Written), ship.NoBlock, 0
					}
				}
			}
			for _, n := range [...]uint64{p.Extent.Off, p.Extent.Len, uint64(p.Ref.Epoch), p.Ref.Ordinal,
				uint64(p.Ref.Block), uint64(p.Ref.BlockOff), uint64(p.Ref.Skip), uint64(p.Ref.Len), uint64(p.Ref.CRC)} {
				b = binary.AppendUvarint(b, n)
			}
		}
		sum = sha256.Sum256(b)
		return err
	})
	return sum, err
}
