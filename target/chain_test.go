package target

import (
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// snapshotWithMemory returns a source whose writes are stored up to at, and the same host after
// it was put back by 10 writes: it has the same start, and has deposited 30 other writes since.
func snapshotWithMemory(t *testing.T) (src, restored *source, at redoubt.LSN) {
	src, at = absentSource(t)
	restored = src.copied()
	restored.write(30)
	restored.live("a")
	src.write(10)
	at, first := src.snap(), src.begin(src.cred, 2, at+1)
	noErr(t, first.brings(first.open(), first.warrant.Start, at))
	return src, restored, at
}

func (s *source) needsResync(stored redoubt.LSN) {
	s.t.Helper()
	s.run()
	s.site.eventually("the end of the sender", func() bool {
		select {
		case <-s.ended:
			return true
		default:
			return s.send.Status().Acked.LSN > stored
		}
	})
	g, _ := s.site.owner(s.group).node.Catalog().Group(s.group)
	if g.State != catalog.StateResyncRequired || g.Committed.LSN != stored {
		s.t.Fatalf("the group is %s at %s, and LSN %d was stored", g.State, g.Committed, stored)
	}
	<-s.ended
	if lost := new(ship.LostError); !errors.As(s.err, &lost) || !strings.Contains(lost.Welcome.Lost, "does not have the write") {
		s.t.Fatalf("the sender ends with: %v", s.err)
	}
	if w, err := s.greet(func(*ship.Hello) {}); err != nil || w.Lost == "" {
		s.t.Errorf("the next question gets %+v, %v", w, err)
	}
}

func TestSnapshotWithMemoryIsFoundAtTheHello(t *testing.T) {
	src, restored, at := snapshotWithMemory(t)
	restored.needsResync(at)
	src.checkAll(1)
}

func TestSnapshotWithMemoryIsFoundAtTheFirstDelta(t *testing.T) {
	src, restored, at := snapshotWithMemory(t)
	run := restored.begin(restored.cred, 3, at-9)
	for _, first := range []redoubt.LSN{at - 9, at + 1} { // the record is in the delta, or before it
		if err := run.brings(run.open(), first, at+20); err == nil || !strings.Contains(err.Error(), "has a different write at LSN") {
			t.Fatalf("a delta from LSN %d: %v", first, err)
		}
		src.standsAt(at)
	}

	// Its journal no longer has the record, as when it was entrusted to the relay.
	noErr(t, restored.j.Reset(redoubt.Position{Epoch: 1, LSN: at}))
	restored.write(20)
	restored.needsResync(at)
	src.checkAll(1)
}
