package blockdev

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Monitor receives the kernel's notifications for all watched images of a host. It has no
// goroutine and never waits: Image.Inspect reads what has queued up. The zero value is ready
// for use, and it holds descriptors only while an image is watched.
//
// It prefers fanotify, which reports who has written. Inotify cannot tell this process's
// writes from others, so it is only asked for files that are closed after writing.
type Monitor struct {
	mu                sync.Mutex
	fanotify, inotify queue
	loops             loopList // result of writableLoops
	loopsAt           time.Time
	noFanotify        bool // set by tests
}

// queue is a fanotify or inotify descriptor. It is open while it has subscriptions.
type queue struct {
	fd int
	// subscriptions are keyed by what events name a file by: its handle, or its watch number.
	subscriptions map[string]*subscription
}

// subscription is the registration of one image with a Monitor.
type subscription struct {
	queue   *queue
	key     string
	imageFD int
	watch   int // inotify's number

	events // guarded by Monitor.mu
}

// events sums up the notifications for an image.
type events struct {
	cause string // what another program did first; empty if nothing
	lost  bool   // the kernel's queue has overflowed
	opens int    // estimate of how many other programs have the image open
}

// fanotifyEvents are always asked for. FAN_MODIFY is added and removed by reportWrites.
const fanotifyEvents = unix.FAN_OPEN | unix.FAN_CLOSE

const closedAfterWriting = "was opened for writing by "

// subscribe registers the image that is open as fd.
func (m *Monitor) subscribe(fd int) (*subscription, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &subscription{imageFD: fd}
	if m.noFanotify || m.markFanotify(s) != nil {
		if err := m.watchInotify(s); err != nil {
			return nil, err
		}
	}
	s.queue.subscriptions[s.key] = s
	return s, nil
}

func (m *Monitor) markFanotify(s *subscription) error {
	q := &m.fanotify
	// With FAN_REPORT_FID the events carry no descriptors, and Linux 5.13 needs no privileges.
	err := q.open(func() (int, error) {
		return unix.FanotifyInit(unix.FAN_CLASS_NOTIF|unix.FAN_REPORT_FID|unix.FAN_NONBLOCK|unix.FAN_CLOEXEC, unix.O_RDONLY)
	})
	if err != nil {
		return err
	}
	if err = unix.FanotifyMark(q.fd, unix.FAN_MARK_ADD, fanotifyEvents, s.imageFD, ""); err == nil {
		// Opening the file causes an event. That proves that events arrive, and shows the
		// handle by which they name this file.
		if probe, err := unix.Open(descriptorPath(s.imageFD), unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
			_ = unix.Close(probe) // nothing was written
		}
		if s.key = m.readFanotify(); s.key != "" {
			s.queue = q
			return nil
		}
		err = errors.Join(errors.ErrUnsupported, unix.FanotifyMark(q.fd, unix.FAN_MARK_REMOVE, fanotifyEvents, s.imageFD, ""))
	}
	q.closeIfUnused()
	return err
}

func (m *Monitor) watchInotify(s *subscription) (err error) {
	q := &m.inotify
	if err := q.open(func() (int, error) { return unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC) }); err != nil {
		return os.NewSyscallError("inotify_init1", err)
	}
	if s.watch, err = unix.InotifyAddWatch(q.fd, descriptorPath(s.imageFD), unix.IN_CLOSE_WRITE); err != nil {
		q.closeIfUnused()
		return os.NewSyscallError("inotify_add_watch", err)
	}
	s.queue, s.key = q, string(binary.NativeEndian.AppendUint32(nil, uint32(s.watch)))
	return nil
}

// unsubscribe ends s. The image is still open.
func (m *Monitor) unsubscribe(s *subscription) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// Both calls fail only if the kernel has dropped the registration already.
	if s.queue == &m.fanotify {
		_ = unix.FanotifyMark(s.queue.fd, unix.FAN_MARK_REMOVE, fanotifyEvents|unix.FAN_MODIFY, s.imageFD, "")
		m.readFanotify() // markFanotify would take a late event for that of its own file
	} else {
		_, _ = unix.InotifyRmWatch(s.queue.fd, uint32(s.watch))
	}
	delete(s.queue.subscriptions, s.key)
	s.queue.closeIfUnused()
}

// reportWrites turns the events for each write on or off, and reports whether they are on.
func (m *Monitor) reportWrites(s *subscription, on bool) bool {
	if s == nil || s.queue != &m.fanotify {
		return false
	}
	action := uint(unix.FAN_MARK_REMOVE)
	if on {
		action = unix.FAN_MARK_ADD
	}
	return unix.FanotifyMark(s.queue.fd, action, unix.FAN_MODIFY, s.imageFD, "") == nil && on
}

// collect returns what has happened to s, which may be nil, since the last call.
func (m *Monitor) collect(s *subscription) events {
	if s == nil {
		return events{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readFanotify()
	m.readInotify()
	e := s.events
	s.cause, s.lost = "", false
	return e
}

// readFanotify hands the queued events to their subscriptions. It returns the handle of a
// file that has an event but no subscription.
func (m *Monitor) readFanotify() (unknown string) {
	const metadataLen, infoHeaderLen = 24, 4 // see fanotify(7)
	m.fanotify.read(func(b []byte) int {
		length := int(binary.NativeEndian.Uint32(b))
		mask, pid := binary.NativeEndian.Uint64(b[8:]), int32(binary.NativeEndian.Uint32(b[20:]))
		if mask&unix.FAN_Q_OVERFLOW != 0 || length < metadataLen+infoHeaderLen {
			m.fanotify.overflowed()
			return length
		}
		key := b[metadataLen+infoHeaderLen : length]
		if s := m.fanotify.subscriptions[string(key)]; s != nil {
			s.note(mask, pid)
		} else {
			unknown = string(key)
		}
		return length
	})
	return unknown
}

// note records a fanotify event, which may be several of one process merged. The pid of
// another process is 0 if this one may not know it.
func (e *events) note(mask uint64, pid int32) {
	own := int(pid) == os.Getpid()
	if !own && mask&unix.FAN_OPEN != 0 {
		e.opens++
	}
	if !own && mask&unix.FAN_CLOSE != 0 {
		e.opens = max(0, e.opens-1)
	}
	switch {
	case e.cause != "":
	case !own && mask&unix.FAN_MODIFY != 0:
		e.cause = writtenBy + processName(pid)
	case mask&unix.FAN_CLOSE_WRITE != 0: // an Image closes its descriptors after it has unsubscribed
		e.cause = closedAfterWriting + processName(pid)
	}
}

func processName(pid int32) string {
	if pid == 0 {
		return "another program"
	}
	return guest{PID: pid}.String()
}

func (m *Monitor) readInotify() {
	m.inotify.read(func(b []byte) int { // see inotify(7)
		mask, s := binary.NativeEndian.Uint32(b[4:]), m.inotify.subscriptions[string(b[:4])]
		if mask&unix.IN_Q_OVERFLOW != 0 {
			m.inotify.overflowed()
		} else if s != nil && mask&unix.IN_CLOSE_WRITE != 0 {
			s.cause = closedAfterWriting + processName(0)
		}
		return unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(b[12:]))
	})
}

// loopsMaxAge is how long one scan of the loop devices serves all images.
const loopsMaxAge = time.Second

// recentLoops returns the result of a recent scan.
func (m *Monitor) recentLoops() loopList {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.loopsAt.IsZero() || time.Since(m.loopsAt) >= loopsMaxAge {
		m.loops, m.loopsAt = writableLoops(), time.Now()
	}
	return m.loops
}

// open creates the descriptor unless there is one.
func (q *queue) open(create func() (int, error)) (err error) {
	if q.subscriptions != nil {
		return nil
	}
	if q.fd, err = create(); err == nil {
		q.subscriptions = map[string]*subscription{}
	}
	return err
}

func (q *queue) closeIfUnused() {
	if len(q.subscriptions) > 0 {
		return
	}
	q.subscriptions = nil
	// Closing waits milliseconds for the kernel to free the marks, and during a restart the
	// clients would wait too.
	go func(fd int) { _ = unix.Close(fd) }(q.fd)
}

// read passes the queued events to parse, which returns the length of the first one in b.
func (q *queue) read(parse func(b []byte) int) {
	const maxReads = 1024 // more than a full queue needs; busy writers keep refilling it
	if q.subscriptions == nil {
		return
	}
	var buf [4096]byte
	for range maxReads {
		n, err := unix.Read(q.fd, buf[:])
		if err != nil || n == 0 { // EAGAIN: the queue is empty
			return
		}
		for b := buf[:n]; len(b) > 0; {
			b = b[parse(b):]
		}
	}
}

func (q *queue) overflowed() {
	for _, s := range q.subscriptions {
		s.lost = true
	}
}

// descriptorPath names the file that is open as fd, even if it was renamed or deleted.
func descriptorPath(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }
