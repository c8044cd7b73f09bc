package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/imagefile"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Options says where a point is restored.
type Options struct {
	Dir      string            // receives DISK.img, and a VM's definition in the directory "machine"
	Disks    []string          // the disks to restore; empty means all
	Devices  map[string]string // by disk, the block devices to overwrite instead of writing an image
	Hash     bool              // compute the SHA-256 of each image, and read back what was written
	Replace  bool              // replace existing files, and overwrite the devices
	Progress func(at, data, size uint64)
}

// A RestoredDisk is an image file or a device that was written.
type RestoredDisk struct {
	Disk      string `json:"disk"`
	File      string `json:"file"`
	Size      uint64 `json:"size"`
	DataBytes uint64 `json:"data_bytes"`
	SHA256    string `json:"sha256,omitempty"`
}

// Restored is the result of Restore.
type Restored struct {
	Disks    []RestoredDisk `json:"disks"`
	Machine  string         `json:"machine,omitempty"` // the directory with the VM's definition
	Warnings []string       `json:"warnings,omitempty"`
}

// Restore writes the disks of a point. It checks all destinations before it downloads anything.
func Restore(ctx context.Context, r *archive.Reader, o Options) (out Restored, err error) {
	disks, err := o.selectDisks(r.Disks())
	if err != nil {
		return out, err
	}
	devices := map[string]*blockdev.Image{}
	defer func() {
		for _, device := range devices {
			err = cmp.Or(err, device.Close())
		}
	}()
	for _, d := range disks {
		if path, ok := o.Devices[d.Name]; ok {
			device, err := openDevice(path, d, o.Replace)
			if err != nil {
				return out, err
			}
			devices[d.Name] = device
		} else if err := o.checkFiles(d); err != nil {
			return out, err
		}
	}
	if err := vfs.MakeDir(vfs.OS, o.Dir, 1); err != nil {
		return out, err
	}
	for _, d := range disks {
		done := RestoredDisk{Disk: d.Name, File: o.imagePath(d), Size: d.Size}
		if device := devices[d.Name]; device != nil {
			done.File = device.Path()
			err = o.writeDevice(ctx, r, d, device, &done)
		} else if err = o.writeImage(ctx, r, d, &done); err == nil && d.Name == vm.DefinitionDisk {
			// The disks are worth having even if the definition is unusable.
			if err := o.unpackMachine(done.File); err != nil {
				out.Warnings = append(out.Warnings, "cannot restore the definition of the VM: "+err.Error())
			} else {
				out.Machine = o.machineDir()
			}
		}
		if err != nil {
			return out, err
		}
		out.Disks = append(out.Disks, done)
	}
	return out, nil
}

func (o Options) imagePath(d redoubt.Disk) string { return filepath.Join(o.Dir, d.Name+".img") }

func (o Options) machineDir() string { return filepath.Join(o.Dir, "machine") }

func (o Options) selectDisks(all []redoubt.Disk) (disks []redoubt.Disk, _ error) {
	var names []string
	for _, d := range all {
		if names = append(names, d.Name); len(o.Disks) == 0 || slices.Contains(o.Disks, d.Name) || o.Devices[d.Name] != "" {
			disks = append(disks, d)
		}
	}
	wanted := slices.Clone(o.Disks)
	for name := range o.Devices {
		wanted = append(wanted, name)
	}
	for _, name := range wanted {
		if !slices.Contains(names, name) {
			return nil, &redoubt.Error{Op: "restore disk", Object: name, Err: redoubt.ErrNotFound, Hint: fmt.Sprintf("the point has the disks %v", names)}
		}
	}
	return disks, nil
}

func (o Options) checkFiles(d redoubt.Disk) error {
	path := o.imagePath(d)
	err := vfs.CheckOutput(path, o.Replace)
	if _, statErr := os.Lstat(o.machineDir()); d.Name == vm.DefinitionDisk && statErr == nil && !o.Replace {
		path, err = o.machineDir(), redoubt.ErrExists
	}
	if errors.Is(err, redoubt.ErrExists) {
		return &redoubt.Error{Op: "restore to", Object: path, Err: err, Hint: "choose another directory, restore only the missing disks with --disk, or add --force to replace regular files"}
	}
	return nil // writing reports other problems
}

func (o Options) writeImage(ctx context.Context, r *archive.Reader, d redoubt.Disk, done *RestoredDisk) error {
	sum := newContentSum(o.Hash)
	image, err := imagefile.Write(done.File, imagefile.Options{Sparse: true, Hash: o.Hash, Replace: o.Replace}, func(im *imagefile.File) error {
		im.Progress = o.Progress
		if err := im.Begin(&adminv1.PointHeader{Size: d.Size}); err != nil {
			return err
		}
		return r.EachData(ctx, d.ID, func(off uint64, data []byte) error {
			sum.add(off, data)
			return im.Data(off, data)
		})
	})
	if done.DataBytes, done.SHA256 = image.DataBytes, image.SHA256; err != nil {
		return err
	}
	if err = sum.check(ctx, done.File, d.Size); errors.Is(err, redoubt.ErrCorrupt) {
		err = errors.Join(err, os.Remove(done.File))
	}
	return err
}

// openDevice opens a device exclusively, so that one which is mounted is refused.
func openDevice(path string, d redoubt.Disk, overwrite bool) (*blockdev.Image, error) {
	if !overwrite {
		return nil, &redoubt.Error{Op: "restore to", Object: path, Err: fmt.Errorf("its content would be overwritten: %w", redoubt.ErrExists), Hint: "check that it is the right device, and add --force"}
	}
	device, err := blockdev.OpenImage(path, 0)
	if err == nil && device.Size() < d.Size {
		err = &redoubt.Error{Op: "restore to", Object: path, Err: fmt.Errorf("it has %d bytes, but disk %s has %d: %w", device.Size(), d.Name, d.Size, redoubt.ErrInvalid), Hint: "use a larger device"}
		return nil, errors.Join(err, device.Close())
	}
	return device, err
}

func (o Options) writeDevice(ctx context.Context, r *archive.Reader, d redoubt.Disk, device *blockdev.Image, done *RestoredDisk) error {
	var end uint64
	sum := newContentSum(o.Hash)
	zeroUntil := func(off uint64) error { return device.Zero(redoubt.Extent{Off: end, Len: off - end}, true) }
	err := r.EachData(ctx, d.ID, func(off uint64, data []byte) error {
		if err := zeroUntil(off); err != nil {
			return err
		}
		end, done.DataBytes = off+uint64(len(data)), done.DataBytes+uint64(len(data))
		o.Progress(end, done.DataBytes, d.Size)
		sum.add(off, data)
		return device.WriteAt(data, off)
	})
	if err != nil {
		return err
	}
	if err := zeroUntil(d.Size); err != nil {
		return err
	}
	if err := device.Sync(); err != nil {
		return err
	}
	return sum.check(ctx, device.Path(), d.Size)
}

// unpackMachine writes the parts of a VM's definition as files.
func (o Options) unpackMachine(image string) error {
	f, err := os.Open(image)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	d, err := vm.Read(f)
	if err != nil {
		return err
	}
	dir := o.machineDir()
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	files := map[string][]byte{"domain.xml": []byte(d.XML), "kernel": d.Kernel, "initrd": d.Initrd, "dtb": d.DTB}
	for _, m := range d.Media {
		files["medium-"+m.Target] = m.Data
	}
	for name, data := range files {
		if len(data) == 0 {
			continue
		}
		if err := redoubt.ValidName("file name", name); err != nil {
			return err
		}
		if err := vfs.WriteOutput(filepath.Join(dir, name), data, 0o600, o.Replace); err != nil {
			return err
		}
	}
	if err := (vm.StatePaths{NVRAM: filepath.Join(dir, "nvram"), TPM: filepath.Join(dir, "tpm")}).Store(d.State); err != nil {
		return err
	}
	return vfs.OS.SyncDir(o.Dir)
}
