package move

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// original is an image or a device that a machine has left.
type original struct {
	Path     string `json:"path"`
	Modified int64  `json:"modified"`          // Unix nanoseconds, when it was left
	Created  int64  `json:"created,omitempty"` // see birthTime
}

// is reports whether path leads to the original, and not to a newer file of the same name.
func (o original) is(path string) bool {
	return sameFile(o.Path, path) && (o.Created == 0 || o.Created == birthTime(path))
}

func (r record) hasOriginal(path string) bool {
	return slices.ContainsFunc(r.Originals, func(o original) bool { return o.is(path) })
}

// hasUntouchedOriginal reports whether path is an original file that is as the machine has left it.
func (r record) hasUntouchedOriginal(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular() && slices.ContainsFunc(r.Originals, func(o original) bool { return o.is(path) && o.Modified == st.ModTime().UnixNano() })
}

// checkOutdated refuses to protect an image that this machine left before its release, or that
// another protected machine has left. checkNewestDisks covers a machine that is still protected.
func (pl *planner) checkOutdated(ctx context.Context, d *libvirt.Domain) error {
	records, err := guardedRecords(pl.records)
	if delete(records, d.Config.UUID); !pl.guarded() && !pl.options.ForgetOriginals {
		records[d.Config.UUID] = pl.record
	}
	for _, k := range d.Disks() {
		if !pl.included(k) {
			continue
		}
		path := localPath(k.Source)
		for _, r := range records {
			if p := r.Protection; r.hasUntouchedOriginal(path) && (p == nil || !p.ended(ctx, pl.daemon)) {
				return refusal("to use it anyway, run redoubt vm protect "+shell.Word(r.Name)+" --forget-originals; if that VM is gone, delete its group",
					"%s has been out of date since the disks of VM %s were moved", path, r.Name)
			}
		}
	}
	return err
}

// birthTime returns when a regular file was created, in Unix nanoseconds, or 0 if that is unknown.
func birthTime(path string) int64 {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_TYPE|unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return 0
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec)
}

func (r *record) keepOriginals() {
	for _, k := range r.Plan.Disks {
		r.Originals = slices.DeleteFunc(r.Originals, func(o original) bool { return o.Path == k.Original || o.Path == k.Image.Path })
		if st, err := os.Stat(k.Original); err == nil {
			r.Originals = append(r.Originals, original{k.Original, st.ModTime().UnixNano(), birthTime(k.Original)})
		}
	}
}

// ForgetOriginals keeps the images that a machine has left, and lets other machines start on them.
func (h *Host) ForgetOriginals(ctx context.Context, name string) error {
	return h.with(ctx, name, func(v *lockedVM, _ *libvirt.Domain) error {
		for _, o := range v.Originals {
			v.report.Say("the old image %s is kept, and Redoubt no longer prevents VMs from starting on it", o.Path)
		}
		effect.Note(ctx, len(v.Originals) > 0)
		if v.Originals = nil; v.Protection != nil {
			v.Protection.Left = nil
		}
		return v.saveOriginals(ctx)
	})
}

// DeleteOriginals deletes the images that a machine has left, unless confirm returns an error for
// their paths. It warns of those that it spares: devices, and files that were changed since or that
// something on this host needs.
func (h *Host) DeleteOriginals(ctx context.Context, name string, confirm func(paths []string) error) error {
	var paths []string
	err := h.withOriginals(ctx, name, func(v *lockedVM, needed map[string]string) error {
		for _, o := range v.Originals {
			if o.checkDeletable(needed) == nil {
				paths = append(paths, o.Path)
			}
		}
		return nil
	})
	if err == nil && len(paths) > 0 {
		err = confirm(paths) // The machine is not locked while a person thinks.
	}
	if err != nil {
		return err
	}
	return h.withOriginals(ctx, name, func(v *lockedVM, needed map[string]string) error {
		v.Originals = slices.DeleteFunc(v.Originals, func(o original) bool {
			err := o.checkDeletable(needed)
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return true
			case err != nil:
			case slices.Contains(paths, o.Path):
				err = image{Path: o.Path}.remove(ctx)
			default:
				err = errors.New("its deletion was not confirmed")
			}
			if err != nil {
				v.report.Warn(fmt.Sprintf("%s was not deleted: %v", o.Path, err))
				return false
			}
			effect.Note(ctx, true)
			v.report.Say("deleted %s", o.Path)
			return true
		})
		return v.saveOriginals(ctx)
	})
}

// withOriginals calls do with the result of neededFiles, if the machine has originals and all its
// current images.
func (h *Host) withOriginals(ctx context.Context, name string, do func(v *lockedVM, needed map[string]string) error) error {
	return h.with(ctx, name, func(v *lockedVM, d *libvirt.Domain) error {
		if len(v.Originals) == 0 {
			return nil
		}
		if err := h.checkCurrentImages(ctx, d); err != nil {
			return err
		}
		needed, err := h.neededFiles(ctx)
		if err != nil {
			return err
		}
		return do(v, needed)
	})
}

// checkCurrentImages fails if an image of the machine is gone, because an old one may be the last copy.
func (h *Host) checkCurrentImages(ctx context.Context, d *libvirt.Domain) error {
	for _, k := range d.Disks() {
		if k.ReadOnly != nil || k.Source == nil {
			continue
		}
		path, err := h.virt.PathOf(ctx, k.Source)
		if err == nil && path != "" {
			_, err = os.Stat(path)
		}
		if err != nil {
			return refusal("restore or detach that disk first", "nothing was deleted, because the current image of disk %s cannot be found: %v", k.Target.Dev, err)
		}
	}
	return nil
}

// checkDeletable returns why an original must stay.
func (o original) checkDeletable(needed map[string]string) error {
	f, err := os.Open(o.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	for path, machine := range needed {
		if other, err := os.Stat(path); err == nil && os.SameFile(st, other) {
			return fmt.Errorf("VM %s uses the image", machine)
		}
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	switch {
	case !st.Mode().IsRegular():
		return errors.New("the image is a block device; use lvremove to delete a logical volume")
	case st.ModTime().UnixNano() != o.Modified:
		return errors.New("the image was modified after the VM stopped using it")
	case unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK:
		return errors.New("another program has locked the image")
	}
	return nil
}

// neededFiles returns the images of the host's machines, each with a machine that uses it.
func (h *Host) neededFiles(ctx context.Context) (map[string]string, error) {
	all, err := h.virt.InspectAll(ctx)
	needed := map[string]string{}
	for _, d := range all {
		for _, k := range d.Disks() {
			files, err := h.filesOf(ctx, k)
			if err != nil {
				return nil, &redoubt.Error{Op: "delete old images", Err: fmt.Errorf("cannot tell whether disk %s of VM %s uses an old image as its backing file: %w", k.Target.Dev, d.Name, err),
					Hint: "nothing was deleted. Repair or detach that disk and try again, or delete the old images yourself: redoubt vm status lists them"}
			}
			for _, path := range files {
				needed[path] = d.Name
			}
		}
	}
	return needed, err
}

// filesOf returns a disk's image and backing files. libvirt may not know the latter.
func (h *Host) filesOf(ctx context.Context, k libvirtxml.DomainDisk) (files []string, _ error) {
	for _, s := range libvirt.Layers(k) {
		path, err := h.virt.PathOf(ctx, s)
		if err != nil {
			return nil, err
		}
		files = append(files, path)
	}
	if _, err := os.Stat(files[0]); err != nil || libvirt.Format(k) == "raw" {
		return files, nil
	}
	var chain []struct{ Filename string }
	err := askTool(ctx, &chain, "qemu-img", "info", "--force-share", "--backing-chain", "--output=json", "-f", libvirt.Format(k), files[0])
	for _, layer := range chain {
		files = append(files, layer.Filename)
	}
	return files, err
}

// saveOriginals saves the record, and updates the hook's list of guarded images.
func (v *lockedVM) saveOriginals(ctx context.Context) error {
	err := v.save()
	if err == nil && v.guarded() {
		v.updateHook(ctx)
	}
	return err
}
