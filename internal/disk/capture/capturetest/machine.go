// Package capturetest is a capture.Machine in memory, for tests and the simulator. The test plays
// the guest and the hypervisor's administrator.
package capturetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

// Machine implements capture.Machine. Its methods may be called concurrently.
type Machine struct {
	// OnCut, if set, is called at the instant of each cut. It must not call the Machine.
	OnCut func(disks map[string]Content)

	mu      sync.Mutex
	disks   map[string]Content
	tracked map[string]map[string]Content // by the ID of a cut, the disks whose changes since then are known
	off     bool
	faults  Faults
	cut     *cut // nil unless one is open
	locked  bool // a Storage is open
	stats   Stats
	noticed capture.Interference
	touched map[string]string // by disk, the interference since the Storage was opened
}

// Faults are the ways in which cuts go wrong.
type Faults struct {
	Busy       bool          // the machine is starting or migrating
	Backup     bool          // another program has a job on it
	YieldAfter int           // if not 0, a cut asks to be closed after so many reads
	Delay      time.Duration // each cut takes so long to open
	WrongReads bool          // a cut returns other data, and its Check fails
	Edited     bool          // a cut reports that another program has touched the images
	EndAfter   int           // if not 0, a cut ends by itself after so many reads
}

// Stats counts what was done through capture.Machine.
type Stats struct {
	Cuts          int
	Read, Written uint64 // bytes
}

// New returns a running machine without disks.
func New() *Machine { return &Machine{disks: map[string]Content{}} }

// Resize enlarges a disk, or attaches an empty one.
func (m *Machine) Resize(name string, size uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, ok := m.disks[name]
	if !ok {
		d = d.clone()
	}
	d.size = size
	m.disks[name] = d
}

// Replace gives the machine a copy of a disk. An open Storage keeps the original.
func (m *Machine) Replace(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d, ok := m.disks[name]; ok {
		m.disks[name] = d.clone()
		m.untrack(name)
	}
}

// Detach removes a disk.
func (m *Machine) Detach(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.disks, name)
	m.untrack(name)
}

func (m *Machine) untrack(name string) {
	for _, disks := range m.tracked {
		delete(disks, name)
	}
}

// Write writes to a disk. While the machine is off, it is another program's write, after which the
// disk's changes are not known.
func (m *Machine) Write(name string, p []byte, off uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.disks[name].write(p, off)
	if m.off {
		m.untrack(name)
	}
	if m.cut != nil && m.cut.offline {
		m.cut.torn = true
	}
}

// Corrupt changes a disk below the hypervisor, so that no cut reports the change.
func (m *Machine) Corrupt(name string, p []byte, off uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.disks[name].clone()
	m.disks[name].write(p, off)
	for _, i := range m.disks[name].changedSince(before) {
		for _, disks := range m.tracked {
			if d, ok := disks[name]; ok && d.blocks[i] == before.blocks[i] {
				d.blocks[i] = m.disks[name].blocks[i]
			}
		}
	}
}

// Interfere is Corrupt by another program, which the machine notices.
func (m *Machine) Interfere(name string, p []byte, off uint64) {
	m.Corrupt(name, p, off)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locked {
		m.touched[name] = "the image of " + name + " was written to"
		return
	}
	m.noticed.Certain = "the image of " + name + " was written to while the VM ran"
}

// Touch has the machine notice that another program may have written to a disk.
func (m *Machine) Touch(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noticed.Possible, m.noticed.Doubted = true, append(m.noticed.Doubted, name)
}

// Interference implements capture.Watcher.
func (m *Machine) Interference(context.Context, []string) (found capture.Interference, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	found, m.noticed = m.noticed, capture.Interference{}
	return found, nil
}

// Content returns a copy of a disk.
func (m *Machine) Content(name string) Content {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.disks[name].clone()
}

// LoseBitmaps forgets all tracked changes, as a crash of the hypervisor does.
func (m *Machine) LoseBitmaps() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracked = nil
}

// Stop shuts the machine down.
func (m *Machine) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.off = true
}

// Start starts the machine. It fails while a Storage is open.
func (m *Machine) Start() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locked {
		return errors.New("another program has the VM's disks open for writing")
	}
	m.off = false
	return nil
}

// Running reports whether the machine is on.
func (m *Machine) Running() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.off
}

// Locked reports whether a Storage is open.
func (m *Machine) Locked() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.locked
}

// SetFaults applies to the cuts that begin from now on.
func (m *Machine) SetFaults(f Faults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = f
}

// Stats returns the counters.
func (m *Machine) Stats() Stats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stats
}

func (m *Machine) snapshot(names []string) map[string]Content {
	disks := map[string]Content{}
	for _, name := range names {
		if d, ok := m.disks[name]; ok {
			disks[name] = d.clone()
		}
	}
	return disks
}

// Cut implements capture.Machine.
func (m *Machine) Cut(_ context.Context, since string, names []string) (capture.Cut, error) {
	m.mu.Lock()
	delay := m.faults.Delay
	m.mu.Unlock()
	time.Sleep(delay)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.faults.Backup {
		return nil, errors.Join(capture.ErrBusy, capture.ErrOtherJob)
	}
	if m.faults.Busy || m.cut != nil || m.locked {
		return nil, capture.ErrBusy
	}
	m.stats.Cuts++
	c := &cut{m: m, id: fmt.Sprint("cut-", m.stats.Cuts), time: time.Now(), faults: m.faults, offline: m.off,
		disks: m.snapshot(names), changed: map[string][]uint64{}, yield: make(chan struct{})}
	for name, before := range m.tracked[since] {
		c.changed[name] = c.disks[name].changedSince(before)
	}
	m.cut, m.tracked = c, map[string]map[string]Content{since: m.tracked[since], c.id: m.snapshot(names)}
	if m.OnCut != nil {
		m.OnCut(c.disks)
	}
	return c, nil
}

// Unchanged implements capture.Machine.
func (m *Machine) Unchanged(_ context.Context, since string, names []string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !slices.ContainsFunc(names, func(name string) bool {
		before, ok := m.tracked[since][name]
		return !ok || before.size != m.disks[name].size || !maps.Equal(before.blocks, m.disks[name].blocks)
	})
}

// Open implements capture.Machine.
func (m *Machine) Open(context.Context, []string) (capture.Storage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.off:
		return nil, errors.New("the VM is running")
	case m.cut != nil || m.locked:
		return nil, capture.ErrBusy
	}
	m.locked, m.touched = true, map[string]string{}
	return &storage{m: m, disks: maps.Clone(m.disks)}, nil
}

// Edited implements capture.EditedCut.
func (c *cut) Edited() bool { return c.faults.Edited }
