// Package imagewatch notices when other programs write to a disk image or block device. It compares
// metadata (Stamp and UpperWrites) and receives the kernel's notifications (Monitor). None of them
// is complete, and none proves that content differs; see docs/plan/fault-model.md.
package imagewatch

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Monitor receives the notifications for many files, because a user gets only 128 descriptors for
// that. It has no goroutine and never waits: asking a Watch reads what has queued up. The zero
// value is ready for use, and it holds descriptors only while a file is watched.
//
// It prefers fanotify, which reports who has written but needs privileges before Linux 5.13 and
// does not work on every file system. Inotify cannot tell one writer from another, so it is only
// asked for files that are closed after writing.
type Monitor struct {
	InotifyOnly bool // for tests

	// mu is never held during a call that looks at a file, because one file system may hang.
	mu                sync.Mutex
	fanotify, inotify queue
	events            uint64
	id                string
	exported          *os.File // the state that Export has written, while it is current
}

// Watch is the registration of one file. It does not keep the file open. A nil *Watch reports nothing.
type Watch struct {
	monitor *Monitor
	queue   *queue
	path    string
	key     string

	// These are guarded by monitor.mu.
	activity *Activity
	seen     Activity // by Next
}

// openEvents are always asked for by WatchOpen.
const openEvents = unix.FAN_OPEN | unix.FAN_CLOSE

// WatchOpen watches the file that is open as fd, which must stay open until the watch is closed.
// A Monitor may have only one such watch for a file. Writes are reported after ReportWrites.
func (m *Monitor) WatchOpen(fd int) (*Watch, error) {
	return m.watch(fmt.Sprintf("/proc/self/fd/%d", fd), openEvents, &Activity{})
}

// WatchPaths watches a file, or several nodes of one device, until it is deleted. Every call for
// the same file continues the same Activity. The watch is nil only if no path can be watched.
func (m *Monitor) WatchPaths(paths ...string) (first *Watch, errs error) {
	activity := &Activity{}
	for _, path := range paths {
		w, err := m.watch(path, unix.FAN_MODIFY|unix.FAN_CLOSE_WRITE, activity)
		if errs = errors.Join(errs, err); first == nil && w != nil {
			first, activity = w, w.activity
		}
	}
	return first, errs
}

// watch records the file's events in activity, unless the file is being watched already.
func (m *Monitor) watch(path string, mask uint64, activity *Activity) (_ *Watch, err error) {
	w := &Watch{monitor: m, path: path, activity: activity}
	if m.InotifyOnly || w.join(&m.fanotify, openFanotify, func(fd int) (string, error) { return markFanotify(fd, path, mask) }) != nil {
		err = w.join(&m.inotify, openInotify, func(fd int) (string, error) { return addInotify(fd, path) })
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}

// join registers w with a queue. add returns the key by which events will name the file.
func (w *Watch) join(q *queue, open func() (int, error), add func(fd int) (string, error)) (err error) {
	m := w.monitor
	m.mu.Lock()
	err = q.acquire(open)
	m.mu.Unlock()
	if err != nil {
		return err
	}
	w.key, err = add(q.fd)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		q.release()
		return err
	}
	if q.files[w.key] == nil {
		q.files[w.key] = w.activity
	}
	w.queue, w.activity = q, q.files[w.key]
	return nil
}

// Activity returns a snapshot of the file's notifications, even if it has been deleted.
func (w *Watch) Activity() Activity {
	if w == nil {
		return Activity{}
	}
	w.monitor.mu.Lock()
	defer w.monitor.mu.Unlock()
	w.monitor.readQueues()
	return *w.activity
}

// Next returns what has happened since the last call.
func (w *Watch) Next() Events {
	if w == nil {
		return Events{}
	}
	w.monitor.mu.Lock()
	defer w.monitor.mu.Unlock()
	w.monitor.readQueues()
	events := w.activity.Since(w.seen)
	w.seen = *w.activity
	return events
}

// ReportWrites turns the events for each write on or off, and reports whether they are on.
func (w *Watch) ReportWrites(on bool) bool {
	if w == nil || w.queue != &w.monitor.fanotify {
		return false
	}
	action := uint(unix.FAN_MARK_REMOVE)
	if on {
		action = unix.FAN_MARK_ADD
	}
	return unix.FanotifyMark(w.queue.fd, action, unix.FAN_MODIFY, unix.AT_FDCWD, w.path) == nil && on
}

// Close ends a watch from WatchOpen.
func (w *Watch) Close() {
	if w == nil {
		return
	}
	m := w.monitor
	// Both calls fail only if the kernel has dropped the registration already.
	if w.queue == &m.fanotify {
		_ = unix.FanotifyMark(w.queue.fd, unix.FAN_MARK_REMOVE, openEvents|unix.FAN_MODIFY, unix.AT_FDCWD, w.path)
	} else {
		removeInotify(w.queue.fd, w.key)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readQueues() // a later watch of the file must not get these events
	delete(w.queue.files, w.key)
	w.queue.release()
}

// readQueues hands the queued events to their files. The caller holds m.mu.
func (m *Monitor) readQueues() {
	m.voidExport()
	m.fanotify.read(parseFanotify, &m.events)
	m.inotify.read(parseInotify, &m.events)
}
