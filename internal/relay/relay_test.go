package relay

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/relay/spool"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestWhatIsHeldArrivesAfterAPowerCutWithoutItsHost(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(5)
	b.must(g.begin(2, 4))
	g.deposit(6)
	b.until("the word that the link is down", func() bool { return g.Holding().Stuck != "" })
	b.restart(b.fs.Crash(seeded.Rand(t)))
	if s := g.status(); s.Held != 6 || s.Connected || s.Oldest.UnixNano() != 1 || s.Newest.UnixNano() != 6 || b.relay.Status().Lost != "" {
		t.Fatalf("%+v", b.relay.Status())
	}
	b.linked.Store(true)
	if g.arrives(6); !slices.Equal(g.runs, []ship.Run{1, 1, 1, 2, 2, 2}) {
		t.Errorf("brought by the runs %v", g.runs)
	}
	b.until("an empty spool", func() bool { return b.relay.Status().Used == 0 })

	b.restart(b.fs.Crash(seeded.Rand(t)))
	if g.connect(); g.Holding().Committed != 6 || g.Holding().Lost {
		t.Errorf("the host that returns hears %+v", g.Holding())
	}
	g.Tell(ship.Terms{Committed: 6, Standby: true})
	b.until("the terms", func() bool { return g.status().Standby })
	g.Close()
	b.until("the folder to go", func() bool { _, err := b.fs.Stat("/relay/" + g.folder()); return err != nil })
}

func TestWhatASecondaryLacksAgainOutlastsARestart(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(8)
	g.Tell(ship.Terms{Committed: 8, Whole: 8})
	b.until("an empty spool", func() bool { return b.relay.Status().Used == 0 })
	g.set(func() { g.runs = make([]ship.Run, 4) }) // it is put back
	g.Tell(ship.Terms{Entrusted: 6})
	b.until("the terms", func() bool { return g.status().Entrusted == 6 })
	b.must(g.begin(2, 5))
	g.deposit(6)
	b.restart(b.fs.Crash(seeded.Rand(t)))
	if s := g.status(); s.Held != 6 || s.Committed != 4 {
		t.Fatalf("%+v", s)
	}
	b.linked.Store(true)
	g.arrives(6)
}

func TestAHostCannotTakeAllRoom(t *testing.T) {
	b := newBed(t)
	greedy, sibling, other := b.group("h1", "a"), b.group("h1", "b"), b.group("h2", "c")
	done := greedy.flood(200)
	if s := b.relay.Status(); !s.Full || s.Room != room || s.Used < room*6/8 || s.Used > room*7/8+writeSize {
		t.Errorf("%+v", s)
	}
	sibling.deposit(1)
	other.deposit(10)
	greedy.Tell(ship.Terms{Entrusted: 7})
	b.until("terms to pass a delta that waits", func() bool { return greedy.status().Entrusted == 7 })
	b.linked.Store(true)
	b.must(<-done)
	greedy.arrives(200)
	other.arrives(10)
}

func TestAFullFileSystemHoldsTheHostBack(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	b.free.Store(1 << 30 / 20)
	done := g.flood(3)
	b.free.Store(1 << 30)
	b.must(<-done)
	g.deposit(3)

	b.fs.Limit(b.fs.Used()) // without warning
	done = g.flood(6)
	b.linked.Store(true)
	b.must(<-done)
	g.arrives(6)
}

// A host bypasses a relay that has no room for its next delta, so soon no host is waiting.
func TestRelayWithLittleFreeSpaceIsFullWithoutAWaitingHost(t *testing.T) {
	b := newBed(t)
	const headroom = 1 << 30 / 20
	for spare, full := range map[uint64]bool{0: true, 4096: true, ship.MaxDeltaSize - 1: true, ship.MaxDeltaSize: false} {
		b.free.Store(headroom + spare)
		if got := b.relay.Status().Full; got != full {
			t.Errorf("with %d spare bytes, Full is %v", spare, got)
		}
	}
}

func TestASecondCopyIsDeliveredOnlyWithoutItsHost(t *testing.T) {
	b := newBed(t)
	b.linked.Store(true)
	g, other := b.group("h1", "db"), b.group("h2", "web")
	g.Tell(ship.Terms{Standby: true})
	b.until("the terms", func() bool { return g.status().Standby })
	g.deposit(8)
	other.deposit(8)
	if other.arrives(8); g.safe() != 0 {
		t.Fatal("the second copy was delivered")
	}
	g.set(func() { g.runs = make([]ship.Run, 6) })
	g.Tell(ship.Terms{Standby: true, Committed: 6, Whole: 4})
	b.until("what is fully redundant to go", func() bool { return g.Holding().Oldest == 5 })
	g.Close()
	g.arrives(8)
}

func TestVoidRunsGoAndAHoleWaitsForAnotherWay(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(2)
	b.must(g.begin(2, 3))
	g.deposit(4)
	b.must(g.begin(4, 9))
	g.deposit(10)
	g.Tell(ship.Terms{Void: 2})
	b.until("run 1 to go", func() bool { h := g.Holding(); return h.Oldest == 3 && h.First == 9 })
	g.set(func() { g.lowest = 3 })
	b.linked.Store(true)
	b.until("run 2 to go", func() bool { return g.Holding().Oldest == 9 && g.status().Refused != "" })
	g.set(func() { g.runs = make([]ship.Run, 8) })
	g.arrives(10)
	b.until("the refusal to end", func() bool { return g.Holding().Stuck == "" })
}

func TestStrandedWritesStayUntilTheyAreDropped(t *testing.T) {
	b := newBed(t)
	fenced, deleted, arrived := b.group("h1", "a"), b.group("h1", "b"), b.group("h1", "c")
	for g, refusal := range map[*group]error{fenced: redoubt.ErrFenced, deleted: redoubt.ErrNotFound, arrived: redoubt.ErrFenced} {
		g.deposit(4)
		g.set(func() { g.refusal = refusal })
		g.Close()
		b.until("the host to leave", func() bool { return !g.status().Connected })
	}
	arrived.set(func() { arrived.runs = make([]ship.Run, 4) })
	b.linked.Store(true)
	b.until("the verdicts", func() bool {
		return fenced.status().Stranded && deleted.status().Stranded && arrived.status().Host == ""
	})
	if _, err := b.relay.Drop("h1", "a", false); !errors.Is(err, redoubt.ErrState) {
		t.Errorf("without force: %v", err)
	}
	if _, err := b.relay.Drop("h2", "a", true); !errors.Is(err, redoubt.ErrNotFound) {
		t.Errorf("of another host: %v", err)
	}
	fenced.Epoch = 3
	fenced.connect()
	if n, err := b.relay.Drop("h1", "a", true); err != nil || n < 4*writeSize || fenced.status().Epoch != 3 || deleted.status().Held != 4 {
		t.Errorf("dropped %d bytes, %v: %+v", n, err, b.relay.Status())
	}
}

func TestASpoolThatItsHostStillHasIsDroppedWithoutForce(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(3)
	for _, entrusted := range []redoubt.LSN{2, 0} {
		g.Tell(ship.Terms{Entrusted: entrusted})
		b.until("the terms", func() bool { return g.status().Entrusted == entrusted })
		if _, err := b.relay.Drop("h1", "db", false); (err == nil) != (entrusted == 0) {
			t.Fatalf("with %d entrusted: %v", entrusted, err)
		}
	}
	if g.connect(); g.Holding().Last != 0 || b.relay.Status().Used != 0 {
		t.Errorf("%+v", b.relay.Status())
	}
}

func TestARelayThatLostItsStateSaysSo(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(2)
	wiped := b.fs.Kill()
	b.must(wiped.RemoveAll("/relay"))
	if b.restart(wiped); b.relay.Status().Lost == "" {
		t.Error("its identity folder does not remember")
	}
	b.restart(vfs.NewMem())
	if g.connect(); !g.Holding().Lost || !strings.Contains(b.relay.Status().Lost, "h1") {
		t.Errorf("its host does not remember: %+v", b.relay.Status())
	}
	b.must(g.begin(2, 1))
	if g.deposit(2); g.Holding().Lost {
		t.Error("the new run counts as lost")
	}
	b.ahead.Store(int64(lossIsNews))
	g.Close()
	if g.connect(); b.relay.Status().Lost != "" {
		t.Error("it says so for ever")
	}
}

func TestDamageIsToldToTheHost(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(8)
	f, err := b.fs.OpenFile(fmt.Sprintf("/relay/%s/%016x.spool", g.folder(), 2), os.O_RDWR, 0)
	b.must(err)
	_, err = f.WriteAt(make([]byte, 64), writeSize*3/2)
	b.must(errors.Join(err, f.Close()))
	b.linked.Store(true)
	b.until("the relay to hang up", func() bool { return g.Err() != nil })
	g.connect()
	b.until("the hole to show", func() bool {
		h := g.Holding()
		return h.Lost && h.Committed == 3 && h.Oldest == 5 && strings.Contains(h.Stuck, "LSNs 4 to 4 are missing")
	})
	b.must(g.begin(2, 4))
	b.must(g.put(8))
	g.arrives(8)
}

func TestAHostTouchesOnlyItsOwnSpools(t *testing.T) {
	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(3)
	other := b.group("h2", "db")
	if h := other.Holding(); h.Last != 0 {
		t.Errorf("another host hears %+v", h)
	}
	other.host = "h1"
	if err := other.begin(2, 1); err == nil || !strings.Contains(err.Error(), "belongs to a different spool") {
		t.Errorf("a warrant in another's name: %v", err)
	}
	for want, a := range map[string]ship.Account{"invalid": {Group: "db", UUID: "/../x"}, "another connection": g.Account} {
		if _, err := g.client.Open(b.ctx, "r1", a); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", a, err)
		}
	}
	g.deposit(4)
	if err := g.begin(1, 1); err == nil || g.status().Held != 4 {
		t.Errorf("a second run of one number: %v, %+v", err, g.status())
	}
}

func TestRoomIsForecastWhileDeltasPileUp(t *testing.T) {
	var passing recent
	for i := range int64(10) {
		if n := passing.add(spool.Backlog{Bytes: 100 * i, Oldest: 10 * i, Newest: 10*i + 5}, i); n != 0 {
			t.Fatalf("%d bytes that pass through count", n)
		}
	}
	var tr trend
	for i := range int64(3 * trendSamples) {
		tr.add(time.Unix(i, 0), max(1, 1000*(i-trendSamples)))
	}
	if got := lasts(3.6e6, tr.growth()); got != time.Hour {
		t.Errorf("lasts %s", got)
	}

	b := newBed(t)
	g := b.group("h1", "db")
	g.deposit(1)
	b.until("a first sample", func() (is bool) { b.relay.locked(func() { is = b.relay.trend.Keep > 0 }); return is })
	g.deposit(10)
	b.until("a forecast", func() bool { return b.relay.Status().FullIn > 0 })
	if s := b.relay.Status(); s.FullIn != lasts(float64(room*7/8-s.Used), s.Growth) {
		t.Errorf("%+v", s)
	}
	b.linked.Store(true)
	b.until("its end", func() bool { return b.relay.Status().FullIn == 0 })
}
