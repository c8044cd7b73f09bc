package ship

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// samplePack has long zeros, and then two versions of a sector within them and one beyond them.
func samplePack(t testing.TB) *Delta {
	b := NewPackBuilder("g", 2, NewCompressor(CodecZstd))
	write := func(l, until redoubt.LSN, off uint64) error {
		data := bytes.Repeat([]byte{byte(l)}, 512)
		return b.Add(&Entry{LSN: l, Kind: redoubt.KindWrite, Disk: 1, Extent: redoubt.Extent{Off: off, Len: 512}, CRC: redoubt.Checksum(data)}, until, data)
	}
	err := errors.Join(b.Add(&Entry{LSN: 3, Kind: redoubt.KindZero, Disk: 1, Extent: redoubt.Extent{Len: 1 << 20}}, 5, nil),
		write(5, 9, 4096), write(9, 0, 4096), write(2, 0, 8<<20))
	d, finishErr := b.Finish()
	if err := errors.Join(err, finishErr); err != nil {
		t.Fatal(err)
	}
	return d
}

func TestPack(t *testing.T) {
	d := samplePack(t)
	if _, err := Parse(d.Encoded()); err == nil {
		t.Error("a pack is accepted as a host's delta")
	}
	if d.First != 2 || d.Last != 9 || d.Entries[2].Block == d.Entries[3].Block {
		t.Errorf("the LSNs are %d to %d, and the entries %+v", d.First, d.Last, d.Entries)
	}
	if got := d.Around(redoubt.Extent{Off: 8192, Len: 512}); len(got) != 3 || got[0].LSN != 3 {
		t.Errorf("the entries around a sector of the zeros are %+v", got)
	}
	if e := &d.Entries[1]; e.SeenAt(4) || !e.SeenAt(5) || !e.SeenAt(8) || e.SeenAt(9) {
		t.Errorf("entry %+v is not seen exactly from LSN 5 to 8", e)
	}
}

func TestPackMustBeSorted(t *testing.T) {
	b := NewPackBuilder("g", 1, NewCompressor(CodecNone))
	for _, off := range []uint64{512, 0} {
		if err := b.Add(&Entry{LSN: 1, Kind: redoubt.KindZero, Disk: 1, Extent: redoubt.Extent{Off: off, Len: 512}}, 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := b.Finish(); !errors.Is(err, redoubt.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}
