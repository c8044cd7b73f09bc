package source

import (
	"bytes"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// What all groups together may have under way is bounded, down to one delta each.
func TestCopyRoom(t *testing.T) {
	var r copyRoom
	for _, c := range []struct {
		copies int
		share  uint64
	}{{0, copyAhead}, {1, copyAhead}, {2, 48 << 20}, {3, 32 << 20}, {8, 12 << 20}, {24, 4 << 20}, {1000, copyAheadLeast}} {
		var leave []func()
		for range c.copies {
			leave = append(leave, r.enter())
		}
		if got := r.share(); got != c.share {
			t.Errorf("%d copies: %d bytes each, want %d", c.copies, got, c.share)
		}
		for _, fn := range leave {
			fn()
		}
	}
	if got := r.share(); got != copyAhead {
		t.Errorf("after all have left: %d bytes", got)
	}
}

// A copy that begins again has all of it to announce: an overflow meanwhile would else
// end with a baseline over disks that are copied in part.
func TestACopyThatBeginsAgainIsNotComplete(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	acked := background(t, func() {
		if err := g.secondary().Ack(g.journal.Head().LSN); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Millisecond)
	})
	if err := g.copy.run(t.Context()); err != nil || !g.copy.complete() {
		t.Fatalf("the first copy: %v, complete: %v", err, g.copy.complete())
	}
	acked()
	w := fencedBy(g)
	w.Writer, w.Anew = "source/host1", w.Epoch
	if err := errors.Join(g.writer().enter(w), g.writer().beginDecided()); err != nil {
		t.Fatal(err)
	}
	if g.copy.complete() {
		t.Error("the second copy counts as complete before it has begun")
	}
}

// logged is a log that tells whether anything was written to it.
type logged struct{ atomic.Bool }

func (l *logged) Write(b []byte) (int, error) {
	l.Store(true)
	return len(b), nil
}

func TestTheCopyOutlastsAFullJournal(t *testing.T) {
	cfg := nbdConfig(t, "")
	cfg.Groups[0].FullWait = time.Millisecond
	h, g := openOne(t, cfg)
	defer h.Close()
	var failed logged
	g.log = slog.New(slog.NewTextHandler(&failed, nil))
	for g.disks.Volumes()[0].Write(bytes.Repeat([]byte{7}, 64<<10), 0, false) == nil {
	}
	for g.disks.AppendControl([]redoubt.Write{{Disk: 1, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: 512}}}) == nil {
	}
	defer g.writer().runCopies(t.Context())()
	eventually(t, "the first attempt", func() bool { return failed.Load() || g.copy.complete() })
	g.journal.SetMaxBytes(64 << 20)
	eventually(t, "the baseline", g.copy.complete)
}
