// Package capture is the interface between a group and a hypervisor whose machine keeps its own
// disks. Package source turns the cuts of a Machine into recovery points, and internal/vm/snapshot
// implements Machine for libvirt, as internal/server/rounds does for this host itself. See docs/internals/capture.md.
package capture

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// ErrBusy is wrapped by an error that ends without help: the machine is starting, stopping or
// migrating, or another program has a job on it.
var ErrBusy = errors.New("the VM is busy")

// ErrOtherJob accompanies ErrBusy if a shutdown of the machine would end another program's job, or lose its result.
var ErrOtherJob = errors.New("another program has a job on the VM")

// Machine is a virtual machine on this host, running or off. Calls do not overlap, and at most
// one Cut or Storage is open at a time.
type Machine interface {
	// Cut freezes a view of the named disks at one instant, while the guest goes on writing.
	//
	// since is the ID of an earlier cut, or empty. The machine tracks changes from both that cut and
	// the new one, and forgets all others, so a caller that crashes can name either. A disk that the
	// machine does not have is left out of the cut.
	Cut(ctx context.Context, since string, disks []string) (Cut, error)
	// Unchanged reports whether it is certain that none of the disks has been written, resized or
	// replaced since a cut. It is cheap and does not disturb other users of the machine.
	Unchanged(ctx context.Context, since string, disks []string) bool
	// Open opens the named disks for writing. It fails unless the machine is off, and keeps it
	// from starting where the storage has locks. A disk that the machine does not have is left out.
	Open(ctx context.Context, disks []string) (Storage, error)
}

// A Watcher is a Machine that notices when other programs touch its images while it runs.
type Watcher interface {
	// Interference returns what has happened to the images of the named disks since the last call,
	// even if an earlier daemon made that call. The result is valid with an error too.
	Interference(ctx context.Context, disks []string) (Interference, error)
}

// A Resumer is a Machine whose host loses its journal at a reboot, but may have kept the Backlog.
type Resumer interface {
	// Resume returns the backlog as of a cut, and the ID of that cut. The ID is empty if there is none.
	Resume() (b Backlog, cut string)
}

// Backlog is what the secondary site lacks of a machine's disks, provided that it ends between two
// positions of a journal.
type Backlog struct {
	UUID  string           `json:"uuid,omitempty"` // of the group; empty if the site has named the positions
	First redoubt.LSN      `json:"first"`
	Last  redoubt.Position `json:"last"`
	// Unverified is the position after which the recovery points rely on an earlier Backlog, unless a
	// verification has ended since.
	Unverified redoubt.Position       `json:"unverified,omitzero"`
	Disks      map[string]DiskBacklog `json:"disks"` // any other disk is compared in full
}

// DiskBacklog is one disk of a Backlog.
type DiskBacklog struct {
	Size    uint64           `json:"size"`
	Changed []redoubt.Extent `json:"changed,omitempty"` // to be sent
	Unknown []redoubt.Extent `json:"unknown,omitempty"` // to be compared
}

// Interference describes changes that a running machine does not track.
type Interference struct {
	Certain  string // what another program has done to an image
	Possible bool   // another program may have written to an image
	// Doubted are the disks with a sign of such a write that the hypervisor's own work does not explain.
	Doubted []string
}

// Cut is a frozen view of a machine's disks. It may end by itself at any time, for example when
// its scratch space runs low. Reads then fail; they never return other data.
type Cut interface {
	ID() string
	// Time is not later than the instant that the view shows.
	Time() time.Time
	// Disk returns the view of a disk, or nil.
	Disk(name string) View
	// Yield is closed when the caller should close the cut: it has been open for long enough, or
	// another program waits for the machine.
	Yield() <-chan struct{}
	// Check returns an error if what has been read may not be one state of the disks. That happens
	// if the disks of a machine that was off were written meanwhile, or another program aborted the cut.
	Check() error
	Close() error
}

// A LiveCut is a Cut of disks that cannot be frozen. A read may return data from after the cut's
// instant, and the cut keeps a list of such reads.
type LiveCut interface {
	// Inexact calls fn for the ranges for which a read so far may have returned other data than that of
	// the instant. They must be read again in a later cut, which need not report them as changed.
	Inexact(fn func(disk string, e redoubt.Extent))
	// Saved says that the caller will never again name an earlier cut, even after a crash. Until then
	// the machine keeps the changes since the last saved cut. It is called after Close.
	Saved()
}

// A StoppedCut is a Cut of a machine that is off, so reading it slows no guest down.
type StoppedCut interface{ Stopped() }

// An EditedCut is a Cut that can tell whether another program has written to the images.
type EditedCut interface {
	// Edited reports whether the images were touched since the earlier cut, although the machine has
	// stayed off. Their content may be the same.
	Edited() bool
}

// Reader reads a disk as its guest sees it. Its methods may be called concurrently.
type Reader interface {
	Size() uint64
	ReadAt(p []byte, off uint64) error
	// NextData returns the next range at or after from that may hold anything but zeros. If it
	// cannot tell, that is the rest of the disk.
	NextData(from uint64) (redoubt.Extent, bool)
}

// View is one disk of a Cut.
type View interface {
	Reader
	// Changed calls fn, in ascending order, for ranges that cover every byte that differs from the
	// cut named by since. It returns false if the changes are not known.
	Changed(fn func(redoubt.Extent)) (known bool, err error)
}

// A DamagedView is a View of a LiveCut whose disk may have bad sectors. They read as zeros, and the caller
// keeps the content that it has for them. A later cut reports them as changed when they may be readable again.
type DamagedView interface {
	// Unreadable calls fn, in ascending order, for the parts of e that reads have found to be unreadable.
	Unreadable(e redoubt.Extent, fn func(redoubt.Extent))
}

// Storage is the disks of a machine that is off.
type Storage interface {
	// Disk returns a disk, or nil.
	Disk(name string) Disk
	Close() error
}

// An ExclusiveStorage is a Storage that nothing else writes to while it is open.
type ExclusiveStorage interface {
	// Confirm returns an error unless the machine would still start from these disks. The error wraps
	// ErrReplaced if it is known that the machine has others.
	Confirm(ctx context.Context) error
}

// ErrReplaced is wrapped by an error that reports a disk as removed or replaced while it was open.
var ErrReplaced = errors.New("a disk was removed or replaced")

// Disk is one disk of a Storage.
type Disk interface {
	Reader
	WriteAt(p []byte, off uint64) error
	// Zero makes e read as zeros. With punch it may free the space.
	Zero(e redoubt.Extent, punch bool) error
	// Sync makes all completed writes durable.
	Sync() error
}

// A WatchedDisk is a Disk that notices when other programs touch its images.
type WatchedDisk interface {
	// Interference describes what was done to an image since the disk was opened, or returns "".
	Interference() string
}
