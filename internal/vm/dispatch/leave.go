package dispatch

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// mayLeave refuses to take a production VM from a runner on which writes would stay behind, and
// reports whether the VM is off. A silent runner's last report counts until it is unreachable.
// If the guest is to be shut down, it also refuses one that is saved, paused or asleep.
func (d *Dispatcher) mayLeave(ctx context.Context, op string, p *Placement, shutDown bool) (off bool, _ error) {
	if p == nil || p.Runner == "" || p.Epoch == 0 {
		return false, nil
	}
	limit := silence
	if p.State == runner.Unreachable {
		limit = slowPoll
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	seen, err := call[runner.Observation](ctx, d, p.Runner, runner.MethodLook, p.ID)
	if err != nil && p.State != runner.Unreachable {
		seen.UnprotectedDisk = p.UnprotectedDisk
	}
	if a := seen.UnprotectedDisk; a.Problem != "" {
		return false, refuse(op, p.Group, redoubt.ErrState, "on runner "+p.Runner+": "+a.Hint, "%s", a.Problem)
	}
	if s := seen.Suspended; shutDown && s.Problem != "" {
		return false, refuse(op, p.Group, redoubt.ErrState, s.Hint+"; or fail back without a shutdown, which loses the contents of the VM's memory: redoubt failback --no-machine "+string(p.Group),
			"VM %s on runner %s cannot be shut down: %s", p.Domain, p.Runner, s.Problem)
	}
	return seen.OffAfter == p.Start || err != nil && p.State == runner.Off, nil
}
