package target

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// livingSite gives a challenged host time to reconnect on a busy machine. Owners stay, because
// a new owner would take a copy for a restart of the original.
func livingSite(t *testing.T) *site {
	return openSite(&site{t: t, set: func(o *Options) { o.LifeGrace = 10 * time.Second }, logFile: 4 << 20, silent: time.Minute, cache: 4 << 20}, 3)
}

// live gives the source a life that goes on from those before.
func (s *source) live(id string, before ...ship.PastLife) {
	s.more.Life = &ship.Life{ID: id, Before: before}
	s.sent.Store(uint64(s.j.Head().LSN))
}

// copied returns a host with what this one has now, as a copy of its machine has.
func (s *source) copied() *source {
	s.t.Helper()
	c := &source{t: s.t, site: s.site, name: s.name, group: s.group, cred: s.cred, disks: s.disks, rng: s.rng, lin: s.lin, maxDelta: s.maxDelta,
		snaps: map[redoubt.LSN][][]byte{}, times: map[redoubt.LSN]int64{}}
	s.mu.Lock()
	for _, b := range s.now {
		c.now = append(c.now, append([]byte(nil), b...))
	}
	s.mu.Unlock()
	dir := filepath.Join(s.t.TempDir(), "journal")
	noErr(s.t, os.CopyFS(dir, os.DirFS(s.dir)))
	var err error
	c.j, err = journal.Open(dir, journal.Options{FS: vfs.OS, SegmentSize: 4 << 20})
	noErr(s.t, err)
	s.t.Cleanup(func() { noErr(s.t, c.j.Close()) })
	return c
}

// A copy of a protected machine that is started does not take the place of the
// original, which has nothing to do for that; both are told.
func TestACopyIsRefused(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	src.live("a")
	src.run()
	src.copyAll()
	src.shipped()
	clone := src.copied()
	clone.live("b", ship.PastLife{ID: "a", Until: clone.j.Head().LSN})
	clone.write(20)
	head := src.j.Head().LSN
	clone.run()
	s.eventually("the copy to be refused", func() bool { return errors.Is(clone.send.Status().LastError, redoubt.ErrDenied) })
	src.write(50)
	src.shipped()
	g, _ := s.nodes[0].node.Catalog().Group(src.group)
	if l := s.nodes[0].node.Catalog().Lives(src.group); l.Life != "a" || len(l.Others) != 1 || l.Others[0].Life != "b" || g.State != catalog.StateProtected || clone.send.Status().Acked.LSN > head {
		t.Fatalf("%+v, the group is %s, of the copy %s was taken", l, g.State, clone.send.Status().Acked)
	}
	if n := s.owner(src.group).store.Second(&g); n == nil || n.Other.Life != "b" {
		t.Errorf("the owner says %+v", n)
	}
	src.snap()
	src.checkAll(1)
}

// A host that is put back to an earlier state of itself, and has written more
// since than it had lost, does not go on where it left off. When the one that had
// shipped the rest comes after all, nothing was lost.
func TestAHostThatWasPutBack(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	src.live("a")
	stop := src.run()
	src.copyAll()
	src.shipped()
	old := src.copied()
	src.write(20)
	src.shipped()
	noErr(t, stopped(stop()))
	at := src.snap()
	src.live("c", ship.PastLife{ID: "a", Until: at})

	old.live("b", ship.PastLife{ID: "a", Until: old.j.Head().LSN})
	old.write(100)
	stop = old.run()
	s.eventually("the old state to be told", func() bool {
		select {
		case <-old.ended:
			return true
		default:
			return false
		}
	})
	var lost *ship.LostError
	if err := stop(); !errors.As(err, &lost) || !strings.Contains(lost.Welcome.Lost, "earlier state") {
		t.Fatalf("the old state: %v", err)
	}
	known := s.nodes[0].node.Catalog()
	if g, _ := known.Group(src.group); g.State != catalog.StateResyncRequired || g.Committed.LSN != at {
		t.Fatalf("the group is %s, %s is stored and %d was", g.State, g.Committed, at)
	}
	old.live("d", ship.PastLife{ID: "a", Until: old.j.Head().LSN - 100}, ship.PastLife{ID: "b", Until: old.j.Head().LSN})
	if w, err := old.greet(func(h *ship.Hello) { h.Probe = false }); err != nil || w.Lost == "" {
		t.Errorf("after a restart: %+v, %v", w, err)
	}

	src.run()
	src.write(20)
	src.shipped()
	if g, _ := known.Group(src.group); g.State != catalog.StateProtected {
		t.Fatalf("the group is %s", g.State)
	}
	old.run()
	s.eventually("the old state to be refused", func() bool { return errors.Is(old.send.Status().LastError, redoubt.ErrDenied) })
	src.snap()
	src.checkAll(1)
}

// A source goes on after each start, also if some were never heard of, and when
// the secondary itself was put back: it is the same host.
func TestLivesGoOn(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	src.live("a")
	stop := src.run()
	src.copyAll()
	var past []ship.PastLife
	for _, id := range []string{"b", "c", "d", "e"} {
		src.write(20)
		if id != "c" { // nothing was heard of b
			src.shipped()
		}
		noErr(t, stopped(stop()))
		past = append(past, ship.PastLife{ID: src.more.Life.ID, Until: src.j.Head().LSN})
		src.live(id, past...)
		if id != "b" {
			stop = src.run()
		}
	}
	src.write(20)
	src.shipped()
	g, _ := s.nodes[0].node.Catalog().Group(src.group)
	if l := s.nodes[0].node.Catalog().Lives(src.group); l.Life != "e" || len(l.Others) != 0 || g.State != catalog.StateProtected {
		t.Fatalf("%+v, %s", l, g.State)
	}
	back := catalog.Lives{Life: "b", Epoch: 1}
	if k, why := relationOf(&back, &g, &ship.Hello{Epoch: 1, Life: &ship.Life{ID: "e", Before: append(past, ship.PastLife{ID: "b", Until: g.Committed.LSN})}}, false); k != laterStart {
		t.Errorf("%d, %s", k, why)
	}
	if k, why := relationOf(&back, &g, &ship.Hello{Epoch: 1, Life: &ship.Life{ID: "b", Sent: g.Committed.LSN - 1}}, false); k != olderCopy {
		t.Errorf("a running machine that was put back: %d, %s", k, why)
	}
}

// While two hosts speak as the source, an operator says which one is right.
func TestResyncAsksWhichOne(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	src.live("a")
	src.run()
	src.copyAll()
	src.shipped()
	clone := src.copied()
	clone.live("b", ship.PastLife{ID: "a", Until: clone.j.Head().LSN})
	clone.run()
	s.eventually("the copy to be refused", func() bool { return errors.Is(clone.send.Status().LastError, redoubt.ErrDenied) })
	store := s.nodes[1].store
	for host, want := range map[string]error{"": redoubt.ErrState, "10.9.9.9": redoubt.ErrNotFound, "127.0.0.1": redoubt.ErrInvalid} {
		if _, err := store.Resync(t.Context(), src.group, host); !errors.Is(err, want) || redoubt.Hint(err) == "" {
			t.Errorf("with %q: %v", host, err)
		}
	}
	g, err := store.Resync(t.Context(), src.group, "b")
	noErr(t, err)
	if w, err := clone.greet(func(*ship.Hello) {}); err != nil || w.Compare.IsZero() || w.Epoch != g.Epoch {
		t.Errorf("the chosen one: %+v, %v", w, err)
	}
	if w, err := src.greet(func(*ship.Hello) {}); err != nil || !w.Refused() || !w.Compare.IsZero() {
		t.Errorf("the other one: %+v, %v", w, err)
	}
}

// A new host, or one that had lost its journal, comes home as a replica and takes
// over: no life of before is its own, and the history proves that it is no copy.
func TestANewHostComesHome(t *testing.T) {
	lin := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 100}, {Epoch: 3, Parent: 2, At: 250}}
	g := catalog.Group{Epoch: 3, Lineage: lin, Committed: redoubt.Position{Epoch: 3, LSN: 250}}
	l := catalog.Lives{Life: "old", Epoch: 1}
	for name, c := range map[string]struct {
		epoch redoubt.Epoch
		head  redoubt.LSN
		want  relation
	}{
		"it asks who writes":       {2, 250, laterStart},
		"it writes":                {3, 260, laterStart},
		"its copy was not whole":   {2, 249, olderCopy},
		"it is an old one's copy":  {1, 400, olderCopy},
		"it is of another history": {4, 400, olderCopy},
	} {
		for host, before := range map[string][]ship.PastLife{"new": nil, "put back before": {{ID: "old", Until: 50}}} {
			if k, why := relationOf(&l, &g, &ship.Hello{Epoch: c.epoch, Head: c.head, Life: &ship.Life{ID: "new", Before: before}}, false); k != c.want {
				t.Errorf("a host that was %s, %s: %d, %s", host, name, k, why)
			}
		}
	}
}

// A source that had lost its journal begins the epoch of its resynchronisation
// at what is stored. It may have been killed before it had heard of that epoch, when its
// journal was short: all that is stored then is of before it.
func TestAKillBeforeTheResynchronisationBegins(t *testing.T) {
	lin := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 1000}}
	l := catalog.Lives{Life: "chosen", Epoch: 2}
	hello := func(e redoubt.Epoch, until redoubt.LSN) *ship.Hello {
		return &ship.Hello{Epoch: e, Head: 1000, Life: &ship.Life{ID: "next", Sent: 1000, Before: []ship.PastLife{{ID: "chosen", Until: until}}}}
	}
	g := catalog.Group{Epoch: 2, Lineage: lin, Committed: redoubt.Position{Epoch: 2, LSN: 1000}}
	if k, why := relationOf(&l, &g, hello(2, 5), false); k != laterStart {
		t.Errorf("after a kill before the epoch: %d, %s", k, why)
	}
	g.Committed.LSN = 1010
	if k, why := relationOf(&l, &g, hello(2, 1010), false); k != laterStart {
		t.Errorf("after a kill in the epoch: %d, %s", k, why)
	}
	if k, _ := relationOf(&l, &g, hello(2, 1009), false); k != olderCopy {
		t.Errorf("without what it has shipped in the epoch: %d", k)
	}
	g = catalog.Group{Epoch: 3, Lineage: append(lin, redoubt.Fork{Epoch: 3, Parent: 2, At: 1000}), Committed: redoubt.Position{Epoch: 3, LSN: 1000}}
	if k, why := relationOf(&l, &g, hello(3, 5), false); k != laterStart {
		t.Errorf("after a second resynchronisation: %d, %s", k, why)
	}
}

// A host that came without what is stored, and has got it since, is not its own second host.
func TestAHostIsNoCopyOfItself(t *testing.T) {
	s := livingSite(t)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.shipped()
	noErr(t, stopped(stop()))
	store := s.owner(src.group).store
	for name, known := range map[string]catalog.Lives{
		"installed again":             {Life: "a", Epoch: 1, Lost: "c"},
		"and restarted":               {Life: "a", Epoch: 1, Lost: "b"},
		"put back while it ran":       {Life: "c", Epoch: 1, Lost: "c"},
		"noted by an earlier version": {Life: "c", Epoch: 1, Others: []catalog.OtherLife{{Life: "c"}}},
	} {
		noErr(t, store.setLives(t.Context(), catalog.SetLives{Group: src.group, Was: store.catalog.Lives(src.group).Life, Lives: known}))
		h := ship.Hello{Group: src.group, Epoch: 3, Life: &ship.Life{ID: "c", Before: []ship.PastLife{{ID: "b"}}}}
		var ok bool
		s.eventually("a verdict", func() bool {
			g, err := store.group(src.group)
			noErr(t, err)
			g.Epoch, g.Lineage = 3, redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 1}, {Epoch: 3, Parent: 2, At: 2}} // failed over and back
			_, ok, err = store.checkHost(t.Context(), &g, &h, &ship.Welcome{})
			return err == nil
		})
		if l := store.catalog.Lives(src.group); !ok || l.Lost != "" || len(l.Others) > 0 {
			t.Errorf("%s: taken %v, %+v", name, ok, l)
		}
	}
}
