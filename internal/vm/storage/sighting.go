package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// NoWriter is the process ID for Sighting.Interference if nobody may write to the file.
const NoWriter = -1

// A Sighting is what can be told about an image while QEMU keeps writing to it. Only its exported
// fields mean anything to another process.
type Sighting struct {
	File    string `json:"file"`    // differs between files; empty if nothing is at the path
	Changed int64  `json:"changed"` // the ctime in nanoseconds; 0 for a device

	watched   bool
	id        string // for writesTo
	modified  int64  // the mtime of a file, or the number of changed sectors of a device
	above     writeCounts
	discarded int64 // sectors of a device
	closes    uint64
	closers   lastCloses
	writes    lastWrites
	loop      string
	mounted   string
}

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
		device := findDevice(st.Rdev)
		s.File, s.modified, s.discarded = fmt.Sprint(st.Rdev), device.changedSectors(), device.counter(sectorsDiscarded)
		s.mounted, s.above = device.mountedPart(), device.writesFromAbove()
		var standard unix.Stat_t
		if unix.Stat(device.node(), &standard) == nil && standard.Rdev == st.Rdev && (standard.Dev != st.Dev || standard.Ino != st.Ino) {
			paths = []string{device.node(), path} // the kernel reports events by node, not by device
		}
	case unix.S_IFREG:
		s.File, s.Changed, s.modified = fmt.Sprint(st.Dev, st.Ino), st.Ctim.Nano(), st.Mtim.Nano()
	default:
		return s, nil
	}
	s.watched, s.id = true, watchWrites(paths)
	s.writes, s.closers = writesTo(s.id), closesOf(s.id)
	for _, path := range paths {
		closes, unwatched := countCloses(path)
		s.closes, s.loop, err = s.closes+closes, cmp.Or(s.loop, writableLoopOver(path)), errors.Join(err, unwatched)
	}
	return s, err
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
	if node := s.above.writtenSince(before.above); before.watched && node != "" {
		return "was written to through " + node
	}
	for _, w := range s.writes {
		if before.watched && writer != 0 && w.pid != writer && w.number > before.writes[0].number {
			return fmt.Sprint("was written to by process ", w.pid)
		}
	}
	return ""
}

// LaterWrite describes another program's write to the file since s, wherever the file is now, or returns "".
func (s Sighting) LaterWrite(writer int) string {
	return Sighting{File: s.File, writes: writesTo(s.id)}.Interference(s, writer)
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
	return before.watched && s.modified != before.modified && s.writes == before.writes
}

// ClosedSince reports whether a program has closed the image after opening it for writing.
func (s Sighting) ClosedSince(before Sighting) bool {
	return before.watched && s.closes != before.closes
}

// ClosedBy reports whether the given process is known to be one of the programs that ClosedSince reports.
func (s Sighting) ClosedBy(pid int, before Sighting) bool {
	return slices.ContainsFunc(s.closers[:], func(w write) bool { return w.pid == pid && w.number > before.closers[0].number })
}

// DiscardedSince reports whether blocks of a device were discarded. The kernel does not tell by whom.
func (s Sighting) DiscardedSince(before Sighting) bool {
	return before.watched && s.discarded != before.discarded
}

// ChangedUnwatched reports whether the image may have changed since a sighting that was loaded from a file.
func (s Sighting) ChangedUnwatched(before Sighting) bool {
	return !before.watched && (s.Changed == 0 || s.Changed != before.Changed)
}

func writableLoopOver(path string) string {
	path, err := filepath.EvalSymlinks(path)
	for _, dir := range glob("/sys/block/loop*/loop") {
		if err == nil && readAttribute(dir+"/backing_file") == path && readAttribute(dir+"/../ro") == "0" {
			return "/dev/" + filepath.Base(filepath.Dir(dir))
		}
	}
	return ""
}

// readAttribute reads a file in /sys or /proc. Not every kind of device has every attribute.
func readAttribute(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}
