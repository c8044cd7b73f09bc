package seed

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// image is one disk in memory.
type image []byte

func (m image) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: uint64(len(m)) - from}, from < uint64(len(m))
}

func (m image) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	copy(p, m[off:])
	return nil
}

func sample(t testing.TB, size int) (image, []byte) {
	m := make(image, size)
	for i := size / 4; i < size; i++ {
		m[i] = byte(i % 251)
	}
	var file bytes.Buffer
	if err := Write(t.Context(), &file, Header{Group: "g", Written: time.Unix(1, 0), Disks: []redoubt.Disk{{ID: 1, Name: "a", Size: uint64(size)}}}, m); err != nil {
		t.Fatal(err)
	}
	return m, file.Bytes()
}

func verify(t testing.TB, file []byte) error {
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	return r.Verify(t.Context(), func(uint64) {})
}

func TestASeedHoldsTheDisk(t *testing.T) {
	want, file := sample(t, 12<<20+512)
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	got := make(image, len(want))
	for b, err := r.Next(); !errors.Is(err, io.EOF); b, err = r.Next() {
		d, bad := Parse(b, r.Deltas-1, r.Group, r.Disks)
		if err != nil || bad != nil {
			t.Fatal(err, bad)
		}
		to := redoubt.Position{Epoch: 7, LSN: 99}
		d.Move(to, 5)
		if d, err = ship.Parse(d.Encoded()); err != nil || d.Position() != to {
			t.Fatal("moved:", err)
		}
		if err := d.Each(func(e *ship.Entry, data []byte) error { copy(got[e.Extent.Off:], data); return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, want) || r.Deltas != 3 || r.Bytes != uint64(len(file)) {
		t.Errorf("other content, or %d deltas and %d of %d bytes", r.Deltas, r.Bytes, len(file))
	}
}

func TestEveryCutAndFlipIsFound(t *testing.T) {
	_, file := sample(t, 32<<10)
	if err := verify(t, file); err != nil {
		t.Fatal(err)
	}
	for i := range file {
		flipped := slices.Clone(file)
		flipped[i] ^= 1 << (i % 8)
		if verify(t, flipped) == nil || verify(t, file[:i]) == nil {
			t.Errorf("byte %d", i)
		}
	}
}

// With a baseline a seed would be a recovery point.
func TestASeedHoldsNothingButContent(t *testing.T) {
	zero := func(lsn redoubt.LSN, d redoubt.DiskID, n uint64) func(*ship.Builder) error {
		return func(b *ship.Builder) error {
			return b.Add(&redoubt.Write{LSN: lsn, Kind: redoubt.KindZero, Disk: d, Extent: redoubt.Extent{Len: n}})
		}
	}
	for name, fill := range map[string]func(*ship.Builder) error{
		"sound": zero(1, 1, 512), "out of order": zero(2, 1, 512), "another disk": zero(1, 2, 512), "beyond the end": zero(1, 1, 1024),
		"baseline": func(b *ship.Builder) error { return b.Baseline(1, 1, 1) },
	} {
		b := ship.NewBuilder("g", 1, ship.NewCompressor(ship.CodecS2))
		if err := fill(b); err != nil {
			t.Fatal(err)
		}
		d, err := b.Finish()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Parse(d.Encoded(), 0, "g", []redoubt.Disk{{ID: 1, Size: 512}}); errors.Is(err, redoubt.ErrCorrupt) == (name == "sound") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzSeed(f *testing.F) {
	_, file := sample(f, 32<<10)
	f.Add(file)
	f.Fuzz(func(t *testing.T, file []byte) {
		if err := verify(t, file); err != nil && !errors.Is(err, redoubt.ErrCorrupt) && !errors.Is(err, redoubt.ErrInvalid) && !errors.Is(err, redoubt.ErrVersion) {
			t.Error(err)
		}
	})
}
