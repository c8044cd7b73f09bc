package source

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A lease that a running writer gets costs no write and ends as any other. To take it away
// lifts no stop.
func TestALeaseComesAndGoes(t *testing.T) {
	var passed atomic.Int64
	cfg, began := nbdConfig(t, ""), time.Now()
	cfg.Now = func() time.Time { return began.Add(time.Duration(passed.Load())) }
	h, g := openOne(t, cfg)
	t.Cleanup(func() { h.Close() })
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	g.lease.start(t.Context(), &wg)
	write := func() error { return g.disks.Volumes()[0].Write(make([]byte, 512), 0, false) }
	with := cfg.Groups[0]
	with.Lease = time.Second
	g.contact.keepWelcome(ship.Welcome{})
	g.Reconfigure(with)
	g.lease.apply(t.Context())
	if err := write(); err != nil {
		t.Fatal(err)
	}
	passed.Add(int64(time.Second))
	eventually(t, "the end of the lease", func() bool { return g.disks.ReadOnly() != nil })
	if err := g.stopper.stopClients(&ship.JobOrder{ID: 1}, nil, func() error { return nil }, nil); err != nil {
		t.Fatal(err)
	}
	g.Reconfigure(cfg.Groups[0])
	if err := write(); !errors.Is(err, redoubt.ErrReadOnly) {
		t.Fatalf("a write during a planned failover: %v", err)
	}
	if _, err := g.ForceResume(); err != nil || write() != nil {
		t.Fatal(err, write())
	}
}

func TestNoReservationBeyondTheFileSystem(t *testing.T) {
	dir := t.TempDir() + "/not/made/yet"
	if small, huge := roomFor(dir, 4096), roomFor(dir, 1<<62); small != nil || !errors.Is(huge, redoubt.ErrState) {
		t.Fatal(small, huge)
	}
}

// Files that a journal has made under a higher bound do not keep it from going round.
func TestAJournalShrinks(t *testing.T) {
	cfg := nbdConfig(t, "")
	gc := &cfg.Groups[0]
	gc.JournalMax, gc.Preallocate, gc.Lenient, gc.FullWait = 16<<20, true, true, time.Minute
	h, g := openOne(t, cfg)
	defer h.Close()
	gc.JournalMax = 4 << 20
	g.Reconfigure(*gc)
	for range 80 {
		if err := errors.Join(g.disks.Volumes()[0].Write(make([]byte, 256<<10), 0, true), g.secondary().Ack(g.journal.Head().LSN)); err != nil {
			t.Fatal(err)
		}
	}
	if st := g.journal.Stats(); st.MaxBytes != 4<<20 || st.Files != 16 {
		t.Fatalf("%+v", st)
	}
}
