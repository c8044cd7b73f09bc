package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/capture"
)

// captured reports whether the group's machine keeps its own disks. See docs/internals/capture.md.
func (c *core) captured() bool { return c.cfg.CaptureEvery > 0 }

// Captured reports whether the group takes cuts of a machine that keeps its own disks.
func (g *Group) Captured() bool { return g.captured() }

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
	// turn is full while a cut is taken or read, or the storage is being opened. It is taken
	// before authority.step.
	turn chan struct{}

	cut atomic.Pointer[capture.Cut] // nil unless one is open
	// applying is set while the journal's writes come from the secondary site. Other writes were
	// read from the machine, and must never be written back to it.
	applying atomic.Bool

	mu      waitlock.Mutex // guards storage
	storage capture.Storage

	backings sync.Map // name to *capturedDisk
}

func (m *machineDisks) hypervisor() (capture.Machine, error) {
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

// openStorage opens the storage of the stopped machine.
func (m *machineDisks) openStorage() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.turn <- struct{}{}: // the caller may hold step, and so must not wait
		defer func() { <-m.turn }()
	default:
		return fmt.Errorf("a snapshot of the VM is still being read: %w", redoubt.ErrUnavailable)
	}
	machine, err := m.hypervisor()
	if err != nil {
		return err
	}
	storage, err := machine.Open(context.Background(), m.names())
	if err != nil {
		return &redoubt.Error{Op: "open the VM's disks for group", Object: string(m.cfg.Name), Err: err, Hint: redoubt.Hint(err)}
	}
	m.storage = storage
	return nil
}

func (m *machineDisks) closeStorage() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.storage == nil {
		return nil
	}
	storage := m.storage
	m.storage = nil
	return storage.Close()
}

// beginApplying has the journal's writes go to the machine's storage from now on. What is in the
// journal so far is settled first. It does nothing unless the group is captured.
func (m *machineDisks) beginApplying() error {
	if !m.captured() {
		return nil
	}
	if m.host.starting {
		return errStarting
	}
	if m.disks != nil { // nil while a replica is being opened, whose whole journal is to be applied
		if err := m.disks.Drain(context.Background()); err != nil {
			return err
		}
	}
	if err := m.openStorage(); err != nil {
		return err
	}
	for _, d := range m.authority.identity().Disks {
		if !m.owns(d.Name) {
			continue
		}
		disk, err := m.stored(d.Name)
		if err == nil && disk.Size() < d.Size {
			err = errShrunk(d, disk.Size())
		}
		if err != nil {
			return errors.Join(err, m.closeStorage())
		}
	}
	m.applying.Store(true)
	return nil
}

// endApplying makes the storage durable and gives it back to the machine. No reverse stream is open.
func (m *machineDisks) endApplying() error {
	if m.applying.Load() {
		if err := m.disks.Drain(context.Background()); err != nil {
			return err
		}
		m.applying.Store(false)
	}
	return m.closeStorage()
}

// fits reports whether the storage is open and has room for these disks.
func (m *machineDisks) fits(disks []redoubt.Disk) bool {
	return m.applying.Load() && !slices.ContainsFunc(disks, func(d redoubt.Disk) bool {
		disk, err := m.stored(d.Name)
		return m.owns(d.Name) && (err != nil || disk.Size() < d.Size)
	})
}

func (m *machineDisks) stored(name string) (capture.Disk, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.storage == nil {
		return nil, fmt.Errorf("the VM's disks are not open: %w", redoubt.ErrUnavailable)
	}
	if d := m.storage.Disk(name); d != nil {
		return d, nil
	}
	return nil, errDetached(name)
}

func errDetached(name string) error {
	return &redoubt.Error{Op: "find disk", Object: name, Err: obstacle("the VM no longer has this disk"),
		Hint: "attach the disk to the VM again, or remove it from the group with redoubt disk remove"}
}

func errShrunk(d redoubt.Disk, size uint64) error {
	return &redoubt.Error{Op: "use disk", Object: d.Name, Err: obstacle("the VM's disk has %d bytes, but was protected with %d bytes", size, d.Size),
		Hint: "enlarge the disk again, or run redoubt vm protect with --exclude " + d.Name + " and then with --exclude none, which adds it at its new size"}
}

// errStarting puts off the opening of a captured replica until Host.Run. It needs the hypervisor,
// which the system starts only when this daemon is ready.
var errStarting = fmt.Errorf("the VM's disks are opened once redoubtd has started: %w", redoubt.ErrUnavailable)

var errNoCut = fmt.Errorf("no snapshot of the VM is open: %w", redoubt.ErrUnavailable)

// checkCut returns an error if what was read from the open cut cannot be relied on.
func (m *machineDisks) checkCut() error {
	if cut := m.cut.Load(); cut != nil {
		return unavailable((*cut).Check())
	}
	return nil
}

// unavailable marks an error of a cut as one that the next cut may not have.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return redoubt.NewRemoteError(err.Error(), err, redoubt.ErrUnavailable)
}

// backing returns the backing for one of the machine's disks.
func (m *machineDisks) backing(d redoubt.Disk) *capturedDisk {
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

func (d *capturedDisk) reader() (capture.Reader, error) {
	if cut := d.machine.cut.Load(); cut != nil {
		if view := (*cut).Disk(d.name); view != nil {
			return view, nil
		}
	}
	if !d.machine.applying.Load() { // the VM may be running, here or on another host
		return nil, errNoCut
	}
	return d.machine.stored(d.name)
}

func (d *capturedDisk) ReadAt(p []byte, off uint64) error {
	r, err := d.reader()
	if err == nil {
		err = r.ReadAt(p, off)
	}
	if !d.machine.applying.Load() {
		return unavailable(err)
	}
	return err
}

func (d *capturedDisk) NextData(from uint64) (redoubt.Extent, bool) {
	rest := redoubt.Extent{Off: from, Len: d.Size() - min(from, d.Size())}
	if r, err := d.reader(); err == nil && !rest.Empty() {
		data, ok := r.NextData(from)
		if !ok {
			return data, false
		}
		rest = rest.Intersect(data)
	}
	return rest, !rest.Empty()
}

// change runs fn on the machine's storage during reverse replication, and otherwise does nothing.
func (d *capturedDisk) change(fn func(capture.Disk) error) error {
	if !d.machine.applying.Load() {
		return nil
	}
	disk, err := d.machine.stored(d.name)
	if err != nil {
		return err
	}
	return fn(disk)
}

func (d *capturedDisk) WriteAt(p []byte, off uint64) error {
	return d.change(func(disk capture.Disk) error { return disk.WriteAt(p, off) })
}

func (d *capturedDisk) Zero(e redoubt.Extent, punch bool) error {
	return d.change(func(disk capture.Disk) error { return disk.Zero(e, punch) })
}

func (d *capturedDisk) Sync() error  { return d.change(capture.Disk.Sync) }
func (d *capturedDisk) Size() uint64 { return d.size.Load() }
func (d *capturedDisk) Close() error { return nil }

// Measure returns the size that the disk has in the machine. Between two cuts any size is
// accepted, and the next cut checks it.
func (d *capturedDisk) Measure() (uint64, error) {
	r, err := d.reader()
	if errors.Is(err, errNoCut) {
		return redoubt.MaxDiskSize, nil
	} else if err != nil {
		return 0, err
	}
	return r.Size(), nil
}

func (d *capturedDisk) Resize(size uint64) error {
	d.size.Store(size)
	return nil
}
