package ship

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// Each skips the checksum of an entry that is a whole block, and that of a block that came in a
// verified frame. Damage must be found all the same.
func TestEachFindsDamageInWholeBlocks(t *testing.T) {
	data := bytes.Repeat([]byte{7}, blockTarget)
	encode := func(change func(*Delta)) []byte {
		d := build(t, CodecNone, []redoubt.Write{{LSN: 1, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: blockTarget}, Data: data, CRC: redoubt.Checksum(data)}})
		change(d)
		copy(d.raw, appendHead(nil, d))
		return d.raw
	}
	for name, raw := range map[string][]byte{
		"data": encode(func(d *Delta) { d.raw[d.headLen] ^= 1 }),
		"data, before the block was summed": encode(func(d *Delta) {
			d.raw[d.headLen] ^= 1
			d.blocks[0].CRC = redoubt.Checksum(d.raw[d.headLen:])
		}),
		"length of the entry": encode(func(d *Delta) { d.Entries[0].Extent.Len, d.Entries[0].DataLen = 512, 512 }),
	} {
		for _, received := range []bool{false, true} {
			d, err := Parse(raw)
			if err != nil {
				t.Fatal(name, err)
			}
			if received {
				err = d.verifySum(redoubt.Checksum(raw))
			}
			if err == nil {
				err = d.VerifyAll()
			}
			if !errors.Is(err, redoubt.ErrCorrupt) {
				t.Errorf("damaged %s, received %t: %v", name, received, err)
			}
		}
	}
}
