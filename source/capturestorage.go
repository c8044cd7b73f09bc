package source

// Reverse replication writes to the storage of the stopped machine.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// storageUsers is how many requests may use the storage at the same time.
const storageUsers = 1024

func (m *machineDisks) lock(users int64) (unlock func()) {
	_ = m.users.Acquire(context.Background(), users) // it fails only if its context ends
	return func() { m.users.Release(users) }
}

// use calls fn with a disk, which stays open meanwhile.
func (m *machineDisks) use(name string, fn func(capture.Disk) error) error {
	defer m.lock(1)()
	if m.storage == nil {
		return fmt.Errorf("the VM's disks are not open: %w", redoubt.ErrUnavailable)
	}
	if d := m.storage.Disk(name); d != nil {
		return fn(d)
	}
	return errDetached(name)
}

// openLocked opens the storage, and checks that it has all of the group's disks.
func (m *machineDisks) openLocked() error {
	machine, err := m.hypervisor()
	if err != nil {
		return err
	}
	storage, err := machine.Open(context.Background(), m.names())
	if err != nil {
		return &redoubt.Error{Op: "open the VM's disks for group", Object: string(m.cfg.Name), Err: err, Hint: redoubt.Hint(err)}
	}
	for _, d := range m.authority.identity().Disks {
		switch disk := storage.Disk(d.Name); {
		case !m.owns(d.Name):
		case disk == nil:
			return errors.Join(errDetached(d.Name), storage.Close())
		case disk.Size() < d.Size:
			return errors.Join(errShrunk(d, disk.Size()), storage.Close())
		}
	}
	m.storage = storage
	return nil
}

// closeLocked records a doubt about each disk that may not hold what was written to it, because
// nothing would show that once the storage is closed.
func (m *machineDisks) closeLocked() (err error) {
	if m.storage == nil {
		return nil
	}
	for _, name := range m.names() {
		d := m.storage.Disk(name)
		if d == nil {
			continue
		}
		if failed := d.Sync(); failed != nil {
			err = errors.Join(err, failed, m.doubtStorage("disk "+name+" of the VM may lack writes: "+failed.Error(), name))
		} else if what := interferenceWith(d); what != "" {
			err = errors.Join(err, m.doubtStorage(what+" during reverse replication", name))
		}
	}
	if failed := m.storage.Close(); failed != nil {
		err = errors.Join(err, failed, m.doubtStorage("the VM's disks may lack writes: "+failed.Error(), m.names()...))
	}
	m.storage = nil
	return err
}

func interferenceWith(d capture.Disk) string {
	if watched, ok := d.(capture.WatchedDisk); ok {
		return watched.Interference()
	}
	return ""
}

// needsReopening reports whether reverse replication has lost the storage, or another program has touched it.
func (m *machineDisks) needsReopening() bool {
	defer m.lock(1)()
	touched := func(name string) bool { return interferenceWith(m.storage.Disk(name)) != "" }
	return m.applying.Load() && (m.storage == nil || slices.ContainsFunc(m.names(), touched))
}

func (m *machineDisks) closeStorage() error {
	defer m.lock(storageUsers)()
	m.applying.Store(false)
	return m.closeLocked()
}

// reopenStorage makes the next comparison read all that the machine would start from. Its disks
// may have been replaced, or written by another program, and not all storage reports that. It does nothing
// except during reverse replication.
func (m *machineDisks) reopenStorage() error {
	defer m.lock(storageUsers)()
	if !m.applying.Load() {
		return nil
	}
	if err := m.closeLocked(); err != nil {
		m.log.Warn("the VM's disks may lack writes, which the next comparison will find", "err", err)
	}
	return errors.Join(m.openLocked(), m.verify.discardSums())
}

// recheckStorage voids the last proof, and prepares the next. Exclusive storage stays open, so its
// stored sums remain valid. Other storage is opened and read again.
func (m *machineDisks) recheckStorage(ctx context.Context) error {
	m.verify.voidProof()
	unlock := m.lock(1)
	exclusive, ok := m.storage.(capture.ExclusiveStorage)
	unlock()
	if ok {
		if err := exclusive.Confirm(ctx); !errors.Is(err, capture.ErrReplaced) {
			return err
		}
	}
	return m.reopenStorage()
}

// beginApplying has the journal's writes go to the machine's storage from now on. What is in the
// journal so far is settled first.
func (m *machineDisks) beginApplying() error {
	if m.host.starting {
		return errStarting
	}
	select {
	case m.turn <- struct{}{}: // the caller may hold step, and so must not wait
		defer func() { <-m.turn }()
	default:
		return fmt.Errorf("a snapshot of the machine is still being read: %w", redoubt.ErrUnavailable)
	}
	if m.disks != nil { // nil while a replica is being opened, whose whole journal is to be applied
		if err := m.disks.Drain(context.Background()); err != nil {
			return err
		}
	}
	defer m.lock(storageUsers)()
	err := m.openLocked()
	m.applying.Store(err == nil)
	return err
}

// endApplying makes the storage durable and gives it back to the machine. No reverse stream is open.
func (m *machineDisks) endApplying() error {
	if !m.applying.Load() {
		return nil
	}
	if err := m.disks.Drain(context.Background()); err != nil {
		return err
	}
	return m.closeStorage()
}

// doubtStorage has the disks verified. If a failback has already passed its proof, the doubt becomes
// a warning of damage with the first cut.
func (m *machineDisks) doubtStorage(cause string, names ...string) error {
	return m.verify.report(trust.SuspectedChange, clip(cause), m.authority.identity().idsOf(names)...)
}

// fits reports whether the storage is open and has room for these disks.
func (m *machineDisks) fits(disks []redoubt.Disk) bool {
	defer m.lock(1)()
	return m.storage != nil && !slices.ContainsFunc(disks, func(d redoubt.Disk) bool {
		disk := m.storage.Disk(d.Name)
		return m.owns(d.Name) && (disk == nil || disk.Size() < d.Size)
	})
}
