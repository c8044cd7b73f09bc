package source

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestGiveUpTo(t *testing.T) {
	const mib = 1 << 20
	// Ten records a segment; Oldest as the journal counts it.
	oldest := func(bytes int64) redoubt.LSN {
		if bytes <= 0 {
			return 0
		}
		return redoubt.LSN((bytes + 64*mib - 1) / (64 * mib) * 10)
	}
	for _, c := range []struct {
		name           string
		used           int64
		acked, applied redoubt.LSN
		want           redoubt.LSN
	}{
		{"room", 3400 * mib, 0, 640, 0},
		{"an eighth is left", 3600 * mib, 0, 640, 90},
		{"full", 4096 * mib, 0, 640, 160},
		{"the images hold it back", 4096 * mib, 100, 100, 0},
		{"no further than the images are", 4096 * mib, 0, 35, 35},
		{"what is acknowledged goes by itself", 3600 * mib, 200, 640, 0},
	} {
		st := journal.Stats{UsedBytes: c.used, MaxBytes: 4096 * mib, SegmentSize: 64 * mib, Acked: c.acked, Applied: c.applied}
		if got := giveUpTo(st, oldest); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
	// The file system is full long before the bound is reached: what there is of
	// files is all that the journal has.
	cramped := journal.Stats{UsedBytes: 10 * 64 * mib, Files: 10, MaxBytes: 4096 * mib, SegmentSize: 64 * mib, Applied: 100}
	if got := giveUpTo(cramped, oldest); got != 0 {
		t.Errorf("there is room for more files: %d", got)
	}
	cramped.NoSpace = syscall.ENOSPC
	if got := giveUpTo(cramped, oldest); got != 40 {
		t.Errorf("the file system is full: %d, want 40", got)
	}
	small := journal.Stats{UsedBytes: 3 * mib, MaxBytes: 4 * mib, SegmentSize: mib, Applied: 50}
	if got := giveUpTo(small, func(int64) redoubt.LSN { return 20 }); got != 20 {
		t.Errorf("four segments: %d", got)
	}
}

// Whoever asks the secondary while there is a gap says so, or a journal that begins
// behind what is committed would be taken for one that has lost records.
func TestProbesTellOfTheGap(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	w, err := g.disks.AppendMark(t.Context(), redoubt.Bookmark{Name: "before"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := g.contact.hello(); got.GivenUp != 0 {
		t.Errorf("without a gap: %d", got.GivenUp)
	}
	if err := g.flush(w.LSN); err != nil {
		t.Fatal(err)
	}
	if err := g.secondary().GiveUp(w.LSN); err != nil {
		t.Fatal(err)
	}
	if got := g.contact.hello(); got.GivenUp != w.LSN {
		t.Errorf("given up to %d, want %d", got.GivenUp, w.LSN)
	}
}

func TestASizeThatWasGivenUpIsToldAgain(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer h.Close()
	g.contact.keepWelcome(ship.Welcome{Epoch: 1, Disks: g.Disks()})
	if err := os.Truncate(cfg.Groups[0].Disks[0].Path, 2<<20); err != nil {
		t.Fatal(err)
	}
	if _, err := g.Grow(t.Context(), "d1", GrowOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := g.kind.(*servedKind).overflow.fold(g.secondary()); err != nil {
		t.Fatal(err)
	}
	var told uint64
	err := g.journal.Replay(g.journal.GivenUp()+1, func(w *redoubt.Write) error {
		if w.Kind == redoubt.KindResize {
			told = w.Extent.Off
		}
		return nil
	})
	if err != nil || told != 2<<20 {
		t.Fatalf("the stream says %d bytes: %v", told, err)
	}
}

func TestDamagedRecordsThatCannotBeDroppedAreReported(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := nbdConfig(t, "")
	cfg.Groups[0].SegmentSize, cfg.Groups[0].JournalMax = 1<<20, 4<<20
	cfg.Groups[0].Track = true
	h, g := openOne(t, cfg)
	defer h.Close()
	for range 10 {
		must(g.disks.WriteIf(t.Context(), 1, bytes.Repeat([]byte{1}, redoubt.MaxWriteData), 0, func() error { return nil }))
	}
	must(g.disks.Drain(t.Context()))
	must(os.WriteFile(filepath.Join(g.journalDir(), "seg-000000"), make([]byte, 1<<20), 0o600))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	wg.Go(func() { g.kind.(*servedKind).overflow.keepRoom(ctx) })
	eventually(t, "the error in the status", func() bool { return errors.Is(g.Status().Err, redoubt.ErrCorrupt) })
}

// The journal keeps replicated writes while a node lacks them, and a paused group has no sender to release them.
func TestReplicatedRecordsMakeRoomWithoutASender(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg := nbdConfig(t, "")
	cfg.Groups[0].SegmentSize, cfg.Groups[0].JournalMax = 1<<20, 4<<20
	h, g := openOne(t, cfg)
	defer h.Close()
	_, err := g.journal.Cursor(keepName, 0)
	must(err)
	for range 10 {
		must(g.disks.WriteIf(t.Context(), 1, bytes.Repeat([]byte{1}, redoubt.MaxWriteData), 0, func() error { return nil }))
	}
	must(g.disks.Drain(t.Context()))
	must(g.journal.SetApplied(g.journal.Head().LSN))
	must(g.secondary().Ack(g.journal.Head().LSN))
	defer g.trackToTheEnd()()
	eventually(t, "records that may be trimmed", func() bool { return g.journal.Stats().Acked > 0 })
	if dropped := g.journal.GivenUp(); dropped != 0 {
		t.Errorf("records up to %d were dropped", dropped)
	}
}
