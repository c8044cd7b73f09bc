package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// testDisk is a sparse disk in memory. Like a view, it derives fingerprints from the identity of
// writes, and not from their content.
type testDisk struct {
	size   uint64
	blocks map[uint64]testBlock // by offset
	sorted []uint64
	writes uint64
	read   uint64
	random *rand.ChaCha8
}

type testBlock struct {
	data  []byte
	write uint64
}

func newDisk(size uint64) *testDisk {
	return &testDisk{size: size, blocks: map[uint64]testBlock{}, random: rand.NewChaCha8([32]byte{})}
}

// write stores whole blocks.
func (d *testDisk) write(off uint64, data []byte) {
	d.writes++
	for b := range slices.Chunk(data, blockSize) {
		if _, ok := d.blocks[off]; !ok {
			i, _ := slices.BinarySearch(d.sorted, off)
			d.sorted = slices.Insert(d.sorted, i, off)
		}
		d.blocks[off] = testBlock{b, d.writes}
		off += blockSize
	}
}

// scramble writes incompressible data, and returns it.
func (d *testDisk) scramble(off uint64, n int) []byte {
	data := make([]byte, n)
	_, _ = d.random.Read(data) // never fails
	d.write(off, data)
	return data
}

func (d *testDisk) trim(e redoubt.Extent) {
	for _, off := range d.within(e) {
		delete(d.blocks, off)
	}
	d.sorted = slices.DeleteFunc(d.sorted, func(off uint64) bool { return off >= e.Off && off < e.End() })
}

func (d *testDisk) clone() *testDisk {
	c := newDisk(d.size)
	for _, off := range d.sorted {
		c.blocks[off] = d.blocks[off]
	}
	c.sorted = slices.Clone(d.sorted)
	return c
}

func (d *testDisk) within(e redoubt.Extent) []uint64 {
	from, _ := slices.BinarySearch(d.sorted, e.Off/blockSize*blockSize)
	to, _ := slices.BinarySearch(d.sorted, e.End())
	return d.sorted[from:to]
}

func (d *testDisk) Disks() []redoubt.Disk { return []redoubt.Disk{{ID: 1, Name: "data", Size: d.size}} }

func (d *testDisk) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	rest := redoubt.Extent{Off: from, Len: d.size - from}
	if all := d.within(rest); len(all) > 0 {
		return redoubt.Extent{Off: all[0], Len: blockSize}.Intersect(rest), true, nil
	}
	return redoubt.Extent{}, false, nil
}

func (d *testDisk) ReadAt(_ redoubt.DiskID, p []byte, off uint64) error {
	d.read += uint64(len(p))
	clear(p)
	for _, at := range d.within(redoubt.Extent{Off: off, Len: uint64(len(p))}) {
		from := max(at, off)
		copy(p[from-off:], d.blocks[at].data[from-at:])
	}
	return nil
}

func (d *testDisk) Fingerprint(_ redoubt.DiskID, e redoubt.Extent) ([sha256.Size]byte, error) {
	var b []byte
	for _, off := range d.within(e) {
		b = binary.AppendUvarint(binary.AppendUvarint(b, off), d.blocks[off].write)
	}
	return sha256.Sum256(b), nil
}

// expect fails unless an archived point has the disk's content.
func (d *testDisk) expect(t *testing.T, a *Archive, p Point) {
	t.Helper()
	r := a.Open(t.Context(), p)
	defer func() { must(t, r.Close()) }()
	var got, want int
	must(t, r.EachData(t.Context(), 1, func(off uint64, data []byte) error {
		original := make([]byte, len(data))
		must(t, d.ReadAt(1, original, off))
		if got += (len(data) + blockSize - 1) / blockSize; !bytes.Equal(data, original) {
			t.Fatalf("point %s differs in %d bytes at %d", p.Position, len(data), off)
		}
		return nil
	}))
	for _, b := range d.blocks {
		if !bytes.Equal(b.data, zeroBlock[:]) {
			want++
		}
	}
	if got != want {
		t.Fatalf("point %s has %d blocks, want %d", p.Position, got, want)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
