package digest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// memDisk is one side of a comparison. It counts the bytes that are read.
type memDisk struct {
	data    []byte
	read    atomic.Int64
	digests compare.Digests
}

func (m *memDisk) ReadCurrent(_ redoubt.DiskID, p []byte, off uint64) error {
	m.read.Add(int64(copy(p, m.data[off:])))
	return nil
}

func (m *memDisk) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: uint64(len(m.data)) - from}, true
}

func (m *memDisk) Disks() []redoubt.Disk  { return []redoubt.Disk{{ID: 1, Size: uint64(len(m.data))}} }
func (*memDisk) Hold(redoubt.LSN) error   { return nil }
func (*memDisk) Newest() redoubt.Position { return redoubt.Position{Epoch: 1} }
func (*memDisk) Since(l redoubt.LSN, _ func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	return l, nil
}

// memPoint serves a memDisk.
type memPoint struct{ *memDisk }

func (p memPoint) OpenImage(context.Context, pki.Identity, compare.Ask) (compare.Image, error) {
	return p, nil
}
func (memPoint) Note(context.Context, pki.Identity, redoubt.GroupID, compare.Record) error {
	return nil
}
func (p memPoint) Position() redoubt.Position { return p.Newest() }
func (p memPoint) Digests() compare.Digests   { return p.digests }
func (memPoint) Close() error                 { return nil }

func (p memPoint) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e, ok := p.memDisk.NextData(d, from)
	return e, ok, nil
}

func (p memPoint) Read(_ context.Context, d redoubt.DiskID, b []byte, off uint64) error {
	return p.ReadCurrent(d, b, off)
}

// sites is a host with a Tracker, and a recovery point with an encrypted Memo.
type sites struct {
	*testing.T
	host, point memDisk
	dir         string
	tracker     *Tracker
	versions    []int // of the point's blocks
}

func newSites(t *testing.T, size int) *sites {
	s := &sites{T: t, dir: filepath.Join(t.TempDir(), "host"), versions: make([]int, size/compare.LeafSize+1)}
	if !shrink(filepath.Dir(s.dir), hostPart) {
		t.Skip("the file system has no space to spare")
	}
	s.host.data = bytes.Repeat([]byte{1}, size)
	s.point.data, s.tracker = bytes.Clone(s.host.data), open(t, s.dir, "")
	blocks := func(_ redoubt.DiskID, e redoubt.Extent) (sums []uint64, _ error) {
		for off := e.Off; off < e.End(); off += compare.LeafSize {
			sums = append(sums, uint64(s.versions[off/compare.LeafSize]))
		}
		return sums, nil
	}
	s.point.digests = Memo{Dir: t.TempDir(), Cipher: cryptfs.NewCipher(secret.NewKey()), BlockFingerprints: blocks,
		Fingerprint: func(_ redoubt.DiskID, e redoubt.Extent) (Tag, error) {
			sum := sha256.Sum256(fmt.Append(nil, s.versions[e.Off/compare.LeafSize:(e.End()+compare.LeafSize-1)/compare.LeafSize]))
			return Tag(sum[:tagLen]), nil
		}}
	s.expect(0, 0, size, size)
	return s
}

func (s *sites) writeHost(off int, p []byte) {
	s.tracker.Note(&redoubt.Write{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: uint64(off), Len: uint64(len(p))}})
	copy(s.host.data[off:], p)
}

// writePoint writes within one block.
func (s *sites) writePoint(off int, p []byte) {
	s.versions[off/compare.LeafSize]++
	copy(s.point.data[off:], p)
}

// expect compares the sites. A negative number of bytes is not checked.
func (s *sites) expect(generation uint32, differing uint64, hostReads, pointReads int) {
	s.Helper()
	c := compare.NewDirectClient(s.Context(), memPoint{&s.point}, pki.Identity{})
	defer c.Close()
	r, err := compare.Verify(s.Context(), c, compare.Options{Group: "g", Names: s.host.Disks, Disks: &s.host, Writes: &s.host, Now: time.Now, Digests: s.tracker.Since(generation), Stored: true})
	noErr(s.T, err)
	host, point := int(s.host.read.Swap(0)), int(s.point.read.Swap(0))
	if r.Differing != differing || hostReads >= 0 && (host != hostReads || point != pointReads) {
		s.Fatalf("%d blocks differ after reading %d and %d bytes, want %d after %d and %d", r.Differing, host, point, differing, hostReads, pointReads)
	}
}

func TestOnlyWrittenBlocksAreReadAgain(t *testing.T) {
	for _, size := range []int{2 << 20, 20 << 20} {
		s, rng := newSites(t, size), seeded.Rand(t)
		for round := range 3 {
			blocks := rng.Perm(size / compare.LeafSize)[:size/compare.LeafSize*3/100]
			for _, b := range blocks {
				p := bytes.Repeat([]byte{byte(2 + round)}, 512)
				s.writeHost(b*compare.LeafSize+1024, p)
				s.writePoint(b*compare.LeafSize+1024, p)
			}
			if round == 1 {
				noErr(t, s.tracker.Save("stamp"))
				s.tracker = open(t, s.dir, "stamp")
			}
			s.expect(0, 0, len(blocks)*compare.LeafSize, len(blocks)*compare.LeafSize)
		}
		s.tracker = open(t, s.dir, "stamp") // after a crash
		s.expect(0, 0, size, 0)
	}
}

func TestLostWritesAreFoundWithStoredLeaves(t *testing.T) {
	s := newSites(t, 3<<20-512)
	s.writeHost(8192, []byte{2})
	s.writePoint(3<<20-513, []byte{2})
	s.expect(0, 2, -1, -1)
}

// A sum that is partly made of stored leaves must not pass for a reading of the whole chunk.
func TestLeavesKeepTheirGeneration(t *testing.T) {
	s := newSites(t, 1<<20)
	s.host.data[0] = 2 // by another program
	s.tracker.SetGeneration(1)
	s.writeHost(8192, []byte{1})
	s.expect(0, 0, compare.LeafSize, 0)
	s.writeHost(8192, []byte{1})
	s.expect(1, 1, -1, -1)
}

// An older version has saved only that the chunk was written.
func TestChunkThatWasWrittenSomewhereIsReadWhole(t *testing.T) {
	s := newSites(t, 1<<20)
	s.writeHost(0, []byte{2})
	s.tracker.disks[1].Blocks = nil
	s.writeHost(8192, []byte{1})
	s.expect(0, 1, -1, -1)
}
