package source

import (
	"context"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A resynchronisation moves the journal's cursor, as if everything had arrived, and
// voids the records. A disk that is being added must not take that for its copy's
// arrival and say in the new epoch that it has joined.
func TestJoinRestsForResync(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	if err := g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true); err != nil {
		t.Fatal(err)
	}
	if err := g.copy.finish(1); err != nil {
		t.Fatal(err)
	}
	if err := g.secondary().Ack(1); err != nil {
		t.Fatal(err)
	}
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	addDisk(t, &cfg, "more", 1<<20)
	announced := make(chan struct{})
	lineage := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 1}}
	asTarget(t, &cfg, func(h ship.Hello) ship.Welcome {
		w := ship.Welcome{Epoch: 1, Lineage: lineage[:1], Writer: "source/host1", Committed: redoubt.Position{Epoch: 1, LSN: 1}}
		if h.Epoch == 1 && !h.Probe {
			select {
			case <-announced:
			case <-t.Context().Done(): // the test has failed
			}
			w.Epoch, w.Lineage, w.Compare, w.UUID = 2, lineage, redoubt.Position{Epoch: 1, LSN: 1}, h.UUID
		} else if h.Epoch == 2 {
			w.Epoch, w.Lineage = 2, lineage
		}
		return w
	})
	h, g = openOne(t, cfg)
	defer h.Close()
	background(t, func() { g.contact.acked.Ring(); time.Sleep(50 * time.Microsecond) }) // who waits for the secondary looks at once
	ctx, stop := context.WithCancel(t.Context())
	ran := make(chan struct{})
	go func() { h.Run(ctx); close(ran) }()
	eventually(t, "the copy of the new disk is announced", func() bool { return g.journal.Head().LSN == 1+1<<20/copyExtent })
	close(announced)
	eventually(t, "the resynchronisation begins", func() bool { return g.Role().Epoch == 2 })
	stop()
	<-ran
	err := g.journal.Replay(2, func(w *redoubt.Write) error {
		if w.Kind == redoubt.KindJoin {
			t.Errorf("LSN %d of epoch 2: the disk has joined, and nothing of it was copied in this epoch", w.LSN)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A group that is protected anew is copied whole. A copy that was under way before
// must not go on in the new epoch, with a cursor that has moved meanwhile, and end
// it with its own baseline.
func TestCopyRestsForAnew(t *testing.T) {
	cfg := nbdConfig(t, "")
	addDisk(t, &cfg, "d2", 8<<20)
	asTarget(t, &cfg, func(h ship.Hello) ship.Welcome { // takes nothing
		return ship.Welcome{Epoch: h.Epoch, Writer: "source/host1"}
	})
	h, g := openOne(t, cfg)
	defer h.Close()
	for range copyAheadAll / copyAheadLeast { // others copy, too
		defer g.host.room.enter()()
	}
	background(t, func() { g.contact.acked.Ring(); time.Sleep(50 * time.Microsecond) })
	ctx, stop := context.WithCancel(t.Context())
	ran := make(chan struct{})
	go func() { h.Run(ctx); close(ran) }()
	eventually(t, "half of the copy is announced", func() bool { return g.journal.Head().LSN >= copyAheadLeast/copyExtent })

	at := redoubt.LSN(1000)
	lineage := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: at}}
	if !g.handleNewerEpoch(ship.Welcome{Epoch: 2, Lineage: lineage, Writer: "source/host1", Anew: 2, UUID: g.authority.uuid()}) {
		t.Fatal("the role stays")
	}
	eventually(t, "the copy of the new epoch is announced", func() bool {
		return g.Role().Epoch == 2 && g.journal.Head().LSN >= at+copyAheadLeast/copyExtent
	})
	stop()
	<-ran
	end := map[redoubt.DiskID]uint64{}
	err := g.journal.Replay(at+1, func(w *redoubt.Write) error {
		switch {
		case w.Extent.Len > copyExtent: // clears the disk at the secondary
			return nil
		case w.Kind == redoubt.KindBaseline:
			t.Errorf("LSN %d says that the copy is complete, after %d bytes", w.LSN, end[2])
		case w.Kind == redoubt.KindCopy && w.Extent.Off != end[w.Disk]:
			t.Errorf("LSN %d copies %s of disk %d, the copy is at %d", w.LSN, w.Extent, w.Disk, end[w.Disk])
		}
		end[w.Disk] = w.Extent.End()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
