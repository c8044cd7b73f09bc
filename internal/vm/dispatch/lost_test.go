package dispatch

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target/export"
)

func TestWhichVMsLeaveALostRunner(t *testing.T) {
	ready := runner.Report{State: runner.Ready}
	for name, c := range map[string]struct {
		p    Placement
		last runner.Report
		want bool
	}{
		"running":          {Placement{Epoch: 2}, ready, true},
		"started again":    {Placement{Epoch: 2, WasOff: true}, ready, true},
		"shut down":        {Placement{Epoch: 2}, runner.Report{State: runner.Off}, false},
		"failing back":     {Placement{Epoch: 2, Halted: true}, ready, false},
		"test":             {Placement{}, ready, false},
		"unprotected disk": {Placement{Epoch: 2}, runner.Report{State: runner.Ready, UnprotectedDisk: runner.Finding{Problem: "overlay"}}, false},
	} {
		c.p.see(c.last, time.Now(), time.Hour)
		for failures := range 3 {
			if got := c.p.mayReplaceRunner(); got != c.want {
				t.Errorf("%s, after %d failures: %t", name, failures, got)
			}
			c.p.fail(runner.Unreachable, redoubt.ErrUnavailable)
		}
	}
}

func TestVMContinuesOnlyOnItsGeneration(t *testing.T) {
	first := &export.Instance{Spec: export.Spec{ID: "epoch-2"}}
	moved := &export.Instance{Spec: export.Spec{ID: "epoch-3", Generation: first.ClientGeneration()}}
	takenOver := &export.Instance{Spec: export.Spec{ID: "epoch-3"}}
	older := Placement{Export: "epoch-2", Epoch: 2, Boot: "a"}
	bound := older
	bound.bind(first, "a")
	for name, c := range map[string]struct {
		p    Placement
		in   *export.Instance
		boot string
		want bool
	}{
		"move":                      {bound, moved, "b", true},
		"takeover":                  {bound, takenOver, "a", false},
		"older placement":           {older, first, "a", true},
		"older placement, reboot":   {older, first, "b", false},
		"older placement, takeover": {older, takenOver, "a", false},
	} {
		if got := c.p.mayContinue(c.in, c.boot); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
