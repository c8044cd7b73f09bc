package blockdev

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Inspection is what other programs have done to a watched image.
type Inspection struct {
	// Written describes a sign of a foreign write since the last inspection, to follow the
	// image's name: "was written by dd (process 812)". It is empty if there was none.
	Written string
	// Unsure is set if a write may have gone unnoticed: notifications or counters were lost, or the file
	// was enlarged, which looks like a write.
	Unsure bool

	// The other fields describe the present state.
	Modified int64    // the mtime up to which signs of writes are reported; 0 if it can change long after a write
	Detached bool     // the image's path leads to another file or device, or to none
	Name     string   // the image's present name; empty if it was deleted
	Missing  uint64   // bytes by which the image is shorter than its disk
	Loop     string   // a writable loop device over the image, or over the same part of the file beneath it
	Mounts   []string // where Loop and its partitions are mounted
}

const (
	writtenBy          = "was written by "
	closedAfterWriting = "was opened for writing by "
)

// eventBudget is how many of its own writes between two inspections an image lets the
// kernel report. Beyond that, write events are off until the next inspection, unless
// another program has the image open.
const eventBudget = 1000

// imageWatch tells the writes of other programs from those of the Image. Whenever the
// Image has finished writing it takes a stamp, and compares it before it writes again and at
// each inspection. Notifications cover the time in between. A nil *imageWatch does nothing.
type imageWatch struct {
	im      *Image
	monitor *Monitor
	events  *imagewatch.Watch // nil if the kernel offers none
	atOnce  bool              // see stampsAtOnce

	mu      sync.Mutex
	writing int    // own writes under way
	ended   uint64 // own writes that have returned
	synced  uint64 // how many of them a Sync has covered
	stamp   imagewatch.Stamp
	stamped bool   // no own write has changed the stamp since it was taken
	changed bool   // another program has, since the last inspection
	budget  int    // own writes until write events are turned off; 0 if they are off
	largest uint64 // size that the image has had
	grew    bool   // the last inspection found it larger
	last    Inspection

	partitions imagewatch.UpperWrites // at the last inspection
}

// Watch makes the image look out for other programs until it is closed; see Inspect.
// An error that wraps errors.ErrUnsupported means that the image is watched, but without
// notifications from the kernel.
func (im *Image) Watch(m *Monitor) error {
	w := &imageWatch{im: im, monitor: m, atOnce: im.stampsAtOnce()}
	if !w.atOnce { // a process that crashed may have left dirty pages
		if err := im.Sync(); err != nil {
			return err
		}
	}
	im.life.Lock()
	defer im.life.Unlock()
	size, err := im.measure()
	if err != nil {
		return &redoubt.Error{Op: "detect writes by other programs to disk", Object: im.path, Err: err}
	}
	im.watch, w.largest, w.partitions = w, size, im.upperWrites()
	w.takeStamp()
	if w.events, err = m.files.WatchOpen(im.fd); err != nil {
		return &redoubt.Error{Op: "detect writes by other programs to disk", Object: im.path, Err: fmt.Errorf("%w: %w", errors.ErrUnsupported, err),
			Hint: "raise fs.inotify.max_user_instances and fs.inotify.max_user_watches"}
	}
	w.renewBudget(false)
	return nil
}

// Inspect reports what other programs have done to a watched image. It is meant to be called
// every few seconds. After Close it returns the result of a last inspection.
func (im *Image) Inspect() Inspection {
	im.life.RLock()
	defer im.life.RUnlock()
	switch {
	case im.watch == nil:
		return Inspection{}
	case im.closed:
		return im.watch.last
	}
	out := im.watch.inspect()
	if !im.watch.atOnce && (out.Written != "" || out.Unsure) { // the writer may have bypassed the page cache
		im.evict()
	}
	return out
}

func (w *imageWatch) inspect() (out Inspection) {
	events, partitions := w.events.Next(), w.im.upperWrites()
	w.mu.Lock()
	w.compareStamp()
	w.takeStamp()
	w.renewBudget(events.OpenElsewhere)
	partition, countLost := partitions.Since(w.partitions)
	writer, written := events.WriterOtherThan(os.Getpid())
	onlyClosed := false
	switch {
	case partition != "":
		out.Written = "was written through its partition " + partition
	case written:
		out.Written = writtenBy + processName(writer)
	case w.changed:
		out.Written = writtenBy + processName(imagewatch.UnknownProcess)
	case len(events.Closers) > 0: // an Image closes its descriptors after its watch has ended
		out.Written, onlyClosed = closedAfterWriting+processName(events.Closers[0]), true
	}
	out.Unsure = events.Lost || countLost
	w.changed, w.partitions = false, partitions
	if w.atOnce {
		out.Modified = w.stamp.Modified
	}
	// The size is read after the signs of a write, so that it explains all of them. The
	// program that has enlarged the file may close it only after this inspection.
	size, err := w.im.measure()
	grew := err == nil && size > w.largest && !w.im.device
	if grew || w.grew && onlyClosed {
		out.Written, out.Unsure = "", true
	}
	w.grew, w.largest = grew, max(w.largest, size)
	w.mu.Unlock()

	if err == nil && size < w.im.Size() {
		out.Missing = w.im.Size() - size
	}
	w.locate(&out)
	return out
}

func processName(pid int) string {
	if pid == imagewatch.UnknownProcess {
		return "another program"
	}
	return guest{PID: int32(pid)}.String()
}

// descriptorPath names the file that is open as fd, even if it was renamed or deleted.
func descriptorPath(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }

// locate finds out under which name the image is known now, and whether a loop device uses it.
func (w *imageWatch) locate(out *Inspection) {
	var open, named unix.Stat_t
	if unix.Fstat(w.im.fd, &open) != nil {
		return
	}
	switch err := unix.Stat(w.im.path, &named); {
	case err != nil:
		out.Detached = errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR)
	case w.im.device:
		out.Detached = named.Rdev != open.Rdev
	default:
		out.Detached = named.Dev != open.Dev || named.Ino != open.Ino
	}
	name, err := os.Readlink(descriptorPath(w.im.fd))
	if err != nil {
		name = w.im.path
	}
	if !strings.HasSuffix(name, " (deleted)") {
		out.Name = name
	}
	loops := w.monitor.recentLoops()
	if out.Loop = loops.WritableOver(name); out.Loop == "" && w.im.device {
		out.Loop = loops.WritableSharing(sysfs.Find(open.Rdev))
	}
	if out.Loop != "" {
		out.Mounts = sysfs.MountPoints(out.Loop)
	}
}

// beginWrite and endWrite surround every change that the Image makes.
func (w *imageWatch) beginWrite() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.compareStamp()
	w.stamped = false
	w.writing++
	if w.budget == 1 {
		w.events.ReportWrites(false)
	}
	w.budget = max(0, w.budget-1)
}

func (w *imageWatch) endWrite() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writing--
	w.ended++
}

// beginSync returns the function to call when the sync has succeeded.
func (w *imageWatch) beginSync() (done func()) {
	if w == nil {
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	covered := w.ended
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.synced = max(w.synced, covered)
		w.takeStamp()
	}
}

// writesPaused implements pauser.
func (im *Image) writesPaused() {
	if im.use("inspect disk") != nil {
		return
	}
	defer im.life.RUnlock()
	if w := im.watch; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.takeStamp()
	}
}

// takeStamp takes a stamp if there is none and own writes cannot change it any more.
// The caller holds w.mu, as for the following methods.
func (w *imageWatch) takeStamp() {
	settled := w.writing == 0 && (w.atOnce || w.synced == w.ended)
	var st unix.Stat_t
	if settled && !w.stamped && unix.Fstat(w.im.fd, &st) == nil {
		w.stamp, w.stamped = imagewatch.StampOf(&st), true
	}
}

func (w *imageWatch) compareStamp() {
	var st unix.Stat_t
	if !w.stamped || unix.Fstat(w.im.fd, &st) != nil {
		return
	}
	now := imagewatch.StampOf(&st)
	w.changed = w.changed || now.WrittenSince(w.stamp)
	w.stamp = now
}

func (w *imageWatch) renewBudget(openElsewhere bool) {
	switch {
	case w.budget == 0 && !w.events.ReportWrites(true):
	case openElsewhere:
		w.budget = math.MaxInt
	default:
		w.budget = eventBudget
	}
}

// close inspects the image a last time. The caller holds im.life exclusively.
func (w *imageWatch) close() {
	if w == nil {
		return
	}
	w.last = w.inspect()
	w.events.Close()
}
