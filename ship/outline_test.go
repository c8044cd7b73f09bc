package ship

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// flatOfAllKinds returns a delta, and what Rebuild takes.
func flatOfAllKinds(t testing.TB) (*Delta, []byte) {
	b, data := NewBuilder("g", 3, NewCompressor(CodecS2)), bytes.Repeat([]byte("data"), 128)
	put := func(k redoubt.Kind, disk redoubt.DiskID, off, n uint64, data []byte) error {
		return b.Put(k, disk, redoubt.Extent{Off: off, Len: n}, data, redoubt.Checksum(data))
	}
	err := errors.Join(b.Skip(7, 9, -5, 100),
		put(redoubt.KindWrite, 1, 1<<40, 512, data), b.Advance(10, 1<<60),
		put(redoubt.KindCopy, 2, 0, 512, data), put(redoubt.KindCopy, 2, 512, 1<<33, nil), b.Advance(11, 1<<60),
		put(redoubt.KindZero, 1, 4096, 512, nil), put(redoubt.KindBookmark, 0, 0, 0, []byte("name")),
		put(redoubt.KindResize, 1, 1<<41, 0, nil), put(redoubt.KindJoin, 3, 1<<20, 0, nil),
		put(redoubt.KindLeave, 2, 1<<34, 0, nil), put(redoubt.KindTrim, 2, 0, 1<<34, nil),
		b.Baseline(12, 1<<60, 99), b.Skip(13, 20, 1<<60, 1<<61))
	d, ferr := b.Finish()
	if err != nil || ferr != nil {
		t.Fatal(err, ferr)
	}
	flat := d.AppendOutline(nil)
	if err := d.Each(func(_ *Entry, data []byte) error { flat = append(flat, data...); return nil }); err != nil {
		t.Fatal(err)
	}
	return d, flat
}

func TestRebuildFromOutline(t *testing.T) {
	d, flat := flatOfAllKinds(t)
	got, err := Rebuild("g", len(d.Entries), flat, NewCompressor(CodecS2))
	if err != nil || !bytes.Equal(got.Encoded(), d.Encoded()) {
		t.Fatalf("another delta: %v", err)
	}
	for n := range flat {
		if _, err := Rebuild("g", len(d.Entries), flat[:n], NewCompressor(CodecS2)); !errors.Is(err, redoubt.ErrCorrupt) {
			t.Fatalf("cut at %d: %v", n, err)
		}
	}
}

func FuzzRebuild(f *testing.F) {
	d, flat := flatOfAllKinds(f)
	f.Add(len(d.Entries), flat)
	f.Fuzz(func(t *testing.T, entries int, flat []byte) {
		if d, err := Rebuild("g", entries, flat, NewCompressor(CodecS2)); err == nil && d.VerifyAll() != nil {
			t.Fatal(d.VerifyAll())
		}
	})
}
