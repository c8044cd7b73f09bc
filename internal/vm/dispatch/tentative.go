package dispatch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// startGrace is how long the start of a planned failover's VM may keep failing. It covers a
// runner's second attempt.
const startGrace = 25 * time.Second

// settle cancels a planned failover whose VM does not start, so that its host starts it again. If
// that is impossible or would discard writes, the failover stands and the runner keeps trying.
func (t *tender) settle(ctx context.Context) error {
	p, err := placements.Get(t.catalog, t.nameOf(t.in))
	if failing := p != nil && p.Tentative && p.State != runner.Starting; !failing {
		return err
	}
	if t.failing = cmp.Or(t.failing, t.o.Now()); t.o.Now().Sub(t.failing) < startGrace {
		return nil
	}
	if err = t.exports.CancelUnused(ctx, t.in); err == nil {
		t.o.Logger.Warn("cancelled the planned failover, because the VM did not start", "group", string(p.Group), "problem", p.Problem)
		return nil
	}
	return errors.Join(err, t.update(ctx, p, func(p *Placement) { p.Tentative = false }))
}
