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
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// Options says where a point is restored.
type Options struct {
	Dir         string            // receives DISK.img, and a VM's definition in the directory "machine"
	Disks       []string          // the disks to restore; empty means all
	Devices     map[string]string // by disk, the block devices to overwrite instead of writing an image
	Hash        bool              // compute the SHA-256 of each image, and read back what was written
	Replace     bool              // replace existing files, and overwrite the devices
	SkipDamaged bool              // write zeros where the archive is damaged, instead of failing
	// Progress receives estimates of the bytes of data that were restored, and of all. It may be nil.
	Progress func(done, total uint64)
}

// A RestoredDisk is an image file or a device that was written.
type RestoredDisk struct {
	Disk        string  `json:"disk"`
	File        string  `json:"file"`
	Size        uint64  `json:"size"`
	DataBytes   uint64  `json:"data_bytes"`
	SHA256      string  `json:"sha256,omitempty"`
	Missing     []Range `json:"missing,omitempty"`      // skipped as damaged, and filled with zeros
	MissingList string  `json:"missing_list,omitempty"` // the file that lists them
}

// A Range is a part of a disk, in bytes.
type Range struct {
	Off uint64 `json:"offset"`
	Len uint64 `json:"length"`
}

// Restored is the result of Restore.
type Restored struct {
	Disks    []RestoredDisk `json:"disks"`
	Machine  string         `json:"machine,omitempty"` // the directory with the VM's definition
	Warnings []string       `json:"warnings,omitempty"`
}

// unfinishedFile is in the directory from the start of a restore until nothing is missing.
const unfinishedFile = "redoubt-restore-unfinished"

// A restore is one run of Restore.
type restore struct {
	Options
	reader      *archive.Reader
	resumed     bool
	done, total uint64 // regions with data
}

// Restore writes the disks of a point. It checks all destinations before it downloads anything. After
// an unfinished run, it reuses the blocks at the destination that match the point's hashes.
func Restore(ctx context.Context, r *archive.Reader, options Options) (out Restored, err error) {
	unfinished := filepath.Join(options.Dir, unfinishedFile)
	o := &restore{Options: options, reader: r, resumed: isFile(unfinished)}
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
	if err := vfs.WriteOutput(unfinished, nil, 0o600, true); err != nil {
		return out, err
	}
	if err := o.measure(ctx, disks); err != nil {
		return out, err
	}
	definition, complete := "", true
	for _, d := range disks {
		done := RestoredDisk{Disk: d.Name, File: o.imagePath(d), Size: d.Size}
		switch device := devices[d.Name]; {
		case device != nil:
			done.File = device.Path()
			err = o.writeDevice(ctx, d, device, &done)
		case o.isFinished(d):
			err = o.compareImage(ctx, d, &done)
		default:
			err = o.writeImage(ctx, d, &done)
		}
		if err == nil && done.Missing == nil {
			err = removeIfPresent(o.missingPath(d))
		}
		if err != nil {
			return out, err
		}
		if d.Name == vm.DefinitionDisk && devices[d.Name] == nil {
			definition = done.File
		}
		out.Disks, complete = append(out.Disks, done), complete && done.Missing == nil
	}
	if definition != "" {
		// The disks are worth having even if the definition is unusable.
		if err := o.unpackMachine(definition); err != nil {
			out.Warnings = append(out.Warnings, "cannot restore the definition of the VM: "+err.Error())
		} else {
			out.Machine = o.machineDir()
		}
	}
	if complete {
		err = removeIfPresent(unfinished)
	}
	return out, err
}

func (o Options) missingPath(d redoubt.Disk) string { return o.imagePath(d) + ".missing" }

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

func (o *restore) checkFiles(d redoubt.Disk) error {
	path := o.imagePath(d)
	err := vfs.CheckOutput(path, o.Replace || o.isFinished(d))
	if _, statErr := os.Lstat(o.machineDir()); d.Name == vm.DefinitionDisk && statErr == nil && !o.Replace {
		path, err = o.machineDir(), redoubt.ErrExists
	}
	if errors.Is(err, redoubt.ErrExists) {
		return existsError(path, err)
	}
	return nil // writing reports other problems
}

func existsError(path string, err error) error {
	return &redoubt.Error{Op: "restore to", Object: path, Err: err, Hint: "choose another directory, restore only the missing disks with --disk, or add --force to replace regular files"}
}

func (o *restore) writeImage(ctx context.Context, d redoubt.Disk, done *RestoredDisk) error {
	sum := newContentSum(o.Hash)
	image, err := imagefile.Write(done.File, imagefile.Options{Sparse: true, Hash: o.Hash, Replace: o.Replace, Resume: true}, func(im *imagefile.File) error {
		if err := im.Begin(&adminv1.PointHeader{Size: d.Size}); err != nil {
			return err
		}
		return o.eachData(ctx, d, done, im.Earlier, func(off uint64, data []byte) error {
			sum.add(off, data)
			return im.Data(off, data)
		})
	})
	if done.SHA256 = image.SHA256; err != nil {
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

func (o *restore) writeDevice(ctx context.Context, d redoubt.Disk, device *blockdev.Image, done *RestoredDisk) error {
	var end uint64
	sum := newContentSum(o.Hash)
	zeroUntil := func(off uint64) error { return device.Zero(redoubt.Extent{Off: end, Len: off - end}, true) }
	err := o.eachData(ctx, d, done, nil, func(off uint64, data []byte) error {
		if err := zeroUntil(off); err != nil {
			return err
		}
		end = off + uint64(len(data))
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
	files := map[string][]byte{"domain.xml": []byte(d.XML), "vm.conf": []byte(d.Config), vm.ProxmoxTPM: d.TPM[vm.ProxmoxTPM],
		"kernel": d.Kernel, "initrd": d.Initrd, "dtb": d.DTB}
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
