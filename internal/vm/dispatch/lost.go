package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// stoppedSilence replaces silence for a runner whose daemon may have been stopped on purpose.
const stoppedSilence = 10 * time.Minute

// mayReplaceRunner reports whether the VM may be restarted on another runner without an operator.
// A VM with an unprotected disk may not, because its newest data is on the runner.
func (p *Placement) mayReplaceRunner() bool {
	wanted := !p.off() && !p.Halted && !p.Tentative
	return p.Epoch != 0 && wanted && p.UnprotectedDisk == runner.Finding{}
}

// lostAfter returns how long the runner must be silent to count as lost.
func (h host) lostAfter() time.Duration {
	if h.StaysUp {
		return silence
	}
	return stoppedSilence
}

// responds reports whether the daemon of the VM's runner is alive. It asks about no VM, so that the
// answer does not depend on libvirt, without which guests keep running.
func (t *tender) responds(ctx context.Context, p *Placement) bool {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	_, err := call[runner.Observation](ctx, t.Dispatcher, p.Runner, runner.MethodLook, "")
	return err == nil || t.usedTunnel(p.ID)
}

// replaceable reports whether the VM may leave its runner automatically, and the runner is silent now.
func (t *tender) replaceable(ctx context.Context, p *Placement) bool {
	return p.mayReplaceRunner() && t.exports.RestartsMachines(p.Group) && !t.responds(ctx, p)
}

// replaceIfLost is called after each failed order, and replaces a runner that stays silent.
func (t *tender) replaceIfLost(ctx context.Context, p *Placement, m runner.Mapping) (replaced bool, _ error) {
	asked := t.o.Now()
	if !t.replaceable(ctx, p) {
		t.silent = time.Time{}
		return false, nil
	}
	t.silent = cmp.Or(t.silent, asked)
	h, err := hosts.Value(t.catalog, p.Runner)
	if err != nil || t.o.Now().Sub(t.silent) < h.lostAfter() {
		return false, err
	}
	fits, err := t.alternatives(ctx, p, m)
	if len(fits) == 0 || t.responds(ctx, p) { // The runner may have returned while the others were asked.
		return false, err
	}
	return true, t.replaceRunner(ctx, p, fits)
}

// alternatives returns the other runners that can start the VM.
func (t *tender) alternatives(ctx context.Context, p *Placement, m runner.Mapping) ([]Fit, error) {
	def, err := definitionOf(t.in)
	if err != nil {
		return nil, err
	}
	others := slices.DeleteFunc(t.allowedRunners(m), func(name string) bool { return name == p.Runner })
	fits := t.tryAt(ctx, others, p.Group, def, m, false)
	rejectRisks(fits)
	return slices.DeleteFunc(fits, func(f Fit) bool { return len(f.Lacks) > 0 }), nil
}

// replaceRunner fences the VM's runner and assigns the VM to one of fits. Once the new ID is
// committed, no node accepts a tunnel of the old VM, and assign waits until the open ones have
// ended. The old runner destroys its VM when its next hello is answered.
func (t *tender) replaceRunner(ctx context.Context, p *Placement, fits []Fit) error {
	next := *p
	next.disown()
	next.restart(t.o.Now())
	next.Pinned, next.LostRunner, next.LostAt = "", p.Runner, t.o.Now()
	// If this node is the one that is cut off, the decision must not wait for the network to return.
	brief, cancel := context.WithTimeout(ctx, slowPoll)
	defer cancel()
	err := t.update(brief, p, func(now *Placement) {
		if now.mayReplaceRunner() {
			*now = next
		}
	})
	if now := t.Placement(p.Group, ""); err != nil || now == nil || now.ID != next.ID {
		return err
	}
	t.o.Logger.Warn("the runner does not respond; restarting its VM on another runner", "group", string(p.Group), "runner", p.Runner)
	return t.assign(ctx, &next, fits)
}

// powerCycle restarts a VM whose disks may have lost writes that it had not flushed. The guest cannot
// continue in any case, so a runner that has failed together with the node gets no time to return.
func (t *tender) powerCycle(ctx context.Context, p *Placement, m runner.Mapping) error {
	if problem := p.UnprotectedDisk.Problem; problem != "" { // A restart would leave those writes behind.
		return t.record(ctx, p, func(p *Placement) {
			p.fail(runner.Failed, refuse(opStart, p.Group, redoubt.ErrState, "save that data on runner "+p.Runner+", then start the VM without it: "+p.startIt(),
				"the node that served its disks has failed, and %s", problem))
		})
	}
	if t.replaceable(ctx, p) {
		fits, err := t.alternatives(ctx, p, m)
		if len(fits) == 0 {
			t.complain(ctx, p.Group, t.unreachable(ctx, p, redoubt.ErrUnavailable))
			return err
		}
		return t.replaceRunner(ctx, p, fits)
	}
	t.o.Logger.Warn("restarting the VM, because its disks may have lost writes that were not flushed", "group", string(p.Group), "runner", p.Runner)
	t.salvage(ctx, p, t.in)
	t.remove(ctx, p)
	return t.update(ctx, p, func(p *Placement) { p.disown(); p.restart(t.o.Now()) })
}

// unreachable records that the VM's runner does not respond.
func (t *tender) unreachable(ctx context.Context, p *Placement, cause error) error {
	return t.record(ctx, p, func(p *Placement) {
		p.fail(runner.Unreachable, &redoubt.Error{Op: "contact runner", Object: p.Runner, Err: cause, Hint: "if the runner has failed, start the VM on another one: " + p.startIt() + " --runner OTHER"})
	})
}
