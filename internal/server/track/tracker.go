package track

import (
	"sync"
	"time"

	"github.com/cilium/ebpf"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// Tracker implements server.Tracker. Only one may be open for a directory.
type Tracker struct {
	dir       string
	now       func() time.Duration // since the boot
	state     shared
	queues    *ebpf.Map       // a device's sequence number -> its disk's map
	untracked *ebpf.Map       // sequence number -> name, of other NVMe devices that were written
	programs  []*ebpf.Program // in the order of programNames

	mu    sync.RWMutex // keeps a map in memory while Disturbed reads it
	disks map[string]*disk
}

var _ server.Tracker = (*Tracker)(nil)

func (t *Tracker) round() uint64 { return t.state.words[stateRound].Load() }

// Changed implements server.Tracker.
func (t *Tracker) Changed() bool {
	for _, d := range t.disks {
		for b := range 2 {
			for range d.bitmaps[b].words {
				return true
			}
		}
	}
	return false
}

// Begin implements server.Tracker. The package comment explains its steps.
func (t *Tracker) Begin(fn func(disk string, e redoubt.Extent)) error {
	for _, d := range t.disks {
		d.inactive(t.round()).drain(d.active(t.round()).set)
	}
	round := t.state.words[stateRound].Add(1)
	for name, d := range t.disks {
		d.bitmaps[issued].clear()
		d.copyTable(round, t.now())
		d.collect(round, func(e redoubt.Extent) { fn(name, e) })
	}
	return nil
}

// Disturbed implements server.Tracker. Before a disk's first round, all its blocks are disturbed.
func (t *Tracker) Disturbed(disk string, e redoubt.Extent, fn func(redoubt.Extent)) {
	if e.Empty() {
		return
	}
	first, last := e.Off/server.BlockSize, (e.End()-1)/server.BlockSize
	t.mu.RLock()
	defer t.mu.RUnlock()
	if d := t.disks[disk]; d != nil {
		if inFlight := d.inFlight.Load(); inFlight != nil {
			d.disturbed(t.round(), *inFlight, first, last, fn)
			return
		}
	}
	fn(redoubt.Extent{Off: first * server.BlockSize, Len: (last - first + 1) * server.BlockSize})
}

// Retained implements server.Tracker.
func (t *Tracker) Retained(fn func(disk string, e redoubt.Extent)) (mark uint64) {
	for name, d := range t.disks {
		out := joiner{emit: func(e redoubt.Extent) { fn(name, e) }}
		for i, word := range d.bitmaps[retained].words {
			out.add(i, word)
		}
		out.flush()
	}
	return t.state.words[stateMark].Load()
}

// Release implements server.Tracker.
func (t *Tracker) Release(mark uint64) {
	t.state.words[stateMark].Store(mark)
	for _, d := range t.disks {
		d.bitmaps[retained].clear()
	}
}
