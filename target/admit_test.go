package target

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// What becomes of a sender, by what has happened before it said Hello. The owner of the
// group is asked, for a stream, unless the case says otherwise.
func TestAdmit(t *testing.T) {
	for _, c := range []struct {
		name string
		c    candidate
		want verdict
	}{
		{"the primary goes on replicating", candidate{}, ships},
		{"the primary reaches a node that does not own the group", candidate{elsewhere: true}, redirected},
		{"replication was paused, or the group is unprotected", candidate{held: true}, waits},
		{"the primary asks how the group is", candidate{probe: true}, answered},
		{"the primary asks while replication is paused", candidate{probe: true, held: true}, answered},
		{"the primary asks a node that does not own the group", candidate{probe: true, elsewhere: true}, answered},

		{"the old primary returns after an unplanned failover", candidate{role: outsider, epoch: diverged}, superseded},
		{"the old primary returns after a planned failover, with every write", candidate{role: outsider, epoch: continued}, superseded},
		{"the old primary asks whether it may still write", candidate{role: outsider, epoch: continued, probe: true}, fenced},
		{"the old primary first reaches a node that does not own the group", candidate{role: outsider, epoch: diverged, elsewhere: true}, redirected},
		{"a node that exported the disks comes back after the failback", candidate{role: outsider, epoch: diverged}, superseded},

		{"the primary takes its disks back in a failback", candidate{epoch: continued}, takesOver},
		{"the primary lacks writes of the disks that it takes back", candidate{epoch: diverged}, conflicting},
		{"the primary asks before it takes its disks back", candidate{epoch: continued, probe: true}, fenced},
		{"the primary takes its disks back while replication is paused", candidate{epoch: continued, held: true}, takesOver},

		{"the group was protected again while its source was away", candidate{epoch: forgotten}, outdated},

		{"the primary's journal was lost, or is an old copy", candidate{compare: true}, compared},
		{"a resynchronisation has begun, and the primary does not know", candidate{epoch: diverged, compare: true}, compared},
		{"the primary's journal was lost while replication is paused", candidate{compare: true, held: true}, compared},
		{"the primary has lost its state, and still writes the group", candidate{role: nameless, compare: true}, compared},
		{"the old primary has lost its state, and another one writes the group", candidate{role: nameless}, fenced},

		{"the secondary has lost the epoch of the primary", candidate{epoch: later}, ships}, // as far as it knows: open refuses it
	} {
		if got := admit(c.c); got != c.want {
			t.Errorf("%s: it is %q, want %q", c.name, got, c.want)
		}
	}
}

// Whatever comes together: a stream is only for the writer of the present epoch, at the
// owner, with nothing to be compared; and an outsider is never told to write.
func TestOnlyTheWriterShips(t *testing.T) {
	n := 0
	for _, r := range []role{writer, outsider, nameless} {
		for _, e := range []epochOf{present, later, continued, diverged, forgotten} {
			for bits := range 16 {
				c := candidate{role: r, epoch: e, probe: bits&1 != 0, elsewhere: bits&2 != 0, compare: bits&4 != 0, held: bits&8 != 0}
				v := admit(c)
				may := r == writer && (e == present || e == later) && bits == 0
				if (v == ships) != may {
					t.Errorf("%+v: %s", c, v)
				}
				if r != writer && (v == takesOver || v == answered || v == waits) {
					t.Errorf("an outsider, %+v: %s", c, v)
				}
				n++
			}
		}
	}
	if n != 240 {
		t.Errorf("%d combinations", n)
	}
}

// The epochs of this group: 1 ended at write 70, where 2 began at a failover; 3 began at
// write 90 of 2, at the failback.
func TestWhereAHistoryEnds(t *testing.T) {
	g := catalog.Group{UUID: "u", Epoch: 3, Writer: "source/web1", Owner: "n1", Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 70}, {Epoch: 3, Parent: 2, At: 90}}}
	for _, c := range []struct {
		name  string
		epoch redoubt.Epoch
		head  redoubt.LSN
		anew  redoubt.Epoch // in which the group was protected again
		want  epochOf
	}{
		{"in the present epoch", 3, 95, 0, present},
		{"in the present epoch, in which the group was protected again", 3, 95, 3, present},
		{"at the failback", 2, 90, 0, continued},
		{"before the failback", 2, 89, 0, diverged},
		{"after the failback, with writes that were lost", 2, 91, 0, diverged},
		{"at the failover, and the epoch after it is not known", 1, 70, 0, diverged},
		{"before the group was protected again", 2, 90, 3, forgotten},
		{"in an epoch that this site has lost", 4, 99, 0, later},
	} {
		h := ship.Hello{UUID: "u", Epoch: c.epoch, Head: c.head}
		if got := candidateOf(&g, &ship.Welcome{Anew: c.anew}, &h, g.Writer, g.Owner); got != (candidate{epoch: c.want}) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

// What is stored ends at write 50 of epoch 2. The primary's journal holds the writes 30 to
// 60, unless the case says otherwise.
func TestMismatch(t *testing.T) {
	type all struct {
		g      catalog.Group
		known  catalog.Binding
		lives  catalog.Lives
		h      ship.Hello
		behind string
	}
	for _, c := range []struct {
		name   string
		change func(*all)
		want   string // a part of the reason; "": it follows
	}{
		{"the journal goes on from what is stored", func(*all) {}, ""},
		{"all that the journal had is stored", func(a *all) { a.h.Tail, a.h.Head = 51, 50 }, ""},
		{"the source was installed again", func(a *all) { a.h.UUID = "" }, "lost its journal and its saved state"},
		{"the journal was lost and created again", func(a *all) { a.h.Journal = "new" }, "replaced by a new one"},
		{"the journal comes from a backup", func(a *all) { a.h.Head = 49 }, "old copy"},
		{"the stream has overtaken a question of its own source", func(a *all) { a.h.Head, a.h.Probe = 49, true }, ""},
		{"the journal lacks writes that are not stored", func(a *all) { a.h.Tail = 52 }, "begins at LSN 52"},
		{"the journal was full, and has given them up", func(a *all) { a.h.Tail, a.h.GivenUp = 52, 51 }, ""},
		{"what it has given up follows what is stored", func(a *all) { a.h.Tail, a.h.GivenUp, a.h.Acked = 56, 55, 50 }, ""},
		{"this site has lost writes that the gap would not bring", func(a *all) { a.h.Tail, a.h.GivenUp, a.h.Acked = 56, 55, 51 }, "had acknowledged LSN 51"},
		{"the machine was put back to a snapshot", func(a *all) { a.behind = "an earlier state" }, "an earlier state"},
		{"an operator has not begun the resynchronisation", func(a *all) { a.known.Lost, a.g.State = "since May", catalog.StateResyncRequired }, "since May"},
		{"an operator has not, and has paused the group", func(a *all) { a.known.Lost, a.g.Prior = "since May", catalog.StateResyncRequired }, "since May"},
		{"the right host is back, after a copy of it had spoken", func(a *all) {
			a.known.Lost, a.g.State = "of the copy", catalog.StateResyncRequired
			a.h.Life, a.lives.Lost = &ship.Life{ID: "right"}, "copy"
		}, ""},
	} {
		a := all{g: catalog.Group{UUID: "u", Epoch: 2, Committed: redoubt.Position{Epoch: 2, LSN: 50}, State: catalog.StateProtected}, known: catalog.Binding{Journal: "j"},
			h: ship.Hello{UUID: "u", Epoch: 2, Tail: 30, Head: 60, Journal: "j"}}
		c.change(&a)
		if got := mismatch(&a.g, &a.known, &a.lives, &a.h, a.behind); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
