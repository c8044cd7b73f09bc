package move

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// image is a file or a logical volume that a move makes.
type image struct {
	Path   string `json:"path"`
	Size   uint64 `json:"size"`
	Format string `json:"format,omitempty"` // empty: raw
	Volume bool   `json:"volume,omitempty"`
}

func (p *plan) newImages() (out []*image) {
	for i := range p.Disks {
		out = append(out, &p.Disks[i].Image)
	}
	if p.Direction == protect && p.Definition != nil {
		out = append(out, p.Definition)
	}
	return out
}

func (v *lockedVM) makeImages(ctx context.Context) error {
	if v.Plan.Made {
		return nil
	}
	for _, im := range v.Plan.newImages() {
		if err := im.create(ctx); err != nil {
			return err
		}
		v.passed("made")
	}
	v.Plan.Made = true
	return v.save()
}

func (im image) create(ctx context.Context) error {
	if im.Volume {
		return createVolume(ctx, im)
	}
	if dir := filepath.Dir(im.Path); filepath.Base(dir) == protectedFolder {
		// After `group remove` an operator may lead QEMU to the images, so its user can enter.
		if err := errors.Join(vfs.MakeDir(vfs.OS, dir, 1), os.Chmod(dir, 0o711)); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(im.Path, os.O_CREATE|os.O_WRONLY|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(im.Size)), f.Sync(), f.Close(), vfs.OS.SyncDir(filepath.Dir(im.Path)))
}

func (im image) format() string { return cmp.Or(im.Format, "raw") }

// reset makes the file an empty image of its format, unless that is raw. It precedes each copy,
// because one that was killed may have left the metadata inconsistent.
func (im image) reset(ctx context.Context) error {
	if im.Format == "" {
		return nil
	}
	if err := runTool(ctx, nil, "qemu-img", "create", "-f", im.Format, im.Path, strconv.FormatUint(im.Size, 10)); err != nil {
		return err
	}
	return im.sync()
}

// isWhole reports whether the image exists and, if it is a raw file, has not been truncated.
func (im image) isWhole() bool {
	st, err := os.Stat(im.Path)
	if err != nil {
		return false
	}
	return im.Format != "" || !st.Mode().IsRegular() || uint64(st.Size()) >= im.Size
}

func (im image) sync() error {
	f, err := os.Open(im.Path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (im image) remove(ctx context.Context) error {
	if im.Volume {
		return removeVolume(ctx, im)
	}
	err := removeFile(im.Path)
	if dir := filepath.Dir(im.Path); filepath.Base(dir) == protectedFolder {
		_ = syscall.Rmdir(dir) // fails while the folder has other images
	}
	return err
}

func (im image) source() *libvirtxml.DomainDiskSource {
	if im.Volume {
		return &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: im.Path}}
	}
	return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: im.Path}}
}

// sameFile reports whether two paths lead to one existing file or block device.
func sameFile(a, b string) bool {
	var x, y unix.Stat_t
	if unix.Stat(a, &x) != nil || unix.Stat(b, &y) != nil {
		return false
	}
	if x.Mode&unix.S_IFMT == unix.S_IFBLK && y.Mode&unix.S_IFMT == unix.S_IFBLK {
		return x.Rdev == y.Rdev
	}
	return x.Dev == y.Dev && x.Ino == y.Ino
}
