package export

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/uptime"
)

// mendedKey is where the instance's journal names the last verification after which
// the old primary was compared, and has got what differed.
const mendedKey = "mended"

func verificationName(v *catalog.Verification) string { return fmt.Sprintf("%s %d", v.At, v.Finished) }

// damage returns the last verification of the two sites if it found a difference
// that is not mended, or nil. No journal knows of such a difference.
func (p *production) damage() *catalog.Verification {
	for _, v := range slices.Backward(p.m.o.Node.Catalog().Verifications(p.Group)) {
		if !v.Compared {
			continue
		}
		if v.Differing == 0 {
			return nil
		}
		if b, _, err := p.journal.State(mendedKey); err == nil && string(b) == verificationName(&v) {
			return nil
		}
		return &v
	}
	return nil
}

// mendOn mends whatever damage is known, or becomes known, until the stream ends. The
// Resync goes first: it keeps the old primary's branch.
func (r *reverse) mendOn() {
	for uptime.Sleep(r.ctx, askEvery) == nil {
		v, s := r.p.damage(), r.p.reverseStatus()
		if v == nil || s == nil || !s.resynced {
			continue
		}
		if err := r.mend(v, &s.Plan); err != nil && r.ctx.Err() == nil {
			r.p.log.Warn("what differs at the old primary is not mended yet", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// mend compares the old primary within the stream that runs. Nothing is noted until all
// that differed is there: after a crash it is compared again.
func (r *reverse) mend(v *catalog.Verification, resync *Resync) error {
	if !resync.Hashed || v.At.Epoch >= r.p.Epoch { // or the Resync came later, and has done it
		r.p.log.Warn("the old primary was found to differ, and is compared", "position", v.At.String(), "blocks", v.Differing)
		c := &comparison{r: r, ctx: r.ctx, found: func(uint64) {}}
		c.finish = func(baseline redoubt.LSN) error {
			for r.cursor.Acked() < baseline {
				if err := uptime.Sleep(r.ctx, poll); err != nil {
					return err
				}
			}
			return nil
		}
		if err := c.complete(); err != nil {
			return err
		}
	}
	return r.p.journal.PutState(mendedKey, []byte(verificationName(v)))
}

// undamaged refuses a failback onto disks that are known to differ.
func (p *production) undamaged() error {
	v := p.damage()
	if v == nil {
		return nil
	}
	return &redoubt.Error{Op: "fail back", Object: string(p.Group),
		Err:  fmt.Errorf("%d blocks of the old primary differed at %s, and are not mended yet: %w", v.Differing, v.At, redoubt.ErrUnavailable),
		Hint: "reverse replication compares its disks while it answers; fail back when `redoubt reverse " + string(p.Group) + " --wait` has returned"}
}
