package compare

import (
	"context"
	"net"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

func (w *world) dial() *Client {
	conn, err := net.Dial("tcp", w.addr)
	noErr(w.t, err)
	c, err := NewClient(w.t.Context(), conn)
	noErr(w.t, err)
	w.t.Cleanup(c.Close)
	return c
}

// The parts of a comparison together cover every chunk exactly once.
func TestPartsFindEachDifferenceOnce(t *testing.T) {
	w := newWorld(t, 12*ChunkSize+512, smallDisk)
	var want, found []DiskExtent
	for _, d := range w.disks {
		for c := range chunks(d.Size) {
			w.now[d.ID][c*chunkLeafs] = &block{1}
			want = append(want, DiskExtent{d.ID, redoubt.Extent{Off: c * ChunkSize, Len: min(LeafSize, d.Size-c*ChunkSize)}})
		}
	}
	o, c := w.options(), w.dial()
	o.OnDiffer = func(x DiskExtent) { found = append(found, x) }
	parts := 0
	for p := (Part{}); !p.Done; parts++ {
		var err error
		p, err = VerifyPart(t.Context(), c, o, p.Next, 5*ChunkSize)
		noErr(t, err)
		if !p.Root.IsZero() {
			t.Errorf("part %d claims a root", parts)
		}
	}
	if parts < 3 || !slices.Equal(found, want) {
		t.Errorf("%d parts found %v, want %v", parts, found, want)
	}
}

// allHoles is a file system that reports no data anywhere.
type allHoles struct{ Disks }

func (allHoles) NextData(redoubt.DiskID, uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{}, false
}

// One sample that finds data in a hole makes the comparison read all later holes.
func TestDataInHolesIsFound(t *testing.T) {
	w := newWorld(t, 16*ChunkSize)
	w.now[1][8*chunkLeafs], w.now[1][11*chunkLeafs] = &block{1}, &block{2}
	for stride, want := range map[uint64]uint64{0: 0, 8: 2} {
		o := w.options()
		o.Disks, o.HoleStride = allHoles{w}, stride
		p, err := VerifyPart(t.Context(), w.dial(), o, Place{}, 0)
		if err != nil || p.Differing != want {
			t.Errorf("stride %d: %d blocks differ, want %d: %v", stride, p.Differing, want, err)
		}
	}
}

// Holes cost one request for every 4 GiB, not one for every 64 MiB.
func TestHolesTakeFewRequests(t *testing.T) {
	want := 16
	if testing.Short() {
		want = 2
	}
	w := newWorld(t, uint64(want)*4<<30)
	o, windows := w.options(), 0
	o.Progress = func(_, _ uint64) { windows++ }
	_, err := w.verify(t.Context(), o)
	if err != nil || windows != want {
		t.Errorf("%d windows: %v", windows, err)
	}
}

// readableWorld is a store that lets clients read.
type readableWorld struct{ *world }

type readableImage struct{ Image }

func (readableImage) Readable() bool { return true }

func (w readableWorld) OpenImage(ctx context.Context, peer pki.Identity, a Ask) (Image, error) {
	im, err := w.world.OpenImage(ctx, peer, a)
	return readableImage{im}, err
}

func TestReadIsRefusedUnlessTheImageAllowsIt(t *testing.T) {
	w := newWorld(t, smallDisk)
	w.write(seeded.Rand(t), 50, smallDisk)
	w.ship(0)
	x := DiskExtent{1, redoubt.Extent{Off: ChunkSize, Len: MaxRead}}
	want := make([]byte, MaxRead)
	noErr(t, w.ReadCurrent(1, want, ChunkSize))
	for name, tc := range map[string]struct {
		store Store
		x     DiskExtent
		ok    bool
	}{
		"allowed":      {readableWorld{w}, x, true},
		"not allowed":  {w, x, false},
		"too long":     {readableWorld{w}, DiskExtent{1, redoubt.Extent{Len: MaxRead + 1}}, false},
		"past the end": {readableWorld{w}, DiskExtent{1, redoubt.Extent{Off: smallDisk, Len: 1}}, false},
	} {
		c := NewDirectClient(t.Context(), tc.store, pki.Identity{Role: pki.RoleSource, Name: "s1"})
		_, err := c.Open(Ask{Group: "g", UUID: "u"})
		noErr(t, err)
		if got, err := c.Read(0, tc.x); tc.ok != (err == nil) || tc.ok && !slices.Equal(got, want) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
		c.Close()
	}
}

// A block with a write that has not arrived is skipped and named, and can be compared alone later.
func TestSkippedBlockIsComparedLater(t *testing.T) {
	w := newWorld(t, smallDisk)
	w.write(seeded.Rand(t), 10, ChunkSize)
	w.ship(0)
	x := redoubt.Write{LSN: 11, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: 2 * ChunkSize, Len: 512}, Data: make([]byte, 512)}
	w.now[1][2*chunkLeafs] = &block{LeafSize - 1: 1} // damage in the block, outside the write
	w.now.write(x)
	w.log = append(w.log, x)
	o := w.options()
	p, err := VerifyPart(t.Context(), w.dial(), o, Place{}, 0)
	if err != nil || p.Differing != 0 || !p.Behind || len(p.Skipped) != 1 {
		t.Fatalf("%+v: %v", p, err)
	}
	w.ship(0)
	o.Only = p.Skipped
	if p, err = VerifyPart(t.Context(), w.dial(), o, Place{}, 0); err != nil || p.Differing != 1 || p.ReadBytes != ChunkSize {
		t.Errorf("%+v: %v", p, err)
	}
}
