package home

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// agentTimeout bounds the calls that no hook's limit does.
const agentTimeout = 20 * time.Second

// freezeState distinguishes a guest that is frozen for a bookmark from one that was left frozen.
type freezeState struct {
	sync.Mutex // held while the agent is asked
	wanted     bool
	unguard    func(thawed bool) // set while the guard of snapshot capture watches the freeze
}

// Answers implements freeze.Guest.
func (k *Reconciler) Answers() bool {
	if k.records.now().Name == "" || !k.isMachine() {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), agentTimeout)
	defer cancel()
	d, err := k.domain(ctx)
	running := err == nil && d.State == libvirt.Running
	return running && d.HasAgent() && k.uses(d.Live)
}

// Freeze implements freeze.Guest.
func (k *Reconciler) Freeze(ctx context.Context) error {
	k.freezing.Lock()
	defer k.freezing.Unlock()
	if err := k.thaw(ctx); err != nil {
		return err
	}
	if err := k.busy(); err != nil { // a backup freezes the guest itself, and no cut could follow
		return err
	}
	if k.group.Captured() {
		m, err := k.machine()
		if err != nil {
			return err
		}
		if k.freezing.unguard, err = m.GuardFreeze(ctx, k.records.now().Name); err != nil {
			return err
		}
	}
	if err := k.setFrozen(true); err != nil {
		return err
	}
	k.freezing.wanted = true
	_, err := k.virt.Freeze(ctx, k.records.now().Name)
	crashpoint.Here("home.guest.frozen")
	if errors.Is(err, libvirt.ErrFreezeDisabled) { // not ours to thaw
		return &redoubt.Error{Op: "freeze the guest through its agent", Err: errors.Join(err, k.setFrozen(false)),
			Hint: "another program has frozen the guest (" + k.virt.Kind().Choose("virsh domfsthaw", "qm guest cmd VMID fsfreeze-thaw") + " thaws it), or the guest agent's configuration forbids freezing"}
	}
	return err
}

// Thaw implements freeze.Guest. If it fails, each round tries again.
func (k *Reconciler) Thaw(ctx context.Context) error {
	k.freezing.Lock()
	defer k.freezing.Unlock()
	k.freezing.wanted = false
	err := k.thaw(ctx)
	if k.freezing.unguard != nil {
		k.freezing.unguard(err == nil)
		k.freezing.unguard = nil
	}
	return err
}

// thawLeftover thaws a guest that a crash, or a libvirt that was away, has left frozen.
func (k *Reconciler) thawLeftover(ctx context.Context) error {
	if !k.freezing.TryLock() {
		return nil
	}
	defer k.freezing.Unlock()
	if k.freezing.wanted {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	return k.thaw(ctx)
}

func (k *Reconciler) thaw(ctx context.Context) error {
	r := k.records.now()
	if !r.Frozen {
		return nil
	}
	if _, err := k.virt.Thaw(ctx, r.Name); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		if state, _ := k.virt.State(ctx, r.Name); state != libvirt.Off {
			return &redoubt.Error{Op: "thaw the guest", Err: err, Hint: "the guest may still be frozen; it is thawed as soon as " + k.virt.Kind().Choose("libvirt", "QEMU") + " and the guest agent respond"}
		}
	}
	return k.setFrozen(false)
}

func (k *Reconciler) setFrozen(frozen bool) error {
	return k.records.change(func(r *record) { r.Frozen = frozen })
}
