package source

import (
	"errors"
	"reflect"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// TestTransitions has every event in every mode. A row without a role is refused.
func TestTransitions(t *testing.T) {
	one := redoubt.Lineage{{Epoch: 1}}
	two := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 50}}
	three := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 50}, {Epoch: 3, Parent: 2, At: 70}}
	writer := Role{Mode: ModeWriter, Epoch: 1, Lineage: one, Branch: "b", Replaced: true, Swaps: 1}
	fenced := Role{Mode: ModeFenced, Epoch: 1, Lineage: one, FencedBy: two, Reason: "failover", Branch: "b", Replaced: true, Swaps: 1}
	replica := Role{Mode: ModeReplica, Epoch: 2, Lineage: two, WholeAt: 60, Branch: "b"}
	c := cause{epoch: 3, lineage: three, reason: "again", head: 70}
	refused := Role{}
	for _, x := range []struct {
		event event
		from  Role
		want  Role
	}{
		// A fence keeps this side's epoch, which its records belong to.
		{evFenced, writer, Role{Mode: ModeFenced, Epoch: 1, Lineage: one, FencedBy: three, Reason: "again", Replaced: true, Swaps: 1}},
		{evFenced, fenced, refused},
		{evFenced, replica, refused},
		{evRepeated, writer, refused},
		{evRepeated, fenced, Role{Mode: ModeFenced, Epoch: 1, Lineage: one, FencedBy: three, Reason: "again", Branch: "b", Replaced: true, Swaps: 1}},
		{evRepeated, replica, refused},
		// No other host writes to the disks of a writer: it is fenced first.
		{evCopied, writer, refused},
		{evCopied, fenced, Role{Mode: ModeReplica, Epoch: 3, Lineage: three, Branch: "b", Replaced: true}},
		{evCopied, replica, Role{Mode: ModeReplica, Epoch: 3, Lineage: three, Branch: "b"}},
		{evFollows, writer, refused},
		{evFollows, fenced, Role{Mode: ModeReplica, Epoch: 3, Lineage: three, WholeAt: 70, Branch: "b"}},
		{evFollows, replica, Role{Mode: ModeReplica, Epoch: 3, Lineage: three, WholeAt: 70, Branch: "b"}},
		// A writer that goes on keeps its clients (Since, Swaps). An image that was
		// replaced stays unknown until it was compared or copied.
		{evTakesOver, writer, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b", Replaced: true, Since: 1, Swaps: 1}},
		{evTakesOver, fenced, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b", Replaced: true}},
		{evTakesOver, replica, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b"}},
		{evCompared, writer, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b", Since: 1, Swaps: 1}},
		{evCompared, fenced, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b"}},
		{evCompared, replica, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b"}},
		{evProtected, writer, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b", Since: 1, Swaps: 1}},
		{evProtected, fenced, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b"}},
		{evProtected, replica, Role{Mode: ModeWriter, Epoch: 3, Lineage: three, Branch: "b"}},
	} {
		got, err := x.from.after(x.event, c)
		if x.want.Mode == "" {
			if !errors.Is(err, redoubt.ErrState) || !reflect.DeepEqual(got, x.from) {
				t.Errorf("%s, a %s: %+v, %v, want it refused", x.event, x.from.Mode, got, err)
			}
		} else if err != nil || !reflect.DeepEqual(got, x.want) {
			t.Errorf("%s, a %s:\n%+v, %v, want\n%+v", x.event, x.from.Mode, got, err, x.want)
		}
	}
}

func TestTakeover(t *testing.T) {
	one := redoubt.Lineage{{Epoch: 1}}
	cancelled := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 300}, {Epoch: 3, Parent: 1, At: 500}}
	failedBack := redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 500}, {Epoch: 3, Parent: 2, At: 650}}
	writer := Role{Mode: ModeWriter, Epoch: 1, Lineage: one}
	fenced := Role{Mode: ModeFenced, Epoch: 1, Lineage: one}
	replica := Role{Mode: ModeReplica, Epoch: 2, Lineage: failedBack[:2], WholeAt: 600}
	for _, c := range []struct {
		name       string
		role       Role
		lineage    redoubt.Lineage
		tail, head redoubt.LSN
		want       error
	}{
		{"cancelled, nothing written since", fenced, cancelled, 400, 500, nil},
		{"cancelled, the writer went on alone", writer, cancelled, 400, 560, nil},
		{"cancelled, but the tail above the fork is gone", writer, cancelled, 510, 560, redoubt.ErrGap},
		{"cancelled twice in one absence", writer, append(cancelled[:3:3], redoubt.Fork{Epoch: 4, Parent: 3, At: 500}), 400, 560, nil},
		{"failed back to the replica", replica, failedBack, 640, 650, nil},
		{"the replica lacks the last writes", replica, failedBack, 640, 649, redoubt.ErrGap},
		{"the replica has more than the fork", replica, failedBack, 640, 651, redoubt.ErrGap},
		{"the copy is not complete", Role{Mode: ModeReplica, Epoch: 2, WholeAt: 660}, failedBack, 640, 650, redoubt.ErrState},
		{"the baseline never came", Role{Mode: ModeReplica, Epoch: 2}, failedBack, 640, 650, redoubt.ErrState},
		{"failed back while this side was never a replica", fenced, failedBack, 400, 560, redoubt.ErrFenced},
		{"cancelled, but the disk is another one", Role{Mode: ModeFenced, Epoch: 1, Lineage: one, Replaced: true}, cancelled, 400, 500, redoubt.ErrState},
		{"cancelled, and the writer went on with another disk", Role{Mode: ModeWriter, Epoch: 1, Lineage: one, Replaced: true}, cancelled, 400, 560, nil},
		{"the replica's disk is another one", Role{Mode: ModeReplica, Epoch: 2, WholeAt: 600, Replaced: true}, failedBack, 640, 650, redoubt.ErrState},
		{"the epoch is on no path", Role{Mode: ModeFenced, Epoch: 2}, cancelled, 400, 400, redoubt.ErrFenced},
		{"equal at the failover, but production has written since", Role{Mode: ModeFenced, Epoch: 1},
			redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 3}, {Epoch: 3, Parent: 2, At: 9}}, 1, 3, redoubt.ErrFenced},
		{"not a later epoch", writer, one, 1, 9, redoubt.ErrInvalid},
	} {
		err := c.role.takeover(c.lineage, c.tail, c.head)
		if c.want == nil && err != nil || !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", c.name, err, c.want)
		}
		if err != nil && redoubt.Hint(err) == "" {
			t.Errorf("%s: no hint", c.name)
		}
	}
}
