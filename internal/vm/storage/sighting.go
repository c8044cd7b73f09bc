package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/imagewatch"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// NoWriter is the process ID for Sighting.Interference if nobody may write to the file.
const NoWriter = -1

// A Sighting is what can be told about an image while QEMU keeps writing to it. Only its exported
// fields mean anything to another process.
type Sighting struct {
	File    string `json:"file"`    // differs between files; empty if nothing is at the path
	Changed int64  `json:"changed"` // the ctime in nanoseconds; 0 for a device

	MonitorID string                 `json:"monitor,omitempty"`
	Stamp     imagewatch.Stamp       `json:"stamp"`
	Above     imagewatch.UpperWrites `json:"above,omitempty"`
	Discarded uint64                 `json:"discarded,omitempty"` // sectors of a device
	Activity  imagewatch.Activity    `json:"activity"`

	watch   *imagewatch.Watch
	loop    string
	mounted string // even a read-only mount replays the journal
}

// Monitor watches the images of all VMs. The daemon passes it on when it restarts.
var Monitor imagewatch.Monitor

// Observe looks at the file or device at path, and watches it from then on.
func Observe(path string) (s Sighting, err error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return s, nil
	} else if err != nil {
		return s, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	paths := []string{path}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFBLK:
		device := sysfs.Find(st.Rdev)
		s.File, s.Discarded, s.mounted = fmt.Sprint(st.Rdev), device.Sectors().Discarded, device.MountedPart()
		var standard unix.Stat_t
		if unix.Stat(device.Node(), &standard) == nil && standard.Rdev == st.Rdev {
			paths = []string{device.Node(), path} // the kernel reports events by node, not by device
		}
	case unix.S_IFREG:
		s.File = fmt.Sprint(st.Dev, st.Ino)
	default:
		return s, nil
	}
	s.MonitorID, s.Stamp, s.Above = Monitor.ID(), imagewatch.StampOf(&st), imagewatch.UpperWritesOf(&st)
	s.watch, err = Monitor.WatchPaths(paths...)
	s.Changed, s.Activity = s.Stamp.Changed, s.watch.Activity()
	loops := sysfs.AttachedLoops()
	s.loop = cmp.Or(loops.WritableOver(paths[0]), loops.WritableOver(path))
	return s, err
}

// Watched reports whether the image has been watched without a gap since s, which another process may have saved.
func (s Sighting) Watched() bool { return s.MonitorID == Monitor.ID() }

// since returns the notifications between two sightings. There are none if the watch had a gap.
func (s Sighting) since(before Sighting) imagewatch.Events {
	if !before.Watched() {
		return imagewatch.Events{}
	}
	return s.Activity.Since(before.Activity)
}

// Interference describes what was done to the image since an earlier sighting, or returns "".
// writer is the ID of the process that may write to it, or 0 if that is not known.
func (s Sighting) Interference(before Sighting, writer int) string {
	if s.File != before.File {
		return "was deleted, moved or replaced"
	}
	if s.loop != "" {
		return "was attached to " + s.loop
	}
	if s.mounted != "" {
		return "was mounted on the host as " + s.mounted
	}
	if name, _ := s.Above.Since(before.Above); before.Watched() && name != "" {
		return "was written to through /dev/" + name
	}
	if pid, ok := s.since(before).WriterOtherThan(writer, imagewatch.UnknownProcess); ok && writer != 0 {
		return fmt.Sprint("was written to by process ", pid)
	}
	return ""
}

// LaterWrite describes another program's write to the file since s, wherever the file is now, or returns "".
func (s Sighting) LaterWrite(writer int) string {
	return Sighting{File: s.File, Activity: s.watch.Activity()}.Interference(s, writer)
}

// Intrusion is like Interference, for a time in which neither libvirt nor the writer reopens the image.
// It also covers writes that name no process: through a loop device, a memory mapping or Linux AIO.
func (s Sighting) Intrusion(before Sighting, writer int) string {
	switch what := s.Interference(before, writer); {
	case what != "":
		return what
	case writer != NoWriter && s.ClosedSince(before):
		return "was opened for writing by another program"
	case writer == NoWriter && s.ModifiedAnonymously(before): // libvirt opens it for writing for each VM that shares it
		return "was modified"
	}
	return ""
}

// ModifiedAnonymously reports whether an image has changed although no process was seen writing to it.
func (s Sighting) ModifiedAnonymously(before Sighting) bool {
	_, seen := s.since(before).WriterOtherThan(imagewatch.UnknownProcess)
	return before.Watched() && s.Stamp.WrittenSince(before.Stamp) && !seen
}

// ClosedSince reports whether a program has closed the image after opening it for writing.
func (s Sighting) ClosedSince(before Sighting) bool {
	return s.since(before).MaybeClosed()
}

// ClosedBy reports whether the given process is known to be one of the programs that ClosedSince reports.
func (s Sighting) ClosedBy(pid int, before Sighting) bool {
	return pid != imagewatch.UnknownProcess && slices.Contains(s.since(before).Closers, pid)
}

// DiscardedSince reports whether blocks of a device were discarded. The kernel does not tell by whom.
func (s Sighting) DiscardedSince(before Sighting) bool {
	return before.Watched() && s.Discarded != before.Discarded
}

// ChangedUnwatched reports whether the image may have changed during a gap in the watch.
func (s Sighting) ChangedUnwatched(before Sighting) bool {
	return !before.Watched() && (s.Changed == 0 || s.Changed != before.Changed)
}

// SavesAs reports whether both sightings have the same exported fields.
func (s Sighting) SavesAs(other Sighting) bool {
	s.watch, s.loop, s.mounted = other.watch, other.loop, other.mounted
	return reflect.DeepEqual(s, other)
}
