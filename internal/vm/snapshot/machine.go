package snapshot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

const (
	// yieldAfter is how long a cut of a running VM should be read.
	yieldAfter = 4 * time.Second
	// overdueAfter is when the guard ends a cut. Jobs that wait in libvirt give up after 30 seconds.
	overdueAfter = 15 * time.Second
	// callTimeout limits a series of calls to libvirt, and a wait for the guard.
	callTimeout = 10 * time.Second
)

// Options configure a Machine.
type Options struct {
	Libvirt *libvirt.Conn // not used for a Proxmox VM
	UUID    uuid.UUID
	// ScratchDir holds the blocks that the guest overwrites during a cut. It must be on a local file
	// system, and QEMU must be able to pass through its parents. Machines may share it.
	ScratchDir string
	// RunDir is the daemon's run directory. The sockets of cuts are in a directory below it.
	RunDir string
	// Group is the group that QEMU runs in, as for libvirt.Admit.
	Group string
	// InCluster says that other hosts may start the VM.
	InCluster bool
	Logger    *slog.Logger
}

// Machine is a libvirt domain, running or off. A program that cuts a running domain must call
// Guard when it is started with GuardFlag. Disks are named by their targets, such as vda.
type Machine struct {
	vmBase
	backups backupWatch
	results resultWatch
	sizes   map[string]uint64 // as of the last attempt to cut the running domain

	// As of the last call of Interference.
	watched   domain
	sightings map[string]storage.Sighting // by the keys of domain.images
}

// New returns the machine. It does not connect to libvirt.
func New(o Options) *Machine {
	m := &Machine{}
	m.init(o, o.Libvirt, m)
	return m
}

func (m *Machine) newRecord() *record { return &record{Libvirt: m.o.Libvirt.Sockets()} }

func (m *Machine) whyNotEnded(ctx context.Context) error {
	// The guard cannot look at QEMU while a job that waited for the cut holds the monitor.
	if _, err := m.inspect(ctx, nil); errors.Is(asBusy(err), capture.ErrBusy) {
		return asBusy(err)
	}
	return &redoubt.Error{Op: "end the last snapshot of VM", Object: m.o.UUID.String(),
		Err: fmt.Errorf("libvirt has not ended its job yet: %w", redoubt.ErrUnavailable), Hint: "start or restart libvirtd or virtqemud; VMs keep running meanwhile"}
}

func busy(why string) error { return fmt.Errorf("%w: %s", capture.ErrBusy, why) }

func busyWithJob(why string) error {
	return redoubt.NewRemoteError(busy(why).Error(), capture.ErrBusy, capture.ErrOtherJob)
}

var (
	errNotHere  = busy("it is not defined on this host")
	errChanging = busy("it is starting, stopping, migrating, or being saved or snapshotted")
)

// asBusy marks the errors that end without help.
func asBusy(err error) error {
	if errors.Is(err, redoubt.ErrState) || errors.Is(err, storage.ErrInUse) || libvirt.IsLockTimeout(err) {
		return redoubt.NewRemoteError(err.Error(), err, capture.ErrBusy)
	}
	return err
}

// domain is the machine at one moment.
type domain struct {
	name     string
	run      int32 // libvirt's ID
	pid      int   // of QEMU; 0 if it is not known
	activity libvirt.Activity
	disks    map[string]libvirtxml.DomainDisk // those that were asked for, by name
	copies   map[uint][]string                // the files of block jobs' destinations, by index; set by findCopies
	nodes    graph                            // empty while it is off
	// generation is added to the stamps. It changes when Proxmox rolls the VM back.
	generation string
}

// selectDisks returns those of all disks that have one of the names, and a source.
func selectDisks(all []libvirtxml.DomainDisk, names []string) map[string]libvirtxml.DomainDisk {
	disks := map[string]libvirtxml.DomainDisk{}
	for _, k := range all {
		if k.Target != nil && k.Source != nil && slices.Contains(names, k.Target.Dev) {
			disks[k.Target.Dev] = k
		}
	}
	return disks
}

// inspect returns the domain, unless it is absent or changing.
func (m *Machine) inspect(ctx context.Context, names []string) (*domain, error) {
	d := &domain{disks: map[string]libvirtxml.DomainDisk{}}
	err := m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) (err error) {
		d.name = s.Name()
		if d.activity, err = s.Activity(); err != nil || d.activity == libvirt.Changing {
			return err
		}
		_, _ = m.results.awaited(s) // only notes when a result has appeared
		all, err := s.Disks()
		if err != nil {
			return err
		}
		d.disks = selectDisks(all, names)
		if d.activity != libvirt.Inactive {
			d.run, d.pid = s.Run(), libvirt.ProcessID(d.name, m.o.UUID.String())
			d.nodes, err = queryGraph(s)
		}
		return err
	})
	switch {
	case errors.Is(err, redoubt.ErrNotFound):
		return nil, errNotHere
	case err == nil && d.activity == libvirt.Changing:
		return nil, errChanging
	}
	return d, err
}

// loadBitmaps completes d.nodes if a filter, such as that of copy_on_read, covers a disk's top node.
func (m *Machine) loadBitmaps(ctx context.Context, d *domain) error {
	for name, k := range d.disks {
		if top := d.nodes.top(k); top != nil && !top.bitmapsUnknown {
			continue
		}
		// An overlay that was added during the inspection also covers it, and may be pulled next.
		now, err := m.inspect(ctx, []string{name})
		if err != nil {
			return err
		}
		if same, ok := now.disks[name]; !ok || same.Source.Index != k.Source.Index {
			return errDisksChanged
		}
		return m.o.Libvirt.Session(ctx, "inspect VM", m.o.UUID, func(s *libvirt.Session) (err error) {
			d.nodes, err = listAllNodes(s)
			return err
		})
	}
	return nil
}

// Cut implements capture.Machine.
func (m *Machine) Cut(ctx context.Context, since string, disks []string) (cut capture.Cut, err error) {
	if err := m.awaitEnded(ctx); err != nil {
		return nil, err
	}
	d, err := m.inspect(ctx, disks)
	switch {
	case err != nil:
	case d.activity == libvirt.Inactive || len(d.disks) == 0:
		cut, err = m.cutStopped(ctx, d, parseCutID(since))
	default:
		cut, err = m.cutRunning(ctx, d, since)
	}
	return m.unlessThawed(cut, asBusy(err))
}

// Unchanged implements capture.Machine.
func (m *Machine) Unchanged(ctx context.Context, since string, disks []string) bool {
	if len(m.openCuts()) > 0 {
		return false // Cut has them ended
	}
	d, err := m.inspect(ctx, disks)
	if err != nil || len(d.disks) != len(disks) {
		return false
	}
	if d.activity == libvirt.Inactive {
		return m.unchangedStopped(ctx, d, parseCutID(since))
	}
	return m.loadBitmaps(ctx, d) == nil && m.unchangedRunning(ctx, d, parseCutID(since))
}

// Size returns the bytes that the guest sees of a disk. It needs only the options Libvirt and UUID.
func (m *Machine) Size(ctx context.Context, name string) (uint64, error) {
	d, err := m.inspect(ctx, []string{name})
	if err != nil {
		return 0, err
	}
	k, ok := d.disks[name]
	if !ok || d.activity != libvirt.Inactive {
		return m.o.Libvirt.Capacity(ctx, d.name, name)
	}
	return m.stoppedSize(ctx, k)
}

// Forget removes Redoubt's bitmaps, backup job and scratch files from the machine.
func (m *Machine) Forget(ctx context.Context) error {
	if err := errors.Join(m.endCuts(ctx), os.RemoveAll(m.sightingsPath()), m.removeRanges()); err != nil {
		return err
	}
	err := m.o.Libvirt.Session(ctx, "remove Redoubt's bitmaps from VM", m.o.UUID, func(s *libvirt.Session) error {
		nodes, err := listAllNodes(s)
		if err != nil {
			return err
		}
		return transact(s, nodes.removeBitmaps(""))
	})
	if noQEMU(err) {
		return nil
	}
	return err
}

// noQEMU reports whether a QMP command has failed because the domain is off or gone.
func noQEMU(err error) bool {
	return errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrState)
}
