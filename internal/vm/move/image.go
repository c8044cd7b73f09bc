package move

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vfs"
)

// image is a raw file or a logical volume that a move makes.
type image struct {
	Path   string `json:"path"`
	Size   uint64 `json:"size"`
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

func (m *mover) makeImages(ctx context.Context) error {
	if m.Plan.Made {
		return nil
	}
	for _, im := range m.Plan.newImages() {
		if err := im.create(ctx); err != nil {
			return err
		}
		m.passed("made")
	}
	m.Plan.Made = true
	return m.save()
}

func (im image) create(ctx context.Context) error {
	if im.Volume {
		return createVolume(ctx, im)
	}
	f, err := os.OpenFile(im.Path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(im.Size)), f.Sync(), f.Close(), vfs.OS.SyncDir(filepath.Dir(im.Path)))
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
	if _, err := os.Lstat(im.Path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(os.Remove(im.Path), vfs.OS.SyncDir(filepath.Dir(im.Path)))
}

func (im image) source() *libvirtxml.DomainDiskSource {
	if im.Volume {
		return &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: im.Path}}
	}
	return &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: im.Path}}
}
