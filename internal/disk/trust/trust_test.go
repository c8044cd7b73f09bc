package trust

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

var early, late = redoubt.Position{Epoch: 1, LSN: 7}, redoubt.Position{Epoch: 2, LSN: 9}

// sentence is what version 0.3.0 stored for the damage "a loss" after early.
const sentence = "possible data damage: the disks, and recovery points and branches after 1:7, may be wrong even if the sites are equal: a loss"

func TestGroupShowsItsWorstDisk(t *testing.T) {
	var g Group
	for i, step := range []struct {
		report  Report
		disk    redoubt.DiskID
		want    Status
		warning string
		awaits  bool
	}{
		{Report{Event: StoppedUncleanly, Cause: "a crash"}, 1, Status{State: InDoubt, Cause: "a crash"}, "", true},
		{Report{Event: ObservedChange, Cause: "a write"}, 2, Status{State: InDoubt, Cause: "a write"}, "a write", true},
		{Report{Event: StoppedUncleanly, Cause: "a crash"}, 1, Status{State: InDoubt, Cause: "a write"}, "a write", true},
		{Report{Event: Copied, Copy: Unchecked}, 1, Status{State: InDoubt, Cause: "a write"}, "a write", true},
		{Report{Event: FoundDamaged, After: early, Damage: "a loss"}, 1, Status{Damaged, early, "a loss"}, sentence, true},
		{Report{Event: FoundDamaged, After: late, Damage: "another"}, 1, Status{Damaged, early, "a loss"}, sentence, true},
		{Report{Event: FoundEqual}, 1, Status{Damaged, early, "a loss"}, sentence, true},
		{Report{Event: Accepted}, 1, Status{State: InDoubt, Cause: "a write"}, "a write", true},
		{Report{Event: Examined}, 2, Status{State: InDoubt, Cause: "a write"}, "", false},
		{Report{Event: FoundEqual}, 2, Status{State: Trusted}, "", false},
	} {
		before, disks := g, maps.Clone(g.Disks)
		g = g.Apply(step.report, step.disk)
		if g.Status() != step.want || g.Warning() != step.warning || g.AwaitsVerification() != step.awaits {
			t.Errorf("step %d: %+v has status %+v and warning %q", i, g, g.Status(), g.Warning())
		}
		if !maps.Equal(before.Disks, disks) {
			t.Errorf("step %d has changed the earlier value", i)
		}
	}
}

func TestOldGroupIsConverted(t *testing.T) {
	loss := Status{Damaged, early, "a loss"}
	type disks = map[redoubt.DiskID]Disk
	for stored, want := range map[string]Group{
		`{}`:                              {},
		`{"doubted":[2]}`:                 {Disks: disks{2: {Doubt: Possible}}},
		`{"suspicion":"x"}`:               {Disks: disks{1: {Doubt: Suspected}, 2: {Doubt: Suspected}}, Cause: "x"},
		`{"suspicion":"x","doubted":[2]}`: {Disks: disks{2: {Doubt: Suspected}}, Cause: "x"},
		`{"suspicion":"x","doubted":[2],"uncompared":true}`:             {Disks: disks{2: {Doubt: Observed}}, Cause: "x"},
		`{"unprovable":{"cause":"a loss","after":{"epoch":1,"lsn":7}}}`: {Disks: disks{1: {Damaged: true}, 2: {Damaged: true}}, Damage: loss},
		`{"unprovable":{"cause":"` + sentence + `"}}`:                   {Disks: disks{1: {Damaged: true}, 2: {Damaged: true}}, Damage: loss},
	} {
		var r OldGroup
		if err := json.Unmarshal([]byte(stored), &r); err != nil {
			t.Fatal(err)
		}
		got := r.Convert([]redoubt.DiskID{1, 2})
		if !maps.Equal(got.Disks, want.Disks) || got.Damage != want.Damage || want.Cause != "" && got.Cause != want.Cause {
			t.Errorf("%s: got %+v, want %+v", stored, got, want)
		}
	}
}

func TestSentenceIsReadBack(t *testing.T) {
	for text, want := range map[string]Status{"": {State: Trusted}, "a write": {State: InDoubt, Cause: "a write"}, sentence: {Damaged, early, "a loss"}} {
		if got := (Status{}).Or(text); got != want || got.String() != text {
			t.Errorf("%q: got %+v", text, got)
		}
		if sent := (Status{State: InDoubt, Cause: "a crash"}); sent.Or(text) != sent {
			t.Errorf("%q has replaced the fields", text)
		}
	}
}
