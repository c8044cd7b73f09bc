package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// writeLockByte is the byte of an image that QEMU locks while it may write (block/file-posix.c).
	writeLockByte = 101
	// noWritersByte is the byte that it locks to keep other writers out.
	noWritersByte = 201
	// maxChain is libvirt's limit for the length of a backing chain.
	maxChain = 200
)

// checkUnlocked takes no lock itself.
func checkUnlocked(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: writeLockByte, Len: 1}
	if unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK {
		return ErrInUse
	}
	return nil
}

// Unopened reports whether it is certain that no QEMU uses the file at path. QEMU locks each of its images.
func Unopened(path string) bool {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() { // QEMU has its own device nodes
		return false
	}
	var files [2]*os.File
	for i := range files {
		f, err := os.Open(path)
		if err != nil {
			return false
		}
		defer f.Close()
		files[i] = f
	}
	const lockBytes = 300 // QEMU's are below
	unlocked := func(length int64) bool {
		lock := unix.Flock_t{Type: unix.F_WRLCK, Len: length}
		return unix.FcntlFlock(files[0].Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type == unix.F_UNLCK
	}
	probe := unix.Flock_t{Type: unix.F_RDLCK, Start: lockBytes, Len: 1} // shows whether the file system reports locks
	return unlocked(lockBytes) && unix.FcntlFlock(files[1].Fd(), unix.F_OFD_SETLK, &probe) == nil && !unlocked(lockBytes+1)
}

// excludeWriters keeps QEMU's programs from opening f for writing until f is closed. qemu-nbd does
// not do that for a raw image.
func excludeWriters(f *os.File) error {
	lock := unix.Flock_t{Type: unix.F_RDLCK, Start: noWritersByte, Len: 1}
	return os.NewSyscallError("lock", unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock))
}

// checkInPlace returns an error if the name of f no longer leads to f.
func checkInPlace(f *os.File) error {
	opened, err := f.Stat()
	if err != nil {
		return err
	}
	named, err := os.Stat(f.Name())
	if err == nil && !os.SameFile(opened, named) {
		return fmt.Errorf("%s was replaced while it was open", f.Name())
	}
	return err
}

// stampPath returns the stamp of one file or device.
func stampPath(ctx context.Context, path string) (string, error) {
	f, err := os.Open(path) // makes NFS refresh the attributes
	if err != nil {
		return "", err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return "", err
	}
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		if err := f.Sync(); err != nil { // writes are counted when they leave the page cache
			return "", err
		}
		return stampDevice(st.Rdev)
	}
	// A write in the same tick of the file system's clock would keep the stamp, so let that tick pass.
	tick := 20 * time.Millisecond
	if st.Ctim.Nsec == 0 {
		tick = 2 * time.Second
	}
	if wait := tick - time.Since(time.Unix(st.Ctim.Unix())); wait > 0 {
		err = uptime.Sleep(ctx, min(wait, tick))
	}
	return fmt.Sprint(st.Ino, st.Size, st.Mtim, st.Ctim), err
}

// stampDevice uses the kernel's counts of written and discarded sectors.
func stampDevice(dev uint64) (string, error) {
	device := sysfs.Find(dev)
	sectors := device.Sectors()
	if !sectors.Counted {
		return "", errors.New("the kernel keeps no I/O statistics for this device, so changes cannot be detected while the VM is off")
	}
	return fmt.Sprintln(sysfs.BootID(), dev, device.Whole().Attribute("diskseq"), device.Attribute("dm/uuid"),
		device.Attribute("size"), sectors.Written, sectors.Discarded), nil
}

// header is what an image says about the other files that it consists of.
type header struct {
	stamp         string     // of the image when the header was read
	Backing       string     `json:"full-backing-filename"`
	BackingFormat string     `json:"backing-filename-format"`
	Snapshots     []struct{} // internal ones
	Parts         `json:"format-specific"`
}

// Parts is QEMU's description of an image's data files and stored bitmaps.
type Parts struct {
	Data struct {
		DataFile string                      `json:"data-file"`
		Extents  []struct{ Filename string } // of a VMDK
		Compat   string                      // the version of a qcow2 image
		Bitmaps  []struct {
			Name  string
			Flags []string
		}
	}
}

// Paths returns the local files.
func (p Parts) Paths() []string {
	paths := []string{p.Data.DataFile}
	for _, extent := range p.Data.Extents {
		paths = append(paths, extent.Filename)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !filepath.IsAbs(path) })
}

// stampChain returns the stamps of an image and of the local files that it refers to.
func (h *Host) stampChain(ctx context.Context, path, format string, withBacking bool, depth int, visit func(path string)) (string, error) {
	if depth > maxChain {
		return "", errors.New("the backing chain is too long")
	}
	visit(path)
	var stamp string
	user, err := h.try(ctx, func() (err error) { stamp, err = stampPath(ctx, path); return err })
	if err != nil || format == "raw" {
		return stamp, err
	}
	head := h.headers[path]
	if head.stamp != stamp {
		head = header{stamp: stamp}
		t := newTool("qemu-img", "info", "--force-share", "--output=json", "-f", format, path)
		t.user = user
		if err := t.decode(ctx, &head); err != nil {
			return "", err
		}
		h.headers[path] = head
	}
	if !withBacking {
		head.Backing = ""
	}
	if head.Backing != "" && head.BackingFormat == "" {
		// QEMU would guess it from data that a guest may have written.
		return "", fmt.Errorf("%s does not name the format of its backing file; set it with qemu-img rebase -u -F", path)
	}
	type file struct{ path, format string }
	files := []file{{head.Backing, head.BackingFormat}}
	for _, part := range head.Paths() {
		files = append(files, file{part, "raw"})
	}
	for _, f := range files {
		if filepath.IsAbs(f.path) {
			more, err := h.stampChain(ctx, f.path, f.format, true, depth+1, visit)
			if err != nil {
				return "", err
			}
			stamp += "\n" + more
		}
	}
	if head.Backing != "" && !filepath.IsAbs(head.Backing) {
		return "", fmt.Errorf("the backing image of %s is not a plain path, so its changes cannot be detected while the VM is off; "+
			"start the VM, or name a file or RBD image in the disk's <backingStore>", path)
	}
	return stamp, nil
}
