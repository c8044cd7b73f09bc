package service

// This file has an unplanned failover power off the old VM of a VMware guest. That happens only once
// the failover is in the catalog, so a failover that is refused changes nothing.

import (
	"context"
	"sync"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/plan"
)

// checkPowerOff says what would become of the old VM.
func (p *preflight) checkPowerOff(context.Context) {
	switch text, doubtful := p.target.Guests.PredictPowerOff(p.id); {
	case text == "" || p.request.GetNoPowerOff() || p.g.Moved():
	case doubtful:
		p.warn("vcenter", text, "the failover does not depend on it; make sure yourself that the VM is off")
	default:
		p.warn("vcenter", text, "if you then cancel the failover, power the VM on again")
	}
}

// powerOffWarnings returns a warning if the old VM may still be running.
func powerOffWarnings(p *adminv1.PowerOff) []string {
	if p.GetOutcome() == states.PowerOffFailed || p.GetOutcome() == states.PowerOffNoAnswer {
		return []string{p.Text}
	}
	return nil
}

// vcenterSilence remembers the runs of plans in which vCenter has failed to answer. A run waits for that
// only once, however many groups it has.
type vcenterSilence struct {
	mu   sync.Mutex
	runs map[string]silentRun
}

type silentRun struct {
	silent <-chan struct{}
	mark   func() // closes silent; it may be called repeatedly
}

func (v *vcenterSilence) of(run string) silentRun {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.runs == nil {
		v.runs = map[string]silentRun{}
	}
	if _, ok := v.runs[run]; !ok {
		silent := make(chan struct{})
		v.runs[run] = silentRun{silent, sync.OnceFunc(func() { close(silent) })}
	}
	return v.runs[run]
}

// powerOff begins to power off the old VM of a group that a run has failed over. The result adds the
// outcome to the record of the step, and is called when the step has nothing else to wait for.
func (p planSite) powerOff(ctx context.Context, m plan.Move) (report func()) {
	if r, err := p.target.Guests.VM(m.Group); r == nil && err == nil {
		return func() {}
	}
	run, result := p.failovers.silence.of(m.Run), make(chan *adminv1.PowerOff, 1)
	go func() {
		outcome := p.target.Guests.PowerOffOriginal(ctx, m.Group, caller(ctx))
		if result <- outcome; outcome.GetOutcome() == states.PowerOffNoAnswer {
			run.mark()
		}
	}()
	return func() {
		var outcome *adminv1.PowerOff
		select {
		case outcome = <-result:
		case <-run.silent:
			outcome = &adminv1.PowerOff{Text: "the old VM may still be running: vCenter has failed to answer during this run, so the run did not wait for it; " +
				"to see whether the VM was powered off, run `redoubt events --kind vcenter`"}
			if len(result) > 0 {
				outcome = <-result
			}
		}
		if outcome != nil {
			plan.Warn(ctx, outcome.Text)
		}
	}
}
