package export

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// image is a Base that holds its bytes.
type image []byte

func (m image) ReadAt(p []byte, off uint64) error { copy(p, m[off:]); return nil }

func openTest(t *testing.T, dir string, base image) *Overlay {
	t.Helper()
	o, err := openOverlayFor(t, filepath.Join(dir, "disk"), base, uint64(len(base)))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// TestOverlayFollowsModel writes and zeroes at random, reopens now and then,
// and compares the whole disk with a plain byte slice.
func TestOverlayFollowsModel(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	base := make(image, 1<<20-512) // the last block is not whole
	for i := range base {
		base[i] = byte(rng.Uint32())
	}
	model := bytes.Clone(base)
	dir := t.TempDir()
	o := openTest(t, dir, base)
	for step := range 2000 {
		e := redoubt.Extent{Off: uint64(rng.IntN(len(base)/512)) * 512}
		e.Len = min(uint64(len(base))-e.Off, uint64(1+rng.IntN(40))*512)
		switch rng.IntN(10) {
		case 0:
			if err := o.Zero(e, true); err != nil {
				t.Fatal(err)
			}
			clear(model[e.Off:e.End()])
		case 1:
			if err := o.Sync(); err != nil {
				t.Fatal(err)
			}
			if step%5 == 0 {
				if err := o.Close(); err != nil {
					t.Fatal(err)
				}
				o = openTest(t, dir, base)
			}
		default:
			p := make([]byte, e.Len)
			for i := range p {
				p[i] = byte(rng.Uint32())
			}
			write := o.WriteAt
			if step%2 == 0 {
				write = func(p []byte, off uint64) error { return o.WritevAt([][]byte{p[:100], p[100:]}, off) }
			}
			if err := write(p, e.Off); err != nil {
				t.Fatal(err)
			}
			copy(model[e.Off:], p)
		}
		if step%100 == 0 {
			got := make([]byte, len(base))
			if err := o.ReadAt(got, 0); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, model) {
				t.Fatalf("step %d: the disk differs from the model", step)
			}
		}
	}
	if err := o.ReadAt(make([]byte, 2), uint64(len(base)-1)); !errors.Is(err, redoubt.ErrOutOfRange) {
		t.Errorf("read over the end: %v", err)
	}
	if err := o.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestOverlayForgetsWhatWasNotSynced shows that the log, not the data file,
// decides which blocks are the overlay's own.
func TestOverlayForgetsWhatWasNotSynced(t *testing.T) {
	base := make(image, 64<<10)
	dir := t.TempDir()
	o := openTest(t, dir, base)
	ones := bytes.Repeat([]byte{1}, overlayBlock)
	if err := errors.Join(o.WriteAt(ones, 0), o.Sync(), o.WriteAt(ones, overlayBlock), o.Close()); err != nil {
		t.Fatal(err)
	}
	o = openTest(t, dir, base)
	defer o.Close()
	got := make([]byte, 2*overlayBlock)
	if err := o.ReadAt(got, 0); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got[:overlayBlock], ones) || !bytes.Equal(got[overlayBlock:], base[:overlayBlock]) {
		t.Error("the synced block must be the overlay's, the other the base's")
	}
}

func TestAllocLogStopsAtDamage(t *testing.T) {
	dir := t.TempDir()
	base := make(image, 64<<10)
	o := openTest(t, dir, base)
	ones := bytes.Repeat([]byte{1}, overlayBlock)
	if err := errors.Join(o.WriteAt(ones, 0), o.Sync(), o.WriteAt(ones, 8*overlayBlock), o.Sync(), o.Close()); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "disk.alloc")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lastBatch := len(b) - batchHeader - batchRun
	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 0x10
		own, _, err := parseRuns(flipped)
		switch {
		case i < lastBatch && err == nil:
			t.Fatalf("a flipped bit in byte %d, below a good batch, goes unnoticed", i)
		case i >= lastBatch && (err != nil || !slices.Equal(own, []blockRun{{0, 1}})):
			t.Fatalf("a flipped bit in byte %d of the last batch: %v, blocks %v; want it cut off", i, err, own)
		}
	}
}

func parseRuns(log []byte) (runs []blockRun, end int64, err error) {
	end, err = parseAllocLog(log, 0, func(b logBatch) { runs = append(runs, b.runs...) })
	return runs, end, err
}

func FuzzParseAllocLog(f *testing.F) {
	f.Add(appendPage(logOrigin{1, 7}.header(), pageBlocks, slices.Repeat([]blockRun{{pageBlocks, pageBlocks + 3}}, bitmapRuns)))
	f.Add(logBatch{runs: []blockRun{{1, 3}}, base: 9}.appendTo(logOrigin{1, 7}.header(), laterHeader))
	f.Add(withPartial(logOrigin{}.header(), []partialBlock{{5, 0xfe}}))
	f.Add(withPartial(logOrigin{1, 7}.header(), []partialBlock{{5, 0xfe}}))
	f.Add([]byte{5, 9: 1, 15: 0}) // As a batch's body, it has a mask with a ninth sector.
	f.Add([]byte(allocMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		logs := [][]byte{b}
		for _, magic := range []string{batchMagic, bitmapMagic, skipMagic, partialMagic} { // Mutations rarely keep a checksum valid.
			logs = append(logs, appendLogBatch(logOrigin{}.header(), magic, allocHeader, b))
		}
		for _, log := range logs {
			end, err := parseAllocLog(log, 0, func(batch logBatch) {
				if slices.ContainsFunc(batch.runs, func(r blockRun) bool { return r.end > allocMaxBlock }) ||
					slices.ContainsFunc(batch.partial, func(p partialBlock) bool { return p.block >= allocMaxBlock || p.missing == 0 }) {
					t.Errorf("an invalid batch was accepted: %+v", batch)
				}
			})
			if err == nil && end > int64(len(log)) {
				t.Errorf("the log ends at byte %d of %d", end, len(log))
			}
		}
	})
}

// hasWritten reports whether a client has written to any of n bytes at off.
func (o *Overlay) hasWritten(off, n uint64) bool {
	_, ok := o.find(written, blocksOf(off, n))
	return ok
}
