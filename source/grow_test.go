package source

import (
	"bytes"
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

const grownSize = 64 << 20

// enlargeImage enlarges the image of nbdConfig and puts data at an offset, as another program would.
func enlargeImage(t *testing.T, cfg Config, data []byte, off int64) {
	t.Helper()
	f, err := os.OpenFile(cfg.Groups[0].Disks[0].Path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(data, off)
	if err := errors.Join(err, f.Truncate(grownSize), f.Close()); err != nil {
		t.Fatal(err)
	}
}

func closeHost(t *testing.T, h *Host) {
	t.Helper()
	if err := h.Close(); err != nil {
		t.Error(err)
	}
}

// announcedBytes adds up the copy records in the journal.
func announcedBytes(t *testing.T, g *Group) (n uint64) {
	t.Helper()
	err := g.journal.Replay(g.journal.Tail(), func(w *redoubt.Write) error {
		if w.Kind == redoubt.KindCopy {
			n += w.Extent.Len
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestGrowKeepsAnImageSparse(t *testing.T) {
	for _, zero := range []bool{false, true} {
		cfg := nbdConfig(t, "")
		h, g := openOne(t, cfg)
		enlargeImage(t, cfg, make([]byte, 4096), 2<<20) // allocated zeros need no copy either
		out, err := g.Grow(t.Context(), "d1", GrowOptions{Zero: zero})
		if _, gap := g.custody.Gap(); err != nil || gap || out.After.Size != grownSize || out.CopyBytes != 0 {
			t.Errorf("zero %t: %+v, gap %t, %v", zero, out, gap, err)
		}
		closeHost(t, h)
		var st syscall.Stat_t
		if err := syscall.Stat(cfg.Groups[0].Disks[0].Path, &st); err != nil || st.Blocks*512 > 1<<20 {
			t.Errorf("zero %t: %d bytes are allocated, %v", zero, st.Blocks*512, err)
		}
	}
}

func TestGrowKeepsAndCopiesData(t *testing.T) {
	data := bytes.Repeat([]byte{7}, 4096)
	const at = 9 << 20
	for name, grow := range map[string]func(*testing.T, *Group) error{
		"completed": func(t *testing.T, g *Group) error {
			_, err := g.Grow(t.Context(), "d1", GrowOptions{})
			return err
		},
		"interrupted": func(_ *testing.T, g *Group) error { // the first step only, as before a crash
			d := g.Disks()[0]
			d.Size = grownSize
			return g.growth.setSize(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := nbdConfig(t, "")
			h, g := openOne(t, cfg)
			enlargeImage(t, cfg, data, at)
			if err := grow(t, g); err != nil {
				t.Fatal(err)
			}
			closeHost(t, h)
			h, g = openOne(t, cfg)
			defer closeHost(t, h)
			got := make([]byte, len(data))
			if err := g.disks.ReadCurrent(1, got, at); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the data is gone: %v", err)
			}
			gap, open := g.custody.Gap()
			if !open || gap.UpTo != g.journal.Head().LSN {
				t.Errorf("the resize record would be shipped before the data: %+v", gap)
			}
			if !g.journal.DirtyCovers(1, redoubt.Extent{Off: at, Len: 4096}) || gap.Dirty > 1<<20 {
				t.Errorf("%d bytes are dirty; want the data and no holes", gap.Dirty)
			}
		})
	}
}

func TestGrowDiscardsDataWhenTold(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer closeHost(t, h)
	enlargeImage(t, cfg, []byte{7}, 9<<20)
	_, err := g.Grow(t.Context(), "d1", GrowOptions{Zero: true})
	got := make([]byte, 512)
	if err := errors.Join(err, g.disks.ReadCurrent(1, got, 9<<20)); err != nil || got[0] != 0 {
		t.Errorf("read %d, %v", got[0], err)
	}
}

// A copy over older history clears the disk at the secondary with one record, and does not
// do so again when it resumes.
func TestCopyingAgainSkipsHoles(t *testing.T) {
	cfg := nbdConfig(t, "")
	enlargeImage(t, cfg, bytes.Repeat([]byte{7}, 4096), 9<<20)
	h, g := openOne(t, cfg)
	defer closeHost(t, h)
	if err := g.copy.restart(true); err != nil {
		t.Fatal(err)
	}
	if err := g.copy.send(t.Context(), g.copy.newQueue(g.secondary())); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(g.copy.load(), g.copy.send(t.Context(), g.copy.newQueue(g.secondary()))); err != nil {
		t.Fatal(err)
	}
	if records, n := g.journal.Head().LSN, announcedBytes(t, g); records > 10 || n <= grownSize || n >= 2*grownSize {
		t.Errorf("%d records announce %d bytes; want one for the whole disk, then the data", records, n)
	}
}
