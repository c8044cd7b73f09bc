package snapshot

// The guard also thaws a guest that the daemon has frozen for a cut. The record of a freeze has no
// disks. The daemon removes its marker after it has thawed the guest, and the guard before it does.

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// thawTimeout is how long the guard tries to reach the guest's agent.
const thawTimeout = 5 * time.Minute

var errThawed = busy("the guest was frozen for too long, and has been thawed")

// GuardFreeze must be called before the guest of the domain with this name is frozen. The guard
// thaws the guest if the daemon dies, if it calls done with false, or if it has not called done by
// the deadline of ctx or after overdueAfter, whichever is later. Cut then fails until done is called.
func (m *vmBase) GuardFreeze(ctx context.Context, name string) (done func(thawed bool), _ error) {
	for slices.ContainsFunc(m.records(), (*record).isFreeze) { // its late thaw would end this freeze
		if err := errors.Join(ensureGuard(ctx, m.o.RunDir), uptime.Sleep(ctx, guardPoll)); err != nil {
			return nil, err
		}
	}
	deadline, _ := ctx.Deadline()
	r := m.recordFor(name, rand.Text())
	r.ThawAfter = max(overdueAfter, time.Until(deadline))
	lock, err := r.publish()
	if err != nil {
		return nil, err
	}
	m.freeze.Store(r)
	done = func(thawed bool) {
		if m.freeze.Store(nil); thawed {
			_ = r.revoke() // otherwise the guard thaws the guest again
		}
		lock.Close()
	}
	if err := ensureGuard(ctx, m.o.RunDir); err != nil {
		done(true)
		return nil, err
	}
	return done, nil
}

// unlessThawed returns its arguments, unless the guard has thawed a guest that the cut should show frozen.
func (m *vmBase) unlessThawed(cut capture.Cut, err error) (capture.Cut, error) {
	if r := m.freeze.Load(); err == nil && r != nil && r.revoked() {
		return nil, errors.Join(errThawed, cut.Close())
	}
	return cut, err
}

func (r *record) isFreeze() bool { return r.ThawAfter > 0 }

// guardFreeze watches the freeze whose record is open as f, ends it, and removes its files.
func (r *record) guardFreeze(f *os.File, log *slog.Logger) error {
	for began := time.Now(); isLocked(f) && time.Since(began) < r.ThawAfter; {
		time.Sleep(guardPoll)
	}
	if os.Remove(r.marker()) == nil {
		log.Warn("thawing a guest that redoubtd has left frozen")
		thaw, hint := libvirt.At(r.Libvirt).Thaw, "run virsh domfsthaw"
		if r.Proxmox != nil {
			thaw, hint = r.Proxmox.conn().Thaw, "run qm guest cmd "+r.Name+" fsfreeze-thaw"
		}
		if err := r.thaw(thaw); err != nil {
			log.Error("cannot thaw the guest", "err", err, "hint", hint)
		}
	}
	return r.remove()
}

func (r *record) thaw(thaw func(context.Context, string) (int32, error)) error {
	ctx, cancel := context.WithTimeout(context.Background(), thawTimeout)
	defer cancel()
	for {
		_, err := thaw(ctx, r.Name)
		if err == nil || noQEMU(err) {
			return nil
		}
		if uptime.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}
