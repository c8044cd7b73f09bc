package imagewatch

import (
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// UnknownProcess stands for a process that this one may not see, and for all with inotify.
const UnknownProcess = 0

// Activity is a snapshot of the notifications for a file. Only the difference of two has a meaning.
type Activity struct {
	Writers   recentProcesses `json:"writers,omitzero"`
	Closers   recentProcesses `json:"closers,omitzero"`
	Overflows uint64          `json:"overflows,omitzero"`
	opens     int             // estimate of how many other programs have the file open
}

// Events is the difference between two snapshots. The lists have process IDs, newest first.
type Events struct {
	Writers       []int // empty without fanotify, and for writes through a memory mapping, a loop device or Linux AIO
	Closers       []int // closed the file after opening it for writing
	Lost          bool  // the kernel's queue has overflowed
	OpenElsewhere bool  // another program probably has the file open
}

// Since returns what has happened between before and a.
func (a Activity) Since(before Activity) Events {
	return Events{a.Writers.since(before.Writers), a.Closers.since(before.Closers), a.Overflows > before.Overflows, a.opens > 0}
}

// MaybeClosed reports whether a program may have closed the file after opening it for writing.
func (e Events) MaybeClosed() bool { return len(e.Closers) > 0 || e.Lost }

// WriterOtherThan returns the last writer that is not among pids.
func (e Events) WriterOtherThan(pids ...int) (pid int, ok bool) {
	for _, pid := range e.Writers {
		if !slices.Contains(pids, pid) {
			return pid, true
		}
	}
	return 0, false
}

// note records an event with fanotify's mask, which may be several of one process merged.
func (a *Activity) note(mask uint64, e event) {
	if mask&unix.FAN_MODIFY != 0 {
		a.Writers.add(e)
	}
	if mask&unix.FAN_CLOSE_WRITE != 0 {
		a.Closers.add(e)
	}
	if e.PID == os.Getpid() {
		return
	}
	if mask&unix.FAN_OPEN != 0 {
		a.opens++
	}
	if mask&unix.FAN_CLOSE != 0 {
		a.opens = max(0, a.opens-1)
	}
}

type event struct {
	PID    int    `json:"pid,omitzero"`
	Number uint64 `json:"number,omitzero"` // counts the events of all files, from 1
}

// recentProcesses has the latest event of each of the last few processes, newest first. There is
// room for the helper processes with which libvirt relabels an image.
type recentProcesses [8]event

func (r *recentProcesses) add(e event) {
	replaced := slices.IndexFunc(r[:], func(old event) bool { return old.PID == e.PID })
	if replaced < 0 {
		replaced = len(r) - 1
	}
	copy(r[1:], r[:replaced])
	r[0] = e
}

func (r recentProcesses) since(before recentProcesses) (pids []int) {
	for _, e := range r {
		if e.Number > before[0].Number {
			pids = append(pids, e.PID)
		}
	}
	return pids
}
