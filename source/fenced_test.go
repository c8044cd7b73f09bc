package source

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A new journal that ends just where the old one was failed over is not taken for it.
func TestANewJournalIsNotTheHistory(t *testing.T) {
	for _, lost := range []string{"folder", "journal"} {
		t.Run(lost, func(t *testing.T) {
			cfg := nbdConfig(t, "")
			h, g := openOne(t, cfg)
			if err := g.disks.AppendControl([]redoubt.Write{{Kind: redoubt.KindBaseline}}); err != nil {
				t.Fatal(err)
			}
			w := fencedBy(g)
			if lost == "folder" {
				w.UUID = "of-before"
			} else {
				w.Life = "of-before"
			}
			if err := g.fenced().enter(w); err != nil {
				t.Fatal(err)
			}
			h.Close()
			h, g = openOne(t, cfg)
			defer h.Close()
			if r := g.contact.hello().Receipt; r != nil {
				t.Errorf("it tells a receipt: %+v", r)
			}
			if g.Role().takeover(w.Lineage, 1, g.journal.Head().LSN) == nil {
				t.Error("it may take over when the failover is cancelled")
			}
			s := reverseTo(t, g, w).(*reverse)
			if !s.start.resync || !s.start.unknown {
				t.Fatalf("the disks are not compared: %+v", s.start)
			}
			if err := s.Begin(10); err != nil || g.Role().Branch != "" {
				t.Errorf("branch %q, though no client wrote: %v", g.Role().Branch, err)
			}
		})
	}
}

func TestOnlyAnUnplannedFenceIsAWarning(t *testing.T) {
	for _, planned := range []bool{true, false} {
		cfg, _ := stopHost(t, "")
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		h, g := openOne(t, cfg)
		defer h.Close()
		w := fencedBy(g)
		if planned {
			_, err = g.kind.stop(t.Context(), &ship.JobOrder{ID: 7, Limit: int64(time.Minute)})
			w = fencedBy(g)
		} else {
			err = g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true)
		}
		if err := errors.Join(err, g.fenced().enter(w)); err != nil {
			t.Fatal(err)
		}
		text, _ := os.ReadFile(log.Name())
		for _, message := range []string{"fenced:", "loss receipt"} {
			if strings.Contains(string(text), message) == planned {
				t.Errorf("planned is %v; looked for %q in the warnings:\n%s", planned, message, text)
			}
		}
	}
}
