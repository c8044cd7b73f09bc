package source

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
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
