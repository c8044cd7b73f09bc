package source

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// Whoever hears first of an epoch that begins with a comparison must not take it
// over as if a failover had been cancelled, nor fence the disks: it is begun where
// the copies are at rest.
func TestResyncIsLeftToTheSender(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	v := g.disks.Volumes()[0]
	if err := v.Write(make([]byte, 4096), 0, true); err != nil {
		t.Fatal(err)
	}
	at := g.journal.Head()
	w := ship.Welcome{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: at.LSN}}, Writer: "source/host1", Compare: at, UUID: g.authority.uuid()}
	if g.handleNewerEpoch(w) {
		t.Error("the role changed")
	}
	if _, err := g.writer().heed(w); err != nil {
		t.Error(err)
	}
	if r := g.Role(); r.Epoch != 1 || r.Mode != ModeWriter || g.journal.Epoch() != 1 || g.disks.ReadOnly() != nil {
		t.Fatalf("%+v, journal in epoch %d, read-only: %v", r, g.journal.Epoch(), g.disks.ReadOnly())
	}
	if err := g.writer().resynchronise(t.Context(), w); err != nil {
		t.Fatal(err)
	}
	if r := g.Role(); r.Epoch != 2 || r.Mode != ModeWriter || g.journal.Head() != (redoubt.Position{Epoch: 2, LSN: at.LSN}) {
		t.Fatalf("%+v, head %s", r, g.journal.Head())
	}
	if g.copy.snapshot().Resync == nil {
		t.Error("nothing is compared")
	}
	if err := v.Write(make([]byte, 4096), 4096, true); err != nil {
		t.Fatal(err)
	}
}

// An answer that this side has outlived, while it waited for a comparison to end, makes it
// the writer of no earlier epoch.
func TestALateAnswerBeginsNoResync(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	if err := g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true); err != nil {
		t.Fatal(err)
	}
	at := g.journal.Head()
	late := ship.Welcome{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: at.LSN}}, Writer: "source/host1", Compare: at}
	failOverAndBack(t, g, func(string) {})
	now := g.Role()
	if err := g.writer().resynchronise(t.Context(), late); !errors.Is(err, redoubt.ErrInvalid) || g.Role().Epoch != now.Epoch || g.journal.Epoch() != now.Epoch {
		t.Errorf("epoch %d, then %d, journal %d: %v", now.Epoch, g.Role().Epoch, g.journal.Epoch(), err)
	}
}

func TestForgottenWritesAreNotReplicated(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	g.contact.keepWelcome(ship.Welcome{Lost: "another journal"})
	if err := errors.Join(g.disks.Volumes()[0].Write(make([]byte, 512), 0, true), g.copy.finish(1), g.writer().forgetRecords()); err != nil {
		t.Fatal(err)
	}
	if err := g.awaitReplication(t.Context()); !errors.Is(err, redoubt.ErrState) {
		t.Fatalf("the group may be deleted: %v", err)
	}
}

// A resynchronisation compares no disk that is being added, and may have dropped its trims.
func TestAJoinAfterAResyncCopiesHoles(t *testing.T) {
	cfg := nbdConfig(t, "")
	asTarget(t, &cfg, func(h ship.Hello) ship.Welcome {
		return ship.Welcome{Epoch: h.Epoch, Committed: redoubt.Position{Epoch: h.Epoch, LSN: 1}}
	})
	h, g := openOne(t, cfg)
	defer h.Close()
	hole := DiskConfig{Name: "more", Path: nbdConfig(t, "").Groups[0].Disks[0].Path}
	w := ship.Welcome{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 1}}, Compare: redoubt.Position{Epoch: 1, LSN: 1}}
	if err := errors.Join(g.AddDisks([]DiskConfig{hole}, func() error { return nil }), g.writer().resynchronise(t.Context(), w), g.copy.finish(1)); err != nil {
		t.Fatal(err)
	}
	defer g.writer().runCopies(t.Context())()
	eventually(t, "the join", func() bool { return g.journal.Head().LSN > 1 })
	eventually(t, "copy records for the whole disk", func() bool { return announcedBytes(t, g) == 1<<20 })
}
