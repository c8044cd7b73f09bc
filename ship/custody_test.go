package ship

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// ward is a journal of 100 records of which the secondary has 10, and a run at relay "a".
type ward struct {
	*Custody
	t    *testing.T
	cur  *journal.Cursor
	life *Life
	run  Run
}

func newWard(t *testing.T) *ward {
	j, err := journal.Open(filepath.Join(t.TempDir(), "j"), journal.Options{Create: true, SegmentSize: 1 << 20, Start: redoubt.Position{Epoch: 1}})
	succeeds(t, err)
	t.Cleanup(func() { succeeds(t, j.Close()) })
	for i := range uint64(100) {
		succeeds(t, j.Append([]redoubt.Write{{Kind: redoubt.KindZero, Disk: 1, Extent: redoubt.Extent{Off: i << 12, Len: 1 << 12}}}))
	}
	w := &ward{t: t, life: &Life{ID: "one", Sent: 100}}
	w.cur, err = j.Cursor("target", 10)
	succeeds(t, err)
	w.Custody, err = OpenCustody(j)
	succeeds(t, err)
	succeeds(t, w.noteSecondary(1, 0))
	w.begins("a", Holding{}, 11)
	return w
}

func (w *ward) begins(relay string, h Holding, want redoubt.LSN) {
	w.t.Helper()
	run, start, err := w.beginFreeRun(map[string]Holding{relay: h}, w.cur.Acked(), w.life)
	if err != nil || run <= w.run || start != want {
		w.t.Fatalf("run %d after %d begins at %d, want %d: %v", run, w.run, start, want, err)
	}
	w.run = run
}

func (w *ward) holds(first, last redoubt.LSN) Holding {
	return Holding{First: first, Last: last, Run: w.run}
}

func (w *ward) hears(copies int, all ...Holding) {
	succeeds(w.t, w.updateReach(all, copies, true, w.cur.Acked(), w.life))
}

// is asks a Custody that was opened anew: all of this is durable.
func (w *ward) is(entrusted redoubt.LSN, gap bool) {
	w.t.Helper()
	c, err := OpenCustody(w.j)
	succeeds(w.t, err)
	if _, on := c.Gap(); on != gap || c.Entrusted(w.cur.Acked()).UpTo != entrusted {
		w.t.Fatalf("gap %v and %+v, want %v and up to %d", on, c.Entrusted(w.cur.Acked()), gap, entrusted)
	}
}

func TestCustody(t *testing.T) {
	for name, then := range map[string]func(w *ward){
		"delivered": func(w *ward) {
			succeeds(w.t, w.cur.Ack(40))
			w.hears(1)
			if w.is(0, false); w.j.GivenUp() != 0 {
				w.t.Error("the dirty map stays")
			}
		},
		"delivered without an ack": func(w *ward) {
			succeeds(w.t, w.Arrived(w.cur, 39))
			w.is(40, false)
			succeeds(w.t, w.Arrived(w.cur, 50))
			if w.is(0, false); w.j.GivenUp() != 0 || w.cur.Acked() != 40 {
				w.t.Errorf("given up to %d, acknowledged %d", w.j.GivenUp(), w.cur.Acked())
			}
		},
		"lost": func(w *ward) {
			succeeds(w.t, w.stopWaiting())
			w.hears(1, w.holds(11, 60)) // too late: the gap may have been told
			w.is(0, true)
		},
		"more is given up than is held": func(w *ward) {
			succeeds(w.t, w.GiveUp(w.cur, 80))
			w.is(60, true)
			if run, _ := w.beginBoundRun(nil, 59); run != 0 {
				w.t.Error("what the relay holds is made void")
			}
			w.hears(1, w.holds(11, 90))
			w.is(80, false)
		},
		"another relay": func(w *ward) {
			old := w.holds(11, 60)
			w.begins("b", Holding{}, 41)
			w.hears(1, old)
			succeeds(w.t, w.GiveUp(w.cur, 50))
			w.is(40, true)
		},
		"two copies": func(w *ward) {
			w.hears(2, w.holds(11, 90))
			succeeds(w.t, w.Entrust(w.cur, 100))
			w.is(40, false)
			w.hears(2, w.holds(11, 90), w.holds(11, 70))
			succeeds(w.t, w.Entrust(w.cur, 100))
			w.is(70, false)
		},
		"another epoch": func(w *ward) {
			succeeds(w.t, w.j.SetEpoch(2))
			w.is(0, true)
		},
		"the host restarts": func(w *ward) {
			w.life = &Life{ID: "two", Sent: 100, Before: []PastLife{{"one", 100}}}
			w.begins("a", w.holds(11, 60), 61)
		},
		"the host was put back": func(w *ward) {
			w.life = &Life{ID: "two", Sent: 100, Before: []PastLife{{"one", 50}}}
			w.begins("a", w.holds(11, 60), 41)
		},
		"the relay has a hole": func(w *ward) { w.begins("a", w.holds(45, 60), 41) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWard(t)
			w.hears(1, w.holds(11, 60))
			succeeds(t, w.GiveUp(w.cur, 40))
			w.is(40, false)
			then(w)
		})
	}
}

// A sender that starts while no relay answers builds no delta that would tell the age of entrusted writes.
func TestEntrustedWritesLag(t *testing.T) {
	w := newWard(t)
	w.hears(1, w.holds(11, 60))
	succeeds(t, w.GiveUp(w.cur, 40))
	world := newWorld(t)
	o := world.options(w.j)
	o.Cursor, o.Now = "target", func() time.Time { return time.Now().Add(time.Hour) }
	o.Way = &WayOptions{Custody: w.Custody, Life: func() *Life { return w.life }, Policy: func() WayPolicy { return WayPolicy{Copies: 1} }}
	s, _ := world.run(o)
	await(t, "the way", func() bool { return s.Status().Way != nil })
	if st := s.Status(); st.LagWrites != 90 || st.LagTime < time.Hour {
		t.Errorf("%d writes lag by %s", st.LagWrites, st.LagTime)
	}
}
