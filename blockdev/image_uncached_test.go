package blockdev

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

// groupOnImage opens a group whose disk 1 is a new image file.
func groupOnImage(t *testing.T, size uint64) (*Group, *Image) {
	t.Helper()
	im, err := OpenImage(newImage(t, int64(size)), size)
	if err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(t.TempDir(), journalOptions(vfs.OS))
	if err != nil {
		t.Fatal(err)
	}
	g, err := OpenGroup(j, []Member{{Disk: redoubt.Disk{ID: 1, Name: "a", Size: size}, Backing: im}}, GroupOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(g.Close(), j.Close()); err != nil {
			t.Error(err)
		}
	})
	return g, im
}

func TestReadUncachedReturnsCurrentContent(t *testing.T) {
	const size = 2<<20 + 512 // not a whole number of pages
	g, im := groupOnImage(t, size)
	want := make([]byte, size)
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range want {
		want[i] = byte(rng.Uint32())
	}
	if err := im.WriteAt(want, 0); err != nil { // dirty in the page cache
		t.Fatal(err)
	}
	clear(want[8192+512 : 8192+1536]) // only in memory
	if err := g.Volumes()[0].Write(want[8192+512:8192+1536], 8192+512, false); err != nil {
		t.Fatal(err)
	}
	for _, direct := range []bool{true, false} {
		for _, e := range []redoubt.Extent{{Len: size}, {Off: 7, Len: 1 << 20}, {Off: size - 100, Len: 100}, {Off: 8192, Len: 4096}} {
			got := make([]byte, e.Len)
			if err := g.ReadUncached(1, got, e.Off); err != nil || !bytes.Equal(got, want[e.Off:e.End()]) {
				t.Errorf("direct %v, %v: wrong content, or error %v", direct, e, err)
			}
		}
		im.uncached.usable.Store(false)
	}
}

func TestReadUncachedLeavesThePageCacheAlone(t *testing.T) {
	const size = 4 << 20
	g, im := groupOnImage(t, size)
	cached := func() uint64 {
		var pages unix.Cachestat_t
		if err := unix.Cachestat(uint(im.fd), &unix.CachestatRange{Len: size}, &pages, 0); err != nil {
			t.Skipf("cachestat: %v", err)
		}
		return pages.Cache
	}
	p := bytes.Repeat([]byte{1}, size)
	if err := errors.Join(im.WriteAt(p, 0), im.Sync(), unix.Fadvise(im.fd, size/2, size/2, unix.FADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	before := cached()
	if err := g.ReadUncached(1, p, 0); err != nil {
		t.Fatal(err)
	}
	if after := cached(); after != before && im.uncached.usable.Load() {
		t.Errorf("%d pages were cached before the read, %d after it", before, after)
	}
}

func TestForeignChangesAreNotHiddenAsHoles(t *testing.T) {
	const size = 8 << 20
	g, im := groupOnImage(t, size)
	g.NextData(1, 0) // whatever this learns must not be kept
	other, err := os.OpenFile(im.Path(), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if _, err := other.WriteAt([]byte{9}, 1<<20); err != nil {
		t.Fatal(err)
	}
	if e, ok := g.NextData(1, 0); !ok || e.Off > 1<<20 || e.End() <= 1<<20 {
		t.Errorf("after a write into a hole: %v, %v", e, ok)
	}
	if _, err := other.WriteAt([]byte{9}, 2*size); err != nil {
		t.Fatal(err)
	}
	if e, ok := g.NextData(1, 6<<20); ok && !e.Within(size) {
		t.Errorf("data behind the end of the disk: %v", e)
	}
	if err := other.Truncate(4 << 20); err != nil {
		t.Fatal(err)
	}
	if e, ok := g.NextData(1, 6<<20); !ok || e.End() != size {
		t.Errorf("the range that was cut off: %v, %v", e, ok)
	}
	for _, read := range []func(redoubt.DiskID, []byte, uint64) error{g.ReadUncached, g.ReadCurrent} {
		if err := read(1, make([]byte, 8192), 4<<20-4096); !errors.Is(err, redoubt.ErrCorrupt) || !strings.Contains(err.Error(), "truncated") {
			t.Errorf("read across the cut: %v", err)
		}
	}
}
