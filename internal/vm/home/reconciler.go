// Package home looks after a protected virtual machine at its own host: it keeps the definition
// on the group's disk up to date, freezes the guest for bookmarks, and stops and starts the
// machine as production leaves and returns.
//
// Each round compares the hypervisor's domain with the group's role and a durable record, and does what
// is missing. What is to be undone is recorded before it is done, so a kill at any moment only
// repeats a step. No rule of safety depends on it: fenced disks take no writes in any case.
// The exception is a VM with snapshot capture, which keeps its own disks: see gate.go.
package home

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/source"
)

// The time between two rounds: as a rule, and while a planned failover waits for the guest.
const (
	roundEvery = 2 * time.Second
	hurryEvery = 200 * time.Millisecond
)

// Host is what the reconcilers of a host share.
type Host struct {
	Config *config.Config
	Call   rpc.CallFunc // the secondary site
	Logger *slog.Logger
	Now    func() time.Time

	// For snapshot capture. Groups is not used before a group runs.
	Gate       Gate
	Groups     Groups
	Hypervisor hypervisor.Hypervisor

	census census
}

// Reconciler is the source.Tenant of a group. It is idle while the group has no definition disk.
// It is safe for concurrent use.
type Reconciler struct {
	*Reporter
	socket  string
	virt    hypervisor.Hypervisor
	libvirt *libvirt.Conn // for what Proxmox lacks, such as continuous capture

	due       bell.Bell // a round
	records   records
	departure *Departure
	freezing  freezeState
	capture   captureState

	withAgent chan *libvirt.Domain // from the rounds to watchAddresses

	unmerged atomic.Pointer[[]string] // overlayState.Unmerged, from the overlay watcher
	accepted atomic.Bool              // the operator has accepted those disks, and the watcher has yet to see it

	turn      sync.Mutex // held for a round; guards what follows
	published string     // fingerprint of the definition on the disk
	connected string     // of the disks that KeepConnected has seen
	completed string     // when addReconnect last succeeded
	clone     string     // another domain that has disks of the group
	asked     time.Time  // when the guest was last asked to shut down
	tpm       tpmCopy
}

// Tenant is source.Config.Tenant.
func (h *Host) Tenant(id redoubt.GroupID, g source.Premises) source.Tenant {
	k := &Reconciler{Reporter: h.Reporter(id, g), socket: h.Config.NBDSocket(string(id)), virt: h.Hypervisor, libvirt: libvirt.New(h.Config.Libvirt.Socket),
		due: bell.New(), records: records{group: g}, withAgent: make(chan *libvirt.Domain)}
	k.departure = NewDeparture(k.due, h.Now())
	return k
}

func (k *Reconciler) isMachine() bool {
	_, ok := k.group.Volume(vm.DefinitionDisk)
	return ok
}

// isWriter reports whether this host has production.
func (k *Reconciler) isWriter() bool { return k.group.Role().Mode == source.ModeWriter }

// domain returns the domain that the record names.
func (k *Reconciler) domain(ctx context.Context) (*libvirt.Domain, error) {
	return k.virt.Find(ctx, k.records.now().UUID)
}

// Changed implements source.Tenant.
func (k *Reconciler) Changed() {
	if k.isMachine() {
		_ = k.admit()      // at once, for libvirt's autostart; the round reports a failure
		_ = k.updateGate() // at once, because a planned failover relies on it
		k.due.Ring()
	}
}

func (k *Reconciler) admit() error {
	if k.group.Captured() {
		return nil
	}
	return libvirt.Admit(k.host.Config.Libvirt.Group, k.host.Config.RunDir, k.socket)
}

// Run implements source.Tenant.
func (k *Reconciler) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { k.Report(ctx) })
	wg.Go(func() { k.watchAddresses(ctx) })
	watchOverlays := sync.OnceFunc(func() { wg.Go(func() { k.watchOverlays(ctx) }) })
	for next := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			k.turn.Lock()
			k.settleShutdown(0)
			k.turn.Unlock()
			return
		case <-k.due:
		case <-next:
		}
		if !k.isMachine() {
			k.Show(nil)
			continue
		}
		if !k.group.Captured() {
			watchOverlays()
		}
		k.turn.Lock()
		_ = k.round(ctx) // the status has it
		k.turn.Unlock()
		next = time.After(roundEvery)
		if _, leaving := k.departure.UnderWay(k.host.Now()); leaving && k.records.now().Start {
			next = time.After(hurryEvery)
		}
	}
}

// round does what is due, and shows how that went. The caller holds turn.
func (k *Reconciler) round(ctx context.Context) error {
	job, _ := k.departure.UnderWay(k.host.Now())
	k.settleShutdown(job)
	var d *libvirt.Domain
	r, err := k.records.load()
	if err == nil && k.group.Captured() {
		d, err = k.findCaptured(ctx)
	} else if err == nil && r.Name != "" {
		d, err = k.libvirt.Find(ctx, r.UUID)
	}
	if d == nil || d.State == libvirt.Off {
		k.connected = ""
	}
	switch {
	case k.group.Captured():
		err = k.tendCaptured(ctx, d, job, err)
	case d != nil:
		err = errors.Join(k.tend(ctx, d, job), k.thawLeftover(ctx))
		if clones, unseen := k.clones(ctx, false); len(clones) > 0 {
			k.clone = clones[0].Name
		} else if unseen == nil {
			k.clone = ""
		}
	case errors.Is(err, redoubt.ErrNotFound) && !k.isWriter():
		err = errors.Join(err, k.stopClones(ctx, false))
	case err == nil:
		err = k.unnamed()
	}
	if d == nil {
		k.leaveUnseen(job, err)
	}
	err = errors.Join(err, k.admit())
	if ctx.Err() == nil {
		k.noteReadiness(ctx, d, err)
		k.Show(k.describe(d, err))
	}
	return err
}

// tend brings the domain to where the group is. job is the planned failover that waits, or 0.
func (k *Reconciler) tend(ctx context.Context, d *libvirt.Domain, job uint64) error {
	role := k.group.Role()
	switch {
	case role.Moved:
		return nil
	case role.Mode != source.ModeWriter:
		return k.evict(ctx, d)
	case k.group.MayWrite() != nil:
		return nil
	case k.cameBack(role):
		err := k.welcome(ctx, d, role)
		if errors.Is(err, errHeld) || cannotStart(d, err) {
			k.departure.Answer(job, false, err)
			_ = k.keepConnected(ctx, d) // if it was started by hand; the next round tries again
		}
		return err
	}
	err := k.records.change(func(r *record) {
		r.Name, r.Epoch = d.Name, role.Epoch
		if r.Untied() {
			r.Exclusions = libvirt.Exclude(d, r.Targets)
		}
		turnedOff := r.Idle || d.ShutDown || d.Destroyed
		r.Idle = d.State == libvirt.Off && !r.Start && turnedOff
	})
	err = errors.Join(err, k.publish(ctx, d))
	if job != 0 {
		return errors.Join(err, k.keepConnected(ctx, d), k.leave(ctx, d, job, err))
	}
	return errors.Join(err, k.keepConnected(ctx, d), k.addReconnect(ctx, d), k.restart(ctx, d))
}

// cameBack reports whether the other site has had production since the domain last ran here. With
// snapshot capture a new tenure does not show that: it also begins when the VM migrates to this host.
func (k *Reconciler) cameBack(role source.Role) bool {
	r := k.records.now()
	if k.group.Captured() {
		return r.FailedOver
	}
	return tenure(role) != r.Tenure
}

// addReconnect completes a definition that was made before libvirt knew <reconnect>. It asks
// libvirt again when the machine has stopped or started, and from time to time.
func (k *Reconciler) addReconnect(ctx context.Context, d *libvirt.Domain) error {
	mark := fmt.Sprint(d.Run, k.host.Now().Truncate(refreshEvery).Unix())
	if mark == k.completed || !libvirt.LacksReconnect(d.Config, k.socket) {
		return nil
	}
	var exports []string
	for _, disk := range k.group.Status().Disks {
		if disk.Name != vm.DefinitionDisk {
			exports = append(exports, disk.Name)
		}
	}
	err := k.libvirt.AddReconnect(ctx, d.Name, k.socket, exports)
	if err == nil {
		k.completed = mark
	}
	return err
}

// keepConnected has QEMU wait for this daemon when it restarts, and resumes a guest that was
// paused because it did not.
func (k *Reconciler) keepConnected(ctx context.Context, d *libvirt.Domain) (err error) {
	if d.State == libvirt.Off || d.Starting || len(k.exports(d.Live)) == 0 {
		return nil
	}
	disks := fmt.Sprint(d.Run)
	for _, disk := range d.Live.Devices.Disks {
		if libvirt.IsExport(disk.Source, k.socket) {
			disks += fmt.Sprint(" ", disk.Source.Index)
		}
	}
	if disks != k.connected {
		crashpoint.Here("home.started")
		if err = k.libvirt.KeepConnected(ctx, d.Name, k.socket); err == nil {
			k.connected = disks
		}
	}
	if d.State == libvirt.Stalled {
		err = errors.Join(err, k.libvirt.Resume(ctx, d.Name))
	}
	if errors.Is(err, redoubt.ErrState) {
		return nil // it has just stopped
	}
	return err
}

// Set puts the domain of that name in the reconciler's care, or none. From the position that it
// returns on, points have the domain's definition, or none. excluded are the targets of disks
// that are unprotected on purpose.
func (k *Reconciler) Set(ctx context.Context, name string, excluded []string) (_ redoubt.Position, err error) {
	k.turn.Lock()
	defer k.turn.Unlock()
	k.published = ""
	before := k.records.now()
	defer func() {
		now := k.records.now()
		effect.Note(ctx, now.UUID != before.UUID || now.Name != before.Name || !reflect.DeepEqual(now.Exclusions, before.Exclusions))
	}()
	switch {
	case k.group.Captured():
		err = k.setCaptured(ctx, len(excluded) > 0)
	case name == "":
		err = k.release(ctx)
	default:
		err = k.adopt(ctx, name, excluded)
	}
	if err != nil {
		return redoubt.Position{}, err
	}
	return k.group.Status().Head, nil
}

func (k *Reconciler) adopt(ctx context.Context, name string, excluded []string) error {
	if err := k.group.MayWrite(); err != nil {
		return &redoubt.Error{Op: "protect VM", Object: name, Err: err, Hint: "run `redoubt status` to see why the VM's group is read-only on this host"}
	}
	d, err := k.libvirt.Inspect(ctx, name)
	if err != nil {
		return err
	}
	if !k.isMachine() || !k.uses(d.Config) {
		return &redoubt.Error{Op: "protect VM", Object: name, Err: fmt.Errorf("the VM's disks are not in group %s: %w", k.id, redoubt.ErrState), Hint: "run `redoubt vm protect` to move the disks into the group"}
	}
	id, err := uuid.Parse(d.Config.UUID)
	if err != nil {
		return err
	}
	if err := k.inherit(ctx, d); err != nil {
		return err
	}
	err = k.records.change(func(r *record) {
		if r.UUID != id {
			*r = record{UUID: id, Tenure: tenure(k.group.Role()), Idle: d.State == libvirt.Off}
		}
		r.Name, r.Exclusions = name, libvirt.Exclude(d, excluded)
	})
	if err != nil {
		return err
	}
	k.acceptDisks() // without --accept-disks, vm protect refuses before it gets here
	return k.round(ctx)
}

func (k *Reconciler) release(ctx context.Context) error {
	if err := k.Thaw(ctx); err != nil {
		return err
	}
	if k.isMachine() && k.isWriter() {
		if err := k.write(ctx, nil); err != nil {
			return err
		}
	}
	k.due.Ring()
	return k.records.change(func(r *record) { *r = record{} })
}
