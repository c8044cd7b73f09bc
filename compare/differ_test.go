package compare

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
)

// patterned is one disk whose chunks begin with their number and are otherwise zeros, apart from
// some flipped bits. It is both Disks and a Store.
type patterned struct {
	disk    redoubt.Disk
	flipped []uint64 // offsets of the bytes
	before  func(off uint64) error
}

func (p *patterned) ReadCurrent(_ redoubt.DiskID, b []byte, off uint64) error {
	if p.before != nil {
		if err := p.before(off); err != nil {
			return err
		}
	}
	clear(b)
	for at := (off + ChunkSize - 1) / ChunkSize * ChunkSize; at < off+uint64(len(b)); at += ChunkSize {
		b[at-off] = byte(at/ChunkSize) | 1
	}
	for _, at := range p.flipped {
		if at >= off && at < off+uint64(len(b)) {
			b[at-off] ^= 0x10
		}
	}
	return nil
}

func (p *patterned) NextData(_ redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	return redoubt.Extent{Off: from, Len: p.disk.Size - from}, from < p.disk.Size
}

func (p *patterned) OpenImage(context.Context, pki.Identity, Ask) (Image, error) {
	return patternedImage{p}, nil
}

func (p *patterned) Note(context.Context, pki.Identity, redoubt.GroupID, Record) error { return nil }

type patternedImage struct{ p *patterned }

func (i patternedImage) Position() redoubt.Position { return redoubt.Position{Epoch: 1} }
func (i patternedImage) Disks() []redoubt.Disk      { return []redoubt.Disk{i.p.disk} }
func (i patternedImage) Close() error               { return nil }

func (i patternedImage) Read(_ context.Context, d redoubt.DiskID, b []byte, off uint64) error {
	return i.p.ReadCurrent(d, b, off)
}

func (i patternedImage) NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool, error) {
	e, ok := i.p.NextData(d, from)
	return e, ok, nil
}

// forward copies one direction of a link that delays everything, and has no limit on its rate.
func forward(to, from net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 1<<12)
	go func() {
		defer to.Close()
		for p := range packets {
			time.Sleep(time.Until(p.due))
			_, _ = to.Write(p.data)
		}
	}()
	defer close(packets)
	for buf := make([]byte, 64<<10); ; {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		packets <- packet{slices.Clone(buf[:n]), time.Now().Add(delay)}
	}
}

const roundTrip = 80 * time.Millisecond

// overLongLink runs test in simulated time, with a Differ that is open at a server.
func overLongLink(t *testing.T, here, there *patterned, test func(*testing.T, *Differ)) {
	synctest.Test(t, func(t *testing.T) {
		client, near := net.Pipe()
		far, server := net.Pipe()
		var wg sync.WaitGroup
		defer time.Sleep(time.Minute) // for the packets that are under way
		defer wg.Wait()
		wg.Go(func() { forward(far, near, roundTrip/2) })
		wg.Go(func() { forward(near, far, roundTrip/2) })
		wg.Go(func() { NewServer(there, slog.New(slog.DiscardHandler)).serve(server, pki.Identity{}) })
		c, err := NewClient(t.Context(), client)
		noErr(t, err)
		defer c.Close()
		f := &Differ{Client: c, Group: "g", Disks: here}
		noErr(t, f.Open())
		test(t, f)
	})
}

func TestDifferFindsEachBitWithoutWaitingForEachWindow(t *testing.T) {
	const size = 40*differData*ChunkSize + LeafSize + 512
	disk, rng := redoubt.Disk{ID: 1, Size: size}, seeded.Rand(t)
	here, there := &patterned{disk: disk}, &patterned{disk: disk}
	here.flipped = []uint64{0, differData*ChunkSize - 1, (differData + 1) * ChunkSize, size/2 + rng.Uint64N(size/4), size - 1}
	var readThere atomic.Int64
	there.before = func(uint64) error { readThere.Add(1); return nil }
	overLongLink(t, here, there, func(t *testing.T, f *Differ) {
		var found, want []redoubt.Extent
		began, passed := time.Now(), uint64(0)
		noErr(t, f.Each(t.Context(), disk, 0, func(some []redoubt.Extent, upTo uint64) error {
			if upTo <= passed {
				t.Errorf("the window that ends at %d follows %d", upTo, passed)
			}
			found, passed = append(found, some...), upTo
			return nil
		}))
		for _, at := range here.flipped {
			want = append(want, redoubt.Extent{Off: at - at%LeafSize, Len: LeafSize}.Intersect(redoubt.Extent{Len: size}))
		}
		if !slices.Equal(found, want) || passed != size {
			t.Errorf("found %v up to %d, want %v", found, passed, want)
		}
		if trips := time.Since(began) / roundTrip; trips > 12 {
			t.Errorf("41 windows took %d round trips", trips)
		}
		if n := readThere.Load(); n != 40*differData/readAhead+1 {
			t.Errorf("the server has read %d times, so it has read some chunks again", n)
		}
	})
}

// A snapshot is closed when Each returns, and the next call uses the same connection.
func TestDifferStopsReadingAndContinues(t *testing.T) {
	disk := redoubt.Disk{ID: 1, Size: 6 * differData * ChunkSize}
	here := &patterned{disk: disk, flipped: []uint64{ChunkSize, 2*differData*ChunkSize + 5, disk.Size - 1}}
	var closed atomic.Bool
	here.before = func(uint64) error {
		if time.Sleep(30 * time.Millisecond); closed.Load() {
			t.Error("the disk is read after Each has returned")
		}
		return nil
	}
	overLongLink(t, here, &patterned{disk: disk}, func(t *testing.T, f *Differ) {
		stop, found := errors.New("enough"), 0
		for from := uint64(0); from < disk.Size; {
			closed.Store(false)
			err := f.Each(t.Context(), disk, from, func(some []redoubt.Extent, upTo uint64) error {
				found, from = found+len(some), upTo
				return stop
			})
			if closed.Store(true); !errors.Is(err, stop) {
				t.Fatal(err)
			}
			noErr(t, f.Open())
		}
		if found != len(here.flipped) {
			t.Errorf("%d blocks were found", found)
		}
	})
}

// The caller retries after ErrUnavailable, so that must not hide a lasting error.
func TestDifferReportsTheCause(t *testing.T) {
	disk := redoubt.Disk{ID: 1, Size: 4 * differData * ChunkSize}
	for _, side := range []Side{Local, Remote} {
		sides := map[Side]*patterned{Local: {disk: disk, flipped: []uint64{5}}, Remote: {disk: disk}}
		sides[side].before = func(off uint64) error {
			if off == 2*differData*ChunkSize {
				return redoubt.ErrCorrupt
			}
			return nil
		}
		overLongLink(t, sides[Local], sides[Remote], func(t *testing.T, f *Differ) {
			err := f.Each(t.Context(), disk, 0, func(_ []redoubt.Extent, upTo uint64) error {
				if upTo > 2*differData*ChunkSize {
					t.Errorf("side %d: a window that cannot be read counts as compared", side)
				}
				return nil
			})
			if !errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrUnavailable) {
				t.Errorf("side %d: %v", side, err)
			}
		})
	}
}

type slowPacer struct{}

func (slowPacer) Begin(context.Context, int64) (func(), error) {
	time.Sleep(500 * time.Millisecond)
	return func() {}, nil
}

// A snapshot may stay open for only four seconds, and must make progress on a busy host too.
func TestWindowsEndSoonUnderAPacer(t *testing.T) {
	disk := redoubt.Disk{ID: 1, Size: differData * ChunkSize}
	overLongLink(t, &patterned{disk: disk}, &patterned{disk: disk}, func(t *testing.T, f *Differ) {
		f.Pacer = slowPacer{}
		noErr(t, f.Open())
		last := time.Now()
		noErr(t, f.Each(t.Context(), disk, 0, func([]redoubt.Extent, uint64) error {
			if took := time.Since(last); took < 500*time.Millisecond || took > time.Second {
				t.Errorf("a window took %s", took)
			}
			last = time.Now()
			return nil
		}))
	})
}
