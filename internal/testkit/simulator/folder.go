package simulator

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// folder is a copy in memory of a folder and all below it, by relative path.
type folder map[string]*file

// file is a copy of a sparse file, or stands for a directory.
type file struct {
	mode     fs.FileMode
	modified time.Time
	size     int64
	data     map[int64][]byte // by offset; the rest is holes
	xattrs   map[string][]byte
}

func readFolder(dir string) folder {
	f := folder{}
	for _, rel := range listFolder(dir) {
		f[rel] = readFile(filepath.Join(dir, rel))
	}
	return f
}

// listFolder returns the relative paths of all files and directories below dir, parents first.
func listFolder(dir string) (paths []string) {
	must(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // a daemon has just removed it
			return nil
		}
		if path != dir {
			paths = append(paths, strings.TrimPrefix(path, dir+"/"))
		}
		return err
	}))
	return paths
}

// readFile returns nil if there is no such file.
func readFile(path string) *file {
	in, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	must(err)
	defer func() { must(in.Close()) }()
	info, err := in.Stat()
	must(err)
	if info.IsDir() {
		return &file{mode: info.Mode()}
	}
	f := &file{mode: info.Mode(), modified: info.ModTime(), size: info.Size(), data: map[int64][]byte{}, xattrs: readXattrs(path)}
	for end := int64(0); ; {
		start, err := in.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return f
		}
		must(err)
		end, err = in.Seek(start, unix.SEEK_HOLE)
		must(err)
		f.data[start] = make([]byte, end-start)
		_, err = in.ReadAt(f.data[start], start)
		must(err)
	}
}

// blockAt returns the block at off, or nil if that is a hole or f is nil.
func (f *file) blockAt(off int64) []byte {
	if f == nil {
		return nil
	}
	for start, data := range f.data {
		if start <= off && off+blockSize <= start+int64(len(data)) {
			return data[off-start:][:blockSize]
		}
	}
	return nil
}

func readXattrs(path string) map[string][]byte {
	buf := make([]byte, 4096)
	n, err := unix.Listxattr(path, buf)
	if errors.Is(err, unix.ENOTSUP) {
		return nil
	}
	must(err)
	attrs := map[string][]byte{}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if strings.HasPrefix(name, "user.") {
			n, err := unix.Getxattr(path, name, buf)
			must(err)
			attrs[name] = slices.Clone(buf[:n])
		}
	}
	return attrs
}

// restore makes the part of dir at the relative path part, or all of it if that is empty, equal to
// the copy. Files keep their inodes, as they do when a file system is rolled back.
func (f folder) restore(dir, part string) {
	within := func(rel string) bool { return part == "" || rel == part || strings.HasPrefix(rel, part+"/") }
	for _, rel := range listFolder(dir) {
		if within(rel) && f[rel] == nil {
			must(os.RemoveAll(filepath.Join(dir, rel)))
		}
	}
	for _, rel := range slices.Sorted(maps.Keys(f)) {
		if within(rel) && f[rel] != nil {
			must(f[rel].write(filepath.Join(dir, rel)))
		}
	}
}

// write leaves a file alone that is equal already, so that its ctime stays.
func (f *file) write(path string) error {
	if f.mode.IsDir() {
		return os.MkdirAll(path, f.mode.Perm())
	}
	old := readFile(path)
	if old != nil && old.size == f.size && maps.EqualFunc(old.data, f.data, bytes.Equal) && maps.EqualFunc(old.xattrs, f.xattrs, bytes.Equal) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, f.mode.Perm())
	if err != nil {
		return err
	}
	errs := []error{out.Truncate(f.size)}
	for off, data := range f.data {
		_, err := out.WriteAt(data, off)
		errs = append(errs, err)
	}
	for name := range readXattrs(path) {
		errs = append(errs, unix.Removexattr(path, name))
	}
	for name, value := range f.xattrs {
		errs = append(errs, unix.Setxattr(path, name, value, 0))
	}
	return errors.Join(append(errs, out.Close())...)
}

// fileSystems are the folders of a host that can fill up separately.
var fileSystems = []string{"data", "images"}

const fileSystemSize = "size=16g"

func mountTmpfs(dir string) error {
	return unix.Mount("tmpfs", dir, "tmpfs", 0, fileSystemSize+",mode=0700")
}

// fill shrinks a file system to what is in use.
func (s *site) fill(dir string) {
	if !s.mounts {
		return
	}
	var st unix.Statfs_t
	must(unix.Statfs(dir, &st))
	must(unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", max(1, st.Blocks-st.Bfree))))
}

// usedBytes returns how much of a file system is in use.
func usedBytes(dir string) int64 {
	var st unix.Statfs_t
	must(unix.Statfs(dir, &st))
	return int64(st.Blocks-st.Bfree) * st.Bsize
}

// applyCapacity gives a node's data_dir its small size, if it has one. It cannot be less than what is in use.
func (h *host) applyCapacity() {
	if dir := h.path("data"); h.capacity > 0 {
		synctest.Wait()
		must(unix.Mount("", dir, "", unix.MS_REMOUNT, fmt.Sprint("size=", max(h.capacity, usedBytes(dir)))))
	}
}

// makeRoom undoes fill for a host. A small capacity does not apply while the daemon is stopped,
// so that the simulator can write the host's files.
func (s *site) makeRoom(h *host) {
	if !s.mounts {
		return
	}
	for _, dir := range fileSystems {
		must(unix.Mount("", h.path(dir), "", unix.MS_REMOUNT, fileSystemSize))
	}
	if h.running() {
		h.applyCapacity()
	}
}
