package source

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// TestReverseStart: how reverse replication begins follows from where the histories part.
func TestDivergedReplica(t *testing.T) {
	two := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 500}}
	here := side{role: Role{Mode: ModeReplica, Epoch: 2, Lineage: two, WholeAt: 600}, head: redoubt.Position{Epoch: 2, LSN: 700}}
	for _, c := range []struct {
		name  string
		hello ship.Hello
		want  bool
	}{
		{"the stream was interrupted", ship.Hello{Epoch: 2, Lineage: two, Tail: 701}, false},
		{"the sender has another record", ship.Hello{Epoch: 2, Lineage: two, Tail: 501, DiffersAt: 700}, true},
		{"the sender has trimmed the last record of this side", ship.Hello{Epoch: 2, Lineage: two, Tail: 702}, true},
		{"another epoch with the same number", ship.Hello{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 400}}, Tail: 401}, true},
		{"a later epoch", ship.Hello{Epoch: 3, Lineage: append(two, redoubt.Fork{Epoch: 3, Parent: 2, At: 800}), Tail: 801}, false},
	} {
		if got := here.diverged(c.hello); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	for head, want := range map[redoubt.LSN]bool{499: true, 500: false, 501: false} {
		fenced := side{role: Role{Mode: ModeFenced, Epoch: 1}, head: redoubt.Position{Epoch: 1, LSN: head}}
		if got := fenced.diverged(ship.Hello{Epoch: 2, Lineage: two}); got != want {
			t.Errorf("a former writer at LSN %d: %v", head, got)
		}
	}
	here.role.Unrelated = true
	if got, want := here.meets(ship.Hello{Epoch: 2, Lineage: two}), (reverseStart{resync: true, unknown: true, dirtyAfter: 700}); got != want {
		t.Errorf("it begins with %+v, want %+v", got, want)
	}
}

func TestReverseStart(t *testing.T) {
	one := redoubt.Lineage{{Epoch: 1}}
	two := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 500}}
	again := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 500}, {Epoch: 3, Parent: 1, At: 300}}
	fenced := Role{Mode: ModeFenced, Epoch: 1, Lineage: one, FencedBy: two}
	replaced, replica, copying := fenced, Role{Mode: ModeReplica, Epoch: 2, Lineage: two, WholeAt: 600}, Role{Mode: ModeReplica, Epoch: 2, Lineage: two}
	replaced.Replaced = true
	at := func(e redoubt.Epoch, l redoubt.LSN) redoubt.Position { return redoubt.Position{Epoch: e, LSN: l} }
	for _, c := range []struct {
		name    string
		side    side
		lineage redoubt.Lineage
		tail    redoubt.LSN // of the other side's journal
		want    reverseStart
	}{
		{"a planned failover: equal", side{role: fenced, head: at(1, 500), trimmed: 400}, two, 501, reverseStart{follows: true, fork: 500}},
		{"equal, but the other journal begins later", side{role: fenced, head: at(1, 500), trimmed: 400}, two, 502, reverseStart{resync: true, fork: 500, dirtyAfter: 500}},
		{"equal, but a disk was added for reverse replication", side{role: fenced, head: at(1, 500), trimmed: 400, foreign: true}, two, 501, reverseStart{resync: true, fork: 500, dirtyAfter: 500}},
		{"writes that were lost", side{role: fenced, head: at(1, 560), trimmed: 400}, two, 501, reverseStart{resync: true, fork: 500, dirtyAfter: 500}},
		{"an older point, and the journal has trimmed some of what came after", side{role: fenced, head: at(1, 560), trimmed: 400}, again, 301, reverseStart{resync: true, fork: 300, dirtyAfter: 400}},
		{"this side lacks the last writes", side{role: fenced, head: at(1, 480), trimmed: 400}, two, 501, reverseStart{resync: true, fork: 500, dirtyAfter: 480}},
		{"another image", side{role: replaced, head: at(1, 500), trimmed: 400}, two, 501, reverseStart{resync: true, unknown: true, fork: 500, dirtyAfter: 500}},
		{"the stream was interrupted", side{role: replica, head: at(2, 700), trimmed: 650}, two, 501, reverseStart{fork: redoubt.LSN(math.MaxUint64)}},
		{"the copy was interrupted", side{role: copying, head: at(2, 550), trimmed: 500}, two, 501, reverseStart{unknown: true, mixture: true, fork: redoubt.LSN(math.MaxUint64)}},
		{"a crash before the journal's reset", side{role: copying, head: at(1, 560), trimmed: 400}, two, 501, reverseStart{resync: true, fork: 500, dirtyAfter: 500}},
		{"a replica, and a point from before its epoch", side{role: replica, head: at(2, 700), trimmed: 650}, again, 301, reverseStart{resync: true, unknown: true, fork: 300, dirtyAfter: 700}},
		{"a replica whose writer is lost, at the same LSN", side{role: replica, head: at(2, 700), trimmed: 650}, append(two, redoubt.Fork{Epoch: 3, Parent: 2, At: 700}), 701, reverseStart{resync: true, fork: 700, dirtyAfter: 700}},
		{"an unfinished copy, and a later failover", side{role: copying, head: at(2, 550), trimmed: 500}, again, 301, reverseStart{resync: true, unknown: true, mixture: true, fork: 300, dirtyAfter: 550}},
	} {
		if got := c.side.meets(ship.Hello{Epoch: c.lineage.Current(), Lineage: c.lineage, Tail: c.tail}); got != c.want {
			t.Errorf("%s:\n%+v, want\n%+v", c.name, got, c.want)
		}
	}
}

// A writer that took over again between the fence and the stream is not made a replica.
func TestAWriterTakesNoReverseStream(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	w := fencedBy(g)
	hello := ship.Hello{Group: g.cfg.Name, UUID: g.authority.uuid(), Reverse: true, Epoch: w.Epoch, Lineage: w.Lineage, Disks: append(slices.Clone(g.Disks()), redoubt.Disk{ID: 9, Name: "d9", Size: 1 << 20}), Tail: 1}
	_, s, err := g.replica().open(pki.Identity{Role: pki.RoleTarget, Name: "t1"}, hello)
	if s != nil || !errors.Is(err, redoubt.ErrState) || redoubt.Hint(err) == "" {
		t.Errorf("stream %v, %v", s, err)
	}
	if r := g.Role(); r.Mode != ModeWriter || r.Epoch != 1 || g.disks.ReadOnly() != nil {
		t.Errorf("%+v, read-only: %v", r, g.disks.ReadOnly())
	}
	if wanted := g.authority.identity().Wanted; wanted != nil {
		t.Errorf("the writer wants the disks of the other history: %+v", wanted)
	}
}

// A stream that was let in before this side came to a later epoch does not lead it back.
func TestAReplicaTakesNoEarlierEpoch(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	old, w := g.Role(), fencedBy(g)
	if err := g.fenced().enter(w); err != nil {
		t.Fatal(err)
	}
	g.authority.step.Lock()
	err := g.replica().follow(ship.Hello{Epoch: w.Epoch, Lineage: w.Lineage})
	g.authority.step.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	hello := ship.Hello{Group: g.cfg.Name, UUID: g.authority.uuid(), Reverse: true, Epoch: old.Epoch, Lineage: old.Lineage, Disks: g.Disks(), Tail: 1}
	if _, s, err := g.replica().open(pki.Identity{Role: pki.RoleTarget, Name: "t1"}, hello); s != nil || !errors.Is(err, redoubt.ErrState) {
		t.Errorf("stream %v, %v", s, err)
	}
}
