package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	// silence is after how long without a word of a planned failover the machine is started
	// again, if its disks still take writes: then the secondary cannot have taken over.
	silence = 30 * time.Second
	// askEvery is how often a guest is asked to shut down: one that boots does not listen yet.
	askEvery = 5 * time.Second
)

// departure is what a planned failover and the rounds tell each other.
type departure struct {
	mu           sync.Mutex
	job          uint64
	began, heard time.Time
	gone         bool
	refusal      error
}

// Leave implements source.Tenant.
func (k *Reconciler) Leave(job uint64) (gone bool, err error) {
	if !k.isMachine() {
		return true, nil
	}
	p, now := &k.departure, k.host.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job != job || now.Sub(p.heard) >= silence {
		p.job, p.began, p.gone, p.refusal = job, now, false, nil
		k.due.Ring()
	}
	p.heard = now
	if limit := k.host.Config.Libvirt.ShutdownTimeout(); !p.gone && p.refusal == nil && now.Sub(p.began) > limit {
		p.refusal = &redoubt.Error{Op: "shut down VM", Object: k.records.now().Name, Err: fmt.Errorf("the VM is still running after %s", limit),
			Hint: "install qemu-guest-agent or acpid in the guest, or turn the VM off before the failover, or raise libvirt.shutdown_timeout on its host"}
	}
	return p.gone, p.refusal
}

// Stay implements source.Tenant.
func (k *Reconciler) Stay() {
	p := &k.departure
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.heard.IsZero() {
		p.job, p.heard = 0, time.Time{}
		k.due.Ring()
	}
}

// underWay reports whether a failover may be; job is 0 if none has spoken yet.
func (p *departure) underWay(now time.Time) (job uint64, maybe bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.heard) >= silence {
		return 0, false
	}
	return p.job, true
}

func (p *departure) answer(job uint64, gone bool, refusal error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.job == job && p.refusal == nil {
		p.gone, p.refusal = gone && refusal == nil, refusal
	}
}

// leave has the guest shut down, unless the other site would not get all of the machine.
// unpublished is why its definition is out of date, if so.
func (k *Reconciler) leave(ctx context.Context, d *libvirt.Domain, job uint64, unpublished error) error {
	refusal := cmp.Or(k.obstacle(d), unpublished)
	running, asked := d.State == libvirt.Running, k.records.now().Stopping == d.Run
	if firstRequest := running && !asked; refusal == nil && k.group.Captured() && firstRequest {
		if lacks := k.probeDisks(ctx, d).Lacks; len(lacks) > 0 {
			refusal = trouble(d.Name, "the VM was not shut down; fix the problem on "+k.host.Config.Name, "%s", lacks[0])
		}
		if now, _ := k.departure.underWay(k.host.Now()); now != job {
			return nil // The failover was cancelled meanwhile.
		}
	}
	k.departure.answer(job, d.State == libvirt.Off, refusal)
	if justAsked := asked && k.host.Now().Sub(k.asked) < askEvery; refusal != nil || !running || justAsked {
		return nil
	}
	if err := k.records.change(func(r *record) { r.Start, r.Stopping = true, d.Run }); err != nil {
		return err
	}
	if err := k.keepDefined(ctx, d); err != nil {
		return err
	}
	k.asked = k.host.Now()
	if err := k.libvirt.AskShutdown(ctx, d.Name); err != nil { // also if the agent was gone before its answer
		k.log.Debug("the guest may not have received the shutdown request", "err", err)
	}
	crashpoint.Here("home.shutdown.asked")
	return nil
}

// leaveUnseen answers a failover for a domain that cannot be looked at, and why not.
func (k *Reconciler) leaveUnseen(job uint64, why error) {
	switch {
	case !k.group.InUse() && !k.group.Captured():
		k.departure.answer(job, true, nil)
	case !k.records.now().Start: // a guest that is going down has its time
		k.departure.answer(job, false, why)
	}
}

// startFailure marks an error that has kept the reconciler from starting the VM.
type startFailure struct{ error }

func (e startFailure) Unwrap() error { return e.error }

// cannotStart reports whether a round has shown that the VM is off and cannot start. d may be nil.
func cannotStart(d *libvirt.Domain, problem error) bool {
	if d == nil {
		return errors.Is(problem, redoubt.ErrNotFound)
	}
	_, failed := errors.AsType[startFailure](problem)
	unanswered := errors.Is(problem, redoubt.ErrUnavailable) // libvirt may have started it
	refused := failed || errors.Is(problem, errHeld)
	return d.State == libvirt.Off && refused && !unanswered
}

// restart starts a machine that the reconciler has stopped. A guest that was asked to shut down
// cannot be told to stay: it is watched for as long again as it had.
func (k *Reconciler) restart(ctx context.Context, d *libvirt.Domain) error {
	r, now := k.records.now(), k.host.Now()
	if _, leaving := k.departure.underWay(now); !r.Start || leaving && r.Stopping != 0 {
		return nil
	}
	k.asked = cmp.Or(k.asked, now)
	switch {
	case d.State != libvirt.Off && d.Run == r.Stopping && now.Sub(k.asked) < k.host.Config.Libvirt.ShutdownTimeout():
		return nil
	case d.State == libvirt.Off && !(d.Destroyed && r.Stopping != 0):
		if err := k.libvirt.Start(ctx, d.Name); err != nil {
			return startFailure{err}
		}
		k.log.Info("started the VM, because the group's disks are writable on this host again", "machine", d.Name)
		k.due.Ring()
	}
	return k.records.change(func(r *record) { r.Start, r.Stopping = false, 0 })
}
