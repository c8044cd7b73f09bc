package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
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

	watched  bool
	id       string // for writesTo
	modified int64  // the mtime of a file
	closes   uint64
	writes   lastWrites
	loop     string
	mounted  string
}

// Observe looks at the file or device at path, and watches it from then on.
func Observe(path string) (s Sighting, err error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		return s, nil
	} else if err != nil {
		return s, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFBLK:
		s.File = fmt.Sprint(st.Rdev)
		s.mounted = mountedPart(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(st.Rdev), unix.Minor(st.Rdev)))
	case unix.S_IFREG:
		s.File, s.Changed, s.modified = fmt.Sprint(st.Dev, st.Ino), st.Ctim.Nano(), st.Mtim.Nano()
	default:
		return s, nil
	}
	s.watched, s.id, s.loop = true, watchWrites(path), writableLoopOver(path)
	s.writes = writesTo(s.id)
	s.closes, err = countCloses(path)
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

// ModifiedAnonymously reports whether a file has changed although no process was seen writing to it.
func (s Sighting) ModifiedAnonymously(before Sighting) bool {
	return before.watched && s.modified != before.modified && s.writes == before.writes
}

// ClosedSince reports whether a program has closed the image after opening it for writing.
func (s Sighting) ClosedSince(before Sighting) bool {
	return before.watched && s.closes != before.closes
}

// ChangedUnwatched reports whether the image may have changed since a sighting that was loaded from a file.
func (s Sighting) ChangedUnwatched(before Sighting) bool {
	return !before.watched && (s.Changed == 0 || s.Changed != before.Changed)
}

func writableLoopOver(path string) string {
	path, err := filepath.EvalSymlinks(path)
	attached, _ := filepath.Glob("/sys/block/loop*/loop") // the pattern is valid
	for _, dir := range attached {
		if err == nil && readAttribute(dir+"/backing_file") == path && readAttribute(dir+"/../ro") == "0" {
			return "/dev/" + filepath.Base(filepath.Dir(dir))
		}
	}
	return ""
}

// mountedPart returns a device that is mounted in any namespace, or "": the one at dir in /sys, a
// partition of it, or a mapping on top of those. Even a read-only mount replays the journal.
func mountedPart(dir string) string {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return ""
	}
	glob := func(pattern string) []string {
		paths, _ := filepath.Glob(pattern) // the patterns are valid
		return paths
	}
	name := filepath.Base(dir)
	for _, kind := range []string{"ext4", "xfs", "f2fs", "btrfs/*/devices"} {
		if len(glob("/sys/fs/"+kind+"/"+name)) > 0 {
			return "/dev/" + name
		}
	}
	for _, part := range append(glob(dir+"/"+name+"*"), glob(dir+"/holders/*")...) {
		if mounted := mountedPart(part); mounted != "" {
			return mounted
		}
	}
	return ""
}

// readAttribute reads a file in /sys or /proc. Not every kind of device has every attribute.
func readAttribute(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}
