package serverkernel

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
)

// replica applies cuts to images in memory, as package source applies them to a journal.
type replica struct {
	machine *rounds.Machine
	disks   []server.Disk
	images  map[string][]byte
	pending map[string][]redoubt.Extent
	since   string
	scans   int // how often a disk's changes were not known
}

func imagePath(device string) string { return "/tmp/replica-" + device }

func newMachine(tracker server.Tracker, disks []server.Disk) *rounds.Machine {
	var list []rounds.Disk
	for _, d := range disks {
		list = append(list, rounds.Disk{Disk: d})
	}
	return &rounds.Machine{Tracker: tracker, OpenDisk: rounds.OpenDirect, Memory: 64 << 20, Patience: time.Second,
		Disks: func() ([]rounds.Disk, error) { return slices.Clone(list), nil }}
}

func newReplica(tracker server.Tracker, devices ...string) *replica {
	r := &replica{images: map[string][]byte{}, pending: map[string][]redoubt.Extent{}}
	for _, device := range devices {
		d, f := describe(device), must(os.OpenFile(imagePath(device), os.O_RDWR|os.O_CREATE, 0o600))
		check(f.Truncate(int64(d.Size)))
		r.disks = append(r.disks, d)
		r.images[device] = must(unix.Mmap(int(f.Fd()), 0, int(d.Size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED))
		check(f.Close())
	}
	r.machine = newMachine(tracker, r.disks)
	return r
}

// cut applies one cut, and reports whether it is a recovery point.
func (r *replica) cut() bool {
	var names []string
	for _, d := range r.disks {
		names = append(names, d.Name)
	}
	c := must(r.machine.Cut(context.Background(), r.since, names))
	for _, d := range r.disks {
		view, list := c.Disk(d.Name), r.pending[d.Name]
		if !must(view.Changed(func(e redoubt.Extent) { list = append(list, e) })) {
			list = []redoubt.Extent{{Len: d.Size}}
			r.scans++
		}
		for _, e := range extents.Union(list) {
			for off := e.Off; off < e.End(); off += 1 << 20 {
				check(view.ReadAt(r.images[d.Name][off:min(off+1<<20, e.End())], off))
			}
		}
	}
	clear(r.pending)
	live := c.(capture.LiveCut)
	live.Inexact(func(disk string, e redoubt.Extent) { r.pending[disk] = append(r.pending[disk], e) })
	check(errors.Join(c.Check(), c.Close()))
	live.Saved()
	r.since = c.ID()
	return len(r.pending) == 0
}

func (r *replica) differing() (n int) {
	for _, d := range r.disks {
		n += differing(d, r.images[d.Name])
	}
	return n
}
