package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

// Captured reports whether the group takes cuts of a machine that keeps its own disks.
func (g *Group) Captured() bool { return g.cfg.captured() }

// Server reports whether that machine is this host itself.
func (g *Group) Server() bool { return g.cfg.Server }

func (c *GroupConfig) captured() bool { return c.CaptureEvery > 0 }

func (d DiskConfig) captured() bool { return d.CapturedSize > 0 }

// withImages returns the disks that have an image file or device on this host.
func withImages(disks []DiskConfig) []DiskConfig {
	return slices.DeleteFunc(slices.Clone(disks), DiskConfig.captured)
}

// machineDisks is the group's access to the disks of its machine: through a cut while this host
// is the writer, and through the storage of the stopped machine during reverse replication.
type machineDisks struct {
	*core
	authority *authority
	verify    *verifier
	// turn is full while a cut is taken or read, or the storage is being opened. It is taken
	// before authority.step.
	turn chan struct{}

	cut atomic.Pointer[capture.Cut] // nil unless one is open
	// applying is set while the journal's writes come from the secondary site. Other writes were
	// read from the machine, and must never be written back to it.
	applying atomic.Bool
	provenAt atomic.Pointer[redoubt.Position] // see Premises.ProvenAt

	// users guards storage: a request acquires 1, and opening or closing acquires storageUsers.
	users   *semaphore.Weighted
	storage capture.Storage

	backings sync.Map // name to *capturedDisk
}

// hypervisor returns the group's own machine, or else its tenant.
func (m *machineDisks) hypervisor() (capture.Machine, error) {
	if m.cfg.Machine != nil {
		return m.cfg.Machine, nil
	}
	if machine, ok := m.tenant().(capture.Machine); ok {
		return machine, nil
	}
	return nil, &redoubt.Error{Op: "capture group", Object: string(m.cfg.Name), Err: obstacle("this host has no hypervisor for snapshot capture")}
}

// owns reports whether a disk is the machine's own, and not an image of this host.
func (m *machineDisks) owns(name string) bool {
	_, ok := m.backings.Load(name)
	return ok
}

func (m *machineDisks) readable() bool { return m.applying.Load() }

// names lists the machine's disks that are in the group.
func (m *machineDisks) names() (names []string) {
	for _, d := range m.authority.identity().Disks {
		if m.owns(d.Name) {
			names = append(names, d.Name)
		}
	}
	return names
}

// take waits until no cut is open, and keeps the next one from starting until release is called.
func (m *machineDisks) take(ctx context.Context) (release func(), err error) {
	select {
	case m.turn <- struct{}{}:
		return func() { <-m.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func errDetached(name string) error {
	return &redoubt.Error{Op: "find disk", Object: name, Err: obstacle("the VM no longer has this disk"),
		Hint: "attach the disk to the VM again (virsh attach-disk --config if it is off); unless the group has failed over, you can instead remove it with redoubt disk remove"}
}

func errShrunk(d redoubt.Disk, size uint64) error {
	return &redoubt.Error{Op: "use disk", Object: d.Name, Err: obstacle("the VM's disk has %d bytes, but was protected with %d bytes", size, d.Size),
		Hint: "enlarge the disk again; if the VM has another protected disk, you can instead run redoubt vm protect with --exclude " + d.Name + " and then with --exclude none, which adds it at its new size"}
}

// errStarting puts off the opening of a captured replica until Host.Run. It needs the hypervisor,
// which the system starts only when this daemon is ready.
var errStarting = fmt.Errorf("the VM's disks are opened once redoubtd has started: %w", redoubt.ErrUnavailable)

var errNoCut = fmt.Errorf("no snapshot of the machine is open: %w", redoubt.ErrUnavailable)

// unavailable marks an error of a cut as one that the next cut may not have.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return redoubt.NewRemoteError(err.Error(), err, redoubt.ErrUnavailable)
}

// backing returns the backing for one of the machine's disks.
func (m *machineDisks) backing(d redoubt.Disk) blockdev.Backing {
	b := &capturedDisk{machine: m, name: d.Name}
	b.size.Store(d.Size)
	m.backings.Store(d.Name, b)
	return b
}

// capturedDisk is the blockdev.Backing of a disk that its machine keeps.
type capturedDisk struct {
	machine *machineDisks
	name    string
	size    atomic.Uint64
}

// read calls fn with the disk in the open cut, or in the storage during reverse replication.
func (d *capturedDisk) read(fn func(capture.Reader) error) error {
	if cut := d.machine.cut.Load(); cut != nil {
		if view := (*cut).Disk(d.name); view != nil {
			return unavailable(fn(view))
		}
	}
	if !d.machine.applying.Load() { // the VM may be running, here or on another host
		return errNoCut
	}
	return d.machine.use(d.name, func(disk capture.Disk) error { return fn(disk) })
}

func (d *capturedDisk) ReadAt(p []byte, off uint64) error {
	return d.read(func(r capture.Reader) error { return r.ReadAt(p, off) })
}

func (d *capturedDisk) NextData(from uint64) (redoubt.Extent, bool) {
	rest := redoubt.Extent{Off: from, Len: d.Size() - min(from, d.Size())}
	if rest.Empty() {
		return rest, false
	}
	more := true
	_ = d.read(func(r capture.Reader) error { // after an error, all the rest may be data
		data, ok := r.NextData(from)
		rest, more = rest.Intersect(data), ok
		return nil
	})
	return rest, more && !rest.Empty()
}

// change runs fn on the machine's storage during reverse replication, and otherwise does nothing.
// If that fails, the machine may have other storage by now, so it is opened again and verified.
func (d *capturedDisk) change(fn func(capture.Disk) error) error {
	m := d.machine
	if !m.applying.Load() {
		return nil
	}
	err := m.use(d.name, fn)
	if err == nil {
		return nil
	}
	if again := errors.Join(m.reopenStorage(), m.doubtStorage("disk "+d.name+" of the VM had to be opened again: "+err.Error(), d.name)); again != nil {
		return errors.Join(err, again)
	}
	return m.use(d.name, fn)
}

func (d *capturedDisk) WriteAt(p []byte, off uint64) error {
	defer d.forgetSums(redoubt.Extent{Off: off, Len: uint64(len(p))})
	return d.change(func(disk capture.Disk) error { return disk.WriteAt(p, off) })
}

func (d *capturedDisk) Zero(e redoubt.Extent, punch bool) error {
	defer d.forgetSums(e)
	return d.change(func(disk capture.Disk) error { return disk.Zero(e, punch) })
}

// forgetSums makes the next proof read back a range that was written to the storage. A comparison may
// have taken its sums from the write while that was still in memory.
func (d *capturedDisk) forgetSums(e redoubt.Extent) {
	if m := d.machine; m.applying.Load() {
		if disk, ok := m.authority.identity().disk(d.name); ok {
			m.verify.digests.Invalidate(disk.ID, e)
		}
	}
}

func (d *capturedDisk) Sync() error  { return d.change(capture.Disk.Sync) }
func (d *capturedDisk) Size() uint64 { return d.size.Load() }
func (d *capturedDisk) Close() error { return nil }

// Measure returns the size that the disk has in the machine. Between two cuts any size is
// accepted, and the next cut checks it.
func (d *capturedDisk) Measure() (size uint64, err error) {
	err = d.read(func(r capture.Reader) error {
		size = r.Size()
		return nil
	})
	if errors.Is(err, errNoCut) {
		return redoubt.MaxDiskSize, nil
	}
	return size, err
}

func (d *capturedDisk) Resize(size uint64) error {
	d.size.Store(size)
	return nil
}
