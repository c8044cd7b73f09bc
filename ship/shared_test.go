package ship

import (
	"bytes"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestOnlyWritesCopiesUncompressedData(t *testing.T) {
	data := bytes.Repeat([]byte{7}, 4096)
	b := NewBuilder("g", 1, NewCompressor(CodecNone))
	if err := b.Add(&redoubt.Write{LSN: 1, Time: 1, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4096}, Data: data, CRC: redoubt.Checksum(data)}); err != nil {
		t.Fatal(err)
	}
	d, err := b.Finish()
	if err != nil {
		t.Fatal(err)
	}
	own, ownErr := d.Writes()
	shared, err := d.SharedWrites()
	if err != nil || ownErr != nil || !bytes.Equal(shared[0].Data, data) {
		t.Fatal("cannot read the write back:", err, ownErr)
	}
	clear(d.raw)
	if !bytes.Equal(own[0].Data, data) || !isZero(shared[0].Data) {
		t.Error("Writes must copy the data, and SharedWrites must not")
	}
}
