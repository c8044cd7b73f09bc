package ship

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
)

func TestSalted(t *testing.T) {
	rng := seed(t)
	for n := range 20 {
		d := build(t, CodecS2, randomWrites(rng, 1, 1+n, 64<<10))
		copied := d.Salted()
		parsed, err := Parse(copied.Encoded())
		if err != nil || parsed.VerifyAll() != nil || parsed.VerifyBlocks() != nil || parsed.Sum() != copied.Sum() || !slices.Equal(parsed.Entries, d.Entries) {
			t.Fatal("the salted delta is invalid or has other writes:", err)
		}
		roomy := *d
		mem := bodies{ctx: t.Context(), share: &share{room: semaphore.NewWeighted(shareEach)}}
		roomy.raw = mem.take(d.size)
		roomy.mem = mem.last
		copy(roomy.raw, d.raw)
		salted := roomy.Salted()
		if !bytes.Equal(salted.Encoded(), copied.Encoded()) {
			t.Fatal("salting in place gives another encoding")
		}
		if &salted.raw[salted.headLen-1] != &roomy.raw[d.headLen-1] {
			t.Fatal("the blocks of a received delta were moved")
		}
		if d.Move(redoubt.Position{Epoch: d.Epoch, LSN: 99}, 1); d.Salted().Sum() == copied.Sum() {
			t.Fatal("the same data at another LSN has the same checksum")
		}
	}
}

// A copy that is sent again reads the disk again, where a block with its own CRC may have changed.
func TestSaltTellsChecksummedBlocksApart(t *testing.T) {
	withData := func(fill byte) *Delta {
		data := bytes.Repeat([]byte{fill}, 4092)
		data = binary.LittleEndian.AppendUint32(data, redoubt.Checksum(data))
		return build(t, CodecNone, []redoubt.Write{{LSN: 1, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4096}, Data: data, CRC: redoubt.Checksum(data)}})
	}
	if a, b := withData(1), withData(2); a.Sum() != b.Sum() || a.Salted().Sum() == b.Salted().Sum() {
		t.Error("want equal checksums without the salt, and different ones with it")
	}
}
