package reboot

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// File exists from a shutdown until the daemon has started again.
const File = "/.redoubt-reboot"

const fileSize = 4 << 20

// placeholder is the content of File until Save overwrites its start.
func placeholder() []byte { return bytes.Repeat([]byte("\x00redoubt-reboot\n"), fileSize/16) }

func createFile(path string) error { return vfs.WriteAtomic(vfs.OS, path, placeholder()) }

func readFile(path string) (r record, err error) {
	text, err := vfs.ReadFile(vfs.OS, path, fileSize)
	if err != nil {
		return r, err
	}
	text, _, _ = bytes.Cut(text, []byte{0})
	if len(text) == 0 {
		return r, errors.New("the shutdown has saved nothing")
	}
	err = recordFormat.Decode(text, &r)
	return r, err
}

// blocksOf returns the block device of a file, and the ranges of that device that hold it, in the file's order.
func blocksOf(path string) (device string, ranges []redoubt.Extent, err error) {
	const (
		fiemap            = 0xc020660b // FS_IOC_FIEMAP
		syncFirst         = 1
		last, merged      = 1, 0x1000
		maxExtentsOfAFile = fileSize / server.BlockSize
	)
	f, err := os.Open(path)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return "", nil, err
	}
	device = sysfs.Find(stat.Dev).Name()
	var request struct {
		start, length         uint64
		flags, found, room, _ uint32
		extents               [maxExtentsOfAFile]struct {
			logical, physical, length, _, _ uint64
			flags, _, _, _                  uint32
		}
	}
	request.length, request.flags, request.room = uint64(stat.Size), syncFirst, maxExtentsOfAFile
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fiemap, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return device, nil, fmt.Errorf("find the blocks of %s: %w", path, errno)
	}
	next := uint64(0)
	for _, e := range request.extents[:request.found] {
		if plain := e.flags&^(last|merged) == 0; !plain || e.logical != next {
			break
		}
		ranges, next = append(ranges, redoubt.Extent{Off: e.physical, Len: e.length}), next+e.length
	}
	if next < request.length {
		return device, nil, fmt.Errorf("%s has holes, or shares or encodes its blocks", path)
	}
	return device, ranges, nil
}

// overwrite writes data to the ranges of a device. They must hold the placeholder, so a mistake about
// them cannot damage the file system. That is mounted read-only, and has no use for them.
func overwrite(device string, ranges []redoubt.Extent, data []byte) error {
	if len(data) >= fileSize {
		return fmt.Errorf("%d bytes do not fit into %s", len(data), File)
	}
	content := slab.FromPage(make([]byte, fileSize+slab.Page))[:fileSize]
	copy(content, placeholder())
	if old, err := read(device, ranges...); err != nil || !bytes.Equal(old, content) {
		return errors.Join(err, fmt.Errorf("%s is not where the file system says", File))
	}
	content[copy(content, data)] = 0
	f, err := os.OpenFile("/dev/"+device, os.O_WRONLY|unix.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	rest := content[:(len(data)/server.BlockSize+1)*server.BlockSize]
	for _, e := range ranges {
		n := min(e.Len, uint64(len(rest)))
		if _, err := f.WriteAt(rest[:n], int64(e.Off)); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return f.Sync()
}
