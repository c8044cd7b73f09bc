package appliance

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

const (
	maxCachedNames = 1 << 20  // of all directories but the one that is being listed
	maxSkipped     = 32 << 20 // bytes of zeros that one request reads before it replies
	holeBlock      = 4096
)

// agent answers requests inside the appliance.
type agent struct {
	volumes *volumes
	names   map[string][]string // the sorted entries of directories that take several replies
	cached  int
	buffer  []byte
}

// runAgent serves the daemon until it disconnects.
func runAgent() error {
	port, err := os.OpenFile("/dev/virtio-ports/"+portName, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer port.Close()
	a := &agent{volumes: newVolumes(), names: map[string][]string{}, buffer: make([]byte, maxData)}
	in, out := gob.NewDecoder(port), gob.NewEncoder(port)
	for answer := (reply{}); ; {
		var r request
		if err := out.Encode(answer); err != nil {
			return err
		}
		if err := in.Decode(&r); err != nil {
			return err
		}
		if answer, err = a.answer(r); err != nil {
			answer = errorReply(err)
		}
	}
}

func (a *agent) answer(r request) (reply, error) {
	switch r.Op {
	case opUnmount:
		clear(a.names)
		return reply{}, a.volumes.unmount()
	case opRefresh:
		return reply{}, refreshDrives()
	}
	at, group, err := a.volumes.resolve(r.Drive, r.Path)
	var out reply
	switch {
	case err != nil:
		return out, err
	case group != nil && r.Op == opList:
		return reply{Entries: group.list(r.After)}, nil
	case group != nil:
		return reply{Entries: []guestfs.Info{{Mode: guestfs.Directory, Volume: true, Format: "LVM"}}}, nil
	case r.Op == opList:
		out, err = a.list(at, r.After)
	case r.Op == opAttributes:
		out.Attributes, err = a.attributes(at)
	case r.Op == opRead:
		out, err = a.read(at, r.Offset)
	default:
		out.Entries = make([]guestfs.Info, 1)
		out.Entries[0], err = stat(at)
	}
	return out, fileError(r.Path, err)
}

// fileError describes the failure of a system call without the paths of the appliance.
func fileError(name string, err error) error {
	errno, _ := errors.AsType[unix.Errno](err)
	switch {
	case err == nil, errors.Is(err, guestfs.ErrTooManyAttributes):
		return err
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%q: %w", path.Base(name), redoubt.ErrNotFound)
	case errno == 0:
		return fmt.Errorf("the file system is damaged: %w: %w", err, redoubt.ErrCorrupt)
	case errno == unix.EIO || errno == unix.EUCLEAN || errno == unix.EBADMSG:
		return fmt.Errorf("the file system is damaged: %w: %w", errno, redoubt.ErrCorrupt)
	}
	return fmt.Errorf("the file cannot be read: %w: %w", errno, redoubt.ErrInvalid)
}

func stat(name string) (guestfs.Info, error) {
	var s unix.Stat_t
	if err := unix.Lstat(name, &s); err != nil {
		return guestfs.Info{}, err
	}
	i := guestfs.Info{Name: path.Base(name), Mode: s.Mode, UID: s.Uid, GID: s.Gid, Size: s.Size,
		Modified: time.Unix(s.Mtim.Unix()), Changed: time.Unix(s.Ctim.Unix()), ID: guestfs.FileID{Device: s.Dev, Inode: s.Ino},
		Links: uint32(s.Nlink), Major: unix.Major(s.Rdev), Minor: unix.Minor(s.Rdev), Sparse: s.Blocks*512 < s.Size}
	size, err := unix.Llistxattr(name, nil)
	i.NoAttributes = err == nil && size == 0 || errors.Is(err, unix.ENOTSUP)
	if i.Type() != guestfs.Symlink {
		return i, nil
	}
	if i.Target, err = os.Readlink(name); err != nil {
		return i, err
	}
	var in unix.Statfs_t
	if err = unix.Statfs(path.Dir(name), &in); err == nil && in.Type == unix.FUSE_SUPER_MAGIC {
		err = translateReparsePoint(name, &i)
	}
	return i, err
}

func (a *agent) attributes(name string) (out []guestfs.Attribute, err error) {
	size, err := unix.Llistxattr(name, a.buffer)
	if err != nil {
		return nil, err
	}
	for key := range strings.SplitSeq(string(a.buffer[:size]), "\x00") {
		if key == "" || strings.HasPrefix(key, "trusted.SGI_ACL_") { // XFS lists each ACL twice
			continue
		}
		n, err := unix.Lgetxattr(name, key, a.buffer)
		if errors.Is(err, unix.E2BIG) { // a stream of NTFS that is too large to be an attribute
			continue
		} else if err != nil {
			return nil, err
		}
		if size += n; size > guestfs.MaxAttributeBytes {
			return nil, guestfs.ErrTooManyAttributes
		}
		out = append(out, guestfs.Attribute{Name: key, Value: bytes.Clone(a.buffer[:n])})
	}
	return out, nil
}

// translateReparsePoint corrects the symbolic links that ntfs-3g invents. It shows a file whose content
// it cannot read as a link to an error message, and gives junctions the path of its own mount point.
func translateReparsePoint(name string, i *guestfs.Info) (err error) {
	switch {
	case strings.HasPrefix(i.Target, "unsupported reparse "):
		i.Target, i.Problem = "", "Windows has deduplicated, compacted or offloaded this file, so only Windows can read it ("+i.Target+")"
	case strings.HasPrefix(i.Target, mountDir):
		i.Target, err = filepath.Rel(path.Dir(name), i.Target)
	}
	return err
}

func (a *agent) list(dir, after string) (out reply, err error) {
	names, err := a.sortedNames(dir)
	if err != nil {
		return out, err
	}
	first, found := slices.BinarySearch(names, after)
	if found {
		first++
	}
	size := 0
	for _, name := range names[first:] {
		if out.More = size >= maxData || len(out.Entries) == maxEntries; out.More {
			break
		}
		i, err := stat(dir + "/" + name)
		if err != nil {
			i.Problem = fileError(name, err).Error()
		}
		i.Name = name
		out.Entries = append(out.Entries, i)
		size += len(name) + len(i.Target) + len(i.Problem)
	}
	return out, nil
}

// sortedNames remembers large directories, so that listing one takes linear time.
func (a *agent) sortedNames(dir string) ([]string, error) {
	if names, ok := a.names[dir]; ok {
		return names, nil
	}
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	kernelMessages()
	names, err := f.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	// The drivers of ext4 and FAT skip damaged blocks of a directory, and report that only in the log.
	if log := kernelMessages(); strings.Contains(log, "EXT4-fs error") || strings.Contains(log, "FAT-fs") {
		return nil, errors.New(log)
	}
	slices.Sort(names)
	if len(names) > maxEntries {
		if a.cached > maxCachedNames {
			a.cached = 0
			clear(a.names)
		}
		a.names[dir] = names
		a.cached += len(names)
	}
	return names, nil
}

// read returns the next data of a regular file. The data is valid until the next call.
func (a *agent) read(name string, off int64) (out reply, err error) {
	i, err := stat(name)
	if err != nil {
		return out, err
	}
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return out, err
	}
	defer f.Close()
	for skipped := 0; off < i.Size && len(out.Pieces) == 0 && skipped < maxSkipped; {
		start, err := f.Seek(off, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // the rest is a hole
			return reply{Next: i.Size}, nil
		} else if err != nil {
			return out, err
		}
		end, err := f.Seek(start, unix.SEEK_HOLE)
		if err != nil {
			return out, err
		}
		if end <= start {
			return out, io.ErrNoProgress
		}
		data := a.buffer[:min(end-start, maxData)]
		if _, err := f.ReadAt(data, start); err != nil {
			return out, err
		}
		out.Pieces = []piece{{start, data}}
		if i.Sparse { // ntfs-3g reports holes as data
			out.Pieces = withoutZeros(start, data)
		}
		off, skipped = start+int64(len(data)), skipped+len(data)
	}
	out.Next = off
	return out, nil
}

// withoutZeros returns the runs of blocks that are not all zeros.
func withoutZeros(off int64, data []byte) (out []piece) {
	var zeros [holeBlock]byte
	start := 0
	for at := 0; start < len(data); at += holeBlock {
		end := min(at, len(data))
		if block := data[end:min(end+holeBlock, len(data))]; bytes.Equal(block, zeros[:len(block)]) {
			if end > start {
				out = append(out, piece{off + int64(start), data[start:end]})
			}
			start = at + holeBlock
		}
	}
	return out
}
