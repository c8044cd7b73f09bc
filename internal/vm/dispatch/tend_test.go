package dispatch

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

func TestChoiceOfRunner(t *testing.T) {
	fits := []Fit{
		{Runner: "small", Fit: runner.Fit{Free: 5, Needs: 4}},
		{Runner: "middle", Fit: runner.Fit{Free: 8, Needs: 4}},
		{Runner: "large", Fit: runner.Fit{Free: 10, Needs: 4}},
		{Runner: "unfit", Fit: runner.Fit{Free: 99, Lacks: []string{"a network"}}},
	}
	for _, c := range []struct {
		node  string
		other Placement
		want  string
	}{
		{"middle", Placement{}, "middle"},
		{"small", Placement{}, "large"},
		{"unfit", Placement{Runner: "large", Report: runner.Report{State: runner.Starting}}, "middle"},
		{"large", Placement{Runner: "small", Network: "run"}, "small"},
		{"large", Placement{Runner: "unfit", Network: "run"}, ""},
	} {
		if got, err := choose(&Placement{Network: "run"}, fits, []*Placement{&c.other}, c.node); got != c.want || (err != nil) != (got == "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestOnlyProductionThatHadItsTimeIsStartedAgain(t *testing.T) {
	for _, c := range []struct {
		p        Placement
		seen     []runner.State
		restarts int
	}{
		{Placement{Epoch: 2}, []runner.State{runner.Ready, runner.Crashed, runner.Booting, runner.Crashed}, 1},
		{Placement{Epoch: 2}, []runner.State{runner.Ready, runner.Off}, 0},
		{Placement{Epoch: 2, Halted: true}, []runner.State{runner.Ready, runner.Crashed}, 0},
		{Placement{Epoch: 2, Asked: time.Now().Add(-2 * time.Hour)}, []runner.State{runner.Booting, runner.Crashed, runner.Crashed}, 1},
		{Placement{}, []runner.State{runner.Ready, runner.Crashed}, 0},
	} {
		for _, s := range c.seen {
			c.p.see(runner.Report{State: s}, time.Now(), time.Hour)
		}
		if c.p.Start != c.restarts {
			t.Errorf("%+v", c)
		}
	}
}

func TestFailedBootIsShownAtOnceAndCancelsNothing(t *testing.T) {
	p := Placement{Epoch: 2, Tentative: true, Start: 1}
	p.see(runner.Report{State: runner.Booting, BootFailed: true, Problem: "failed mounts: /srv"}, time.Now(), time.Hour)
	if p.State != runner.Unproven || p.Problem != "the boot has failed: failed mounts: /srv" || p.pending() || !p.Runs() || p.Start != 1 {
		t.Errorf("after the failure: %+v", p)
	}
	if p.see(runner.Report{State: runner.Ready}, time.Now(), time.Hour); p.State != runner.Ready || p.Problem+p.Hint != "" {
		t.Errorf("after the repair: %+v", p)
	}
}
