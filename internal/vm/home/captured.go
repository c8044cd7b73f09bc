package home

// With snapshot capture the domain keeps its own disks, and the Reconciler is the group's
// capture.Machine. The group's settings name the domain, and its disks are named after their targets.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/snapshot"
	"github.com/redoubt-dr/redoubt/source"
)

// Groups is the host's list of groups.
type Groups interface {
	CapturedVM(group string) (uuid string, exclude []string)
	AddCapturedDisk(group, name string, size uint64) error
	RemoveDisk(ctx context.Context, group, name string, mayDisconnect func() error) (d redoubt.Disk, forgotten bool, err error)
}

// captureState is the part of a Reconciler that only snapshot capture uses.
type captureState struct {
	machine atomic.Pointer[snapshot.Capturer]
	defined atomic.Bool // the definition has been written since this host became the writer
	gate    sync.Mutex  // held by updateGate

	// Guarded by Reconciler.turn.
	changing  chan error // the result of the change of disks that is under way, or nil
	changeErr error      // of the last one
	shutdown  *shutdown  // nil unless one is under way
	triedJob  uint64     // the last planned failover for which one was begun
}

var (
	_ capture.Machine = (*Reconciler)(nil)
	_ capture.Watcher = (*Reconciler)(nil)
)

func (h *Host) machine(id uuid.UUID) snapshot.Capturer {
	l := h.Config.Libvirt
	if h.Hypervisor.Kind() == vm.Proxmox {
		l.Scratch = cmp.Or(l.Scratch, proxmoxScratchDir)
	}
	return snapshot.For(h.Hypervisor, snapshot.Options{UUID: id, ScratchDir: l.ScratchDir(), RunDir: h.Config.RunDir, Group: l.Group,
		InCluster: len(l.Cluster) > 0, Logger: h.Logger.With("vm", id.String())})
}

// Unblock lets the VM of a group that is being deleted start. It does not call the hypervisor.
func (h *Host) Unblock(group, domain string) error {
	return h.Gate.Forget(gateOwner(redoubt.GroupID(group)), domain)
}

// Forget removes the bitmaps and scratch files of a VM, its fence, and the hook if no other VM needs it.
func (h *Host) Forget(ctx context.Context, domain string) error {
	id, err := uuid.Parse(domain)
	if err != nil {
		return err
	}
	m := h.machine(id)
	if err = m.Forget(ctx); err == nil {
		err = m.ForgetStopped(ctx)
	}
	if errors.Is(err, redoubt.ErrNotFound) {
		err = nil
	}
	return errors.Join(err, h.Gate.Enforce(ctx, domain))
}

func (k *Reconciler) machine() (snapshot.Capturer, error) {
	if m := k.capture.machine.Load(); m != nil {
		return *m, nil
	}
	r, err := k.records.load()
	if err != nil || r.UUID == uuid.Nil {
		return nil, cmp.Or(err, fmt.Errorf("the group's VM is not known yet: %w", redoubt.ErrUnavailable))
	}
	k.capture.machine.CompareAndSwap(nil, new(k.host.machine(r.UUID)))
	return k.machine()
}

// readyMachine returns the machine if a cut of it would be a recovery point that can be started.
func (k *Reconciler) readyMachine(ctx context.Context) (snapshot.Capturer, error) {
	if !k.capture.defined.Load() && k.isWriter() { // the cut that ends a failback is not read
		return nil, redoubt.NewRemoteError("the VM's definition has not been copied yet", capture.ErrBusy)
	}
	d, err := k.domain(ctx)
	if node := otherNode(err); node != "" {
		return nil, &redoubt.Error{Op: "take a snapshot of VM", Object: k.records.now().Name, Err: redoubt.NewRemoteError("the VM has moved to node "+node+", which has not taken over its protection", capture.ErrBusy),
			Hint: "join that node to the site under the name " + node + ", and run redoubt doctor there; or migrate the VM back"}
	} else if err != nil {
		return nil, err
	}
	if k.records.now().hasMigrated(d) {
		return nil, &redoubt.Error{Op: "take a snapshot of VM", Object: d.Name, Err: redoubt.NewRemoteError("the VM has migrated to a host that has not taken over its protection", capture.ErrBusy),
			Hint: "join that host to the site and list both hosts in libvirt.cluster on each of them, or migrate the VM back"}
	}
	if err := k.checkSharedDevices(ctx, d); err != nil {
		return nil, err
	}
	return k.machine()
}

// checkSharedDevices refuses to read the block devices of a VM that is off in a cluster. Their locks
// and write counters are local, so a start on another host would go unnoticed. A planned failover
// blocks that start.
func (k *Reconciler) checkSharedDevices(ctx context.Context, d *libvirt.Domain) error {
	if d.Kind == vm.Proxmox { // only the node that has the configuration can start the VM
		return nil
	}
	if job, _ := k.departure.UnderWay(k.host.Now()); job != 0 || d.State != libvirt.Off || len(k.host.Config.Libvirt.Cluster) < 2 {
		return nil
	}
	for _, disk := range d.Config.Devices.Disks {
		if _, ours := k.nameOf(disk); !ours {
			continue
		}
		path, err := k.virt.PathOf(ctx, disk.Source)
		if err != nil {
			return err
		}
		if st, err := os.Stat(path); err == nil && st.Mode()&os.ModeDevice != 0 {
			return &redoubt.Error{Op: "take a snapshot of VM", Object: d.Name, Hint: "snapshots continue when the VM is started",
				Err: redoubt.NewRemoteError("the VM is off, and disk "+disk.Target.Dev+" is a block device that another host of the cluster could write to unnoticed", capture.ErrBusy)}
		}
	}
	return nil
}

// Interference implements capture.Watcher.
func (k *Reconciler) Interference(ctx context.Context, disks []string) (capture.Interference, error) {
	m, err := k.machine()
	if err != nil {
		return capture.Interference{}, err
	}
	return m.Interference(ctx, disks)
}

// Cut implements capture.Machine.
func (k *Reconciler) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	m, err := k.readyMachine(ctx)
	if err != nil {
		return nil, err
	}
	cut, err := m.Cut(ctx, since, disks)
	if job, _ := k.departure.UnderWay(k.host.Now()); job != 0 && err == nil {
		// The VM may have been started since the last round saw it off.
		if state, _ := k.virt.State(ctx, k.records.now().Name); state != libvirt.Off {
			k.departure.Answer(job, false, nil)
		}
	}
	return cut, err
}

// Unchanged implements capture.Machine.
func (k *Reconciler) Unchanged(ctx context.Context, since string, disks []string) bool {
	m, err := k.readyMachine(ctx)
	return err == nil && m.Unchanged(ctx, since, disks)
}

// Open implements capture.Machine.
func (k *Reconciler) Open(ctx context.Context, disks []string) (capture.Storage, error) {
	m, err := k.machine()
	if err != nil {
		return nil, err
	}
	if err := k.enforceGate(ctx); err != nil { // not all storage has locks
		return nil, err
	}
	if err := k.checkOverwritable(ctx, disks); err != nil {
		return nil, err
	}
	return m.Open(ctx, disks)
}

// findCaptured returns the domain that the group's settings name, and brings the record up to date with them.
func (k *Reconciler) findCaptured(ctx context.Context) (*libvirt.Domain, error) {
	domain, exclude := k.host.Groups.CapturedVM(string(k.id))
	id, err := uuid.Parse(domain)
	if err != nil {
		return nil, trouble("of group "+string(k.id), k.virt.Kind().Choose("set capture.vm to the output of virsh domuuid", "remove the group, and run redoubt vm protect"), "the group's settings name no VM")
	}
	d, err := k.virt.Find(ctx, id)
	capturing := k.group.MayWrite() == nil
	return d, errors.Join(err, k.records.change(func(r *record) {
		if r.UUID != id {
			*r = record{UUID: id, Tenure: tenure(k.group.Role()), Idle: err == nil && d.State == libvirt.Off}
			k.capture.machine.Store(nil)
		}
		if err != nil {
			return
		}
		r.Migrated, r.Returned = r.hasMigrated(d), r.Returned && d.State == libvirt.Off
		if r.Name == "" { // on the VM's previous host, a protected disk may have replaced an excluded one
			r.Exclude, r.Exclusions = exclude, libvirt.Exclude(d, slices.DeleteFunc(slices.Clone(exclude), k.isMember))
		}
		if r.Name = d.Name; !slices.Equal(r.Exclude, exclude) {
			r.Exclude, r.Exclusions = exclude, libvirt.Exclude(d, exclude)
		}
		for _, disk := range d.Live.Devices.Disks {
			if capturing && wantsDisk(d.Live, r.Exclusions, disk.Target.Dev) {
				r.ForgetImage(disk) // it is protected under a new target
			}
		}
	}))
}

// setCaptured is Set for snapshot capture, where the group's settings name the domain and the
// exclusions. With renewExclusions, those apply to the disks that have their targets now.
func (k *Reconciler) setCaptured(ctx context.Context, renewExclusions bool) error {
	if renewExclusions {
		if err := k.records.change(func(r *record) { r.Exclude = nil }); err != nil {
			return err
		}
	}
	return k.round(ctx)
}

// tendCaptured is tend for snapshot capture. d may be nil, for the reason in unseen.
func (k *Reconciler) tendCaptured(ctx context.Context, d *libvirt.Domain, job uint64, unseen error) error {
	err := errors.Join(unseen, k.enforceGate(ctx))
	if d != nil {
		err = errors.Join(err, k.undoLeftoverShutdown(ctx, d))
	}
	role := k.group.Role()
	switch {
	case role.Moved, d == nil:
		return err
	case k.movedAway(d):
		k.departure.Answer(job, false, trouble(d.Name, "try again when that host has taken over its protection", "the VM has migrated to another host"))
		return err
	}
	if err != nil && job != 0 { // nothing would keep the VM from starting after the failover
		k.departure.Answer(job, false, err)
		job = 0
	}
	err = errors.Join(err, k.tend(ctx, d, job), k.thawLeftover(ctx))
	if job == 0 && k.group.MayWrite() == nil && !k.records.now().FailedOver {
		k.followDisks(ctx, d)
	}
	return err
}

// hasMigrated reports whether d is the definition that a migration has left behind. libvirt forgets
// that when it restarts, so the record keeps it until the domain runs here, or a failback has written its disks.
func (r record) hasMigrated(d *libvirt.Domain) bool {
	if d.State != libvirt.Off {
		return r.Migrated && d.Starting // the start may yet fail on the other host's locks
	}
	return r.Migrated || d.Migrated && !r.Returned
}

// movedAway reports whether the VM is another host's, without a failover. d may be nil.
func (k *Reconciler) movedAway(d *libvirt.Domain) bool {
	role := k.group.Role()
	migrated := d != nil && k.records.now().hasMigrated(d) && !k.records.now().FailedOver
	capturing := k.group.Captured() && role.Mode == source.ModeWriter
	return role.Moved || capturing && migrated
}

// keepDefined makes a transient domain persistent before it is stopped. It would otherwise vanish,
// and the last cut and the failback could not find its disks.
func (k *Reconciler) keepDefined(ctx context.Context, d *libvirt.Domain) error {
	if d.Persistent || !k.group.Captured() {
		return nil
	}
	xml, err := k.libvirt.WholeXML(ctx, d.Name)
	if err != nil {
		return err
	}
	return k.libvirt.Define(ctx, xml)
}
