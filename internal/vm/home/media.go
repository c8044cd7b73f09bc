package home

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// findMedia lists the CDs, floppies and read-only disks of a domain, without reading them.
func (k *Reconciler) findMedia(ctx context.Context, d *libvirt.Domain) (media []vm.Medium, _ error) {
	for _, disk := range d.Config.Devices.Disks {
		if libvirt.IsExport(disk.Source, k.socket) || libvirt.Writable(disk) || disk.Source == nil {
			continue
		}
		path, err := k.virt.PathOf(ctx, disk.Source)
		m := vm.Medium{Target: disk.Target.Dev, Path: path}
		switch {
		case errors.Is(err, redoubt.ErrUnavailable):
			return nil, err
		case err != nil:
			m.Problem = err.Error()
		case path == "" && (disk.Source.File != nil || disk.Source.Block != nil):
			continue // the drive is empty
		case path == "":
			m.Problem = "the medium is not a local file"
		case libvirt.Format(disk) != "raw":
			m.Problem = "the medium is a " + disk.Driver.Type + " image, and only raw images are copied"
		}
		media = append(media, m)
	}
	return media, nil
}

// loadMedia reads those of def.Media that fit into def, and records why the others do not. A medium
// whose file was removed keeps its copy from the last definition: a running QEMU still has it open.
func loadMedia(def *vm.Definition, last func() (*vm.Definition, error)) {
	for i := range def.Media {
		m := &def.Media[i]
		if m.Problem != "" || m.Size > 0 {
			continue
		}
		data, err := readMedium(m.Path, def.MediaRoom())
		if errors.Is(err, fs.ErrNotExist) {
			if kept := lastCopy(*m, last); len(kept) > 0 && len(kept) <= def.MediaRoom() {
				data, err = kept, nil
				def.Observed.Differences = append(def.Observed.Differences,
					fmt.Sprintf("devices/disk/source (%s): %s no longer exists on the protected host, so the copy that Redoubt saved earlier is used", m.Target, m.Path))
			}
		}
		if err != nil {
			m.Problem = err.Error()
		} else {
			m.Data, m.Size = data, len(data)
		}
	}
}

// lastCopy returns the content that the last definition has for the same file in the same drive.
func lastCopy(m vm.Medium, last func() (*vm.Definition, error)) []byte {
	if def, err := last(); err == nil {
		if i := def.MediumIndex(m.Target); i >= 0 && def.Media[i].Path == m.Path {
			return def.Media[i].Data
		}
	}
	return nil
}

// readMedium reads a file or a block device of at most limit bytes.
func readMedium(path string, limit int) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // do not wait for a drive or a FIFO
	if err != nil {
		return nil, err
	}
	defer f.Close()
	switch size, err := f.Seek(0, io.SeekEnd); {
	case err != nil:
		return nil, err
	case size == 0:
		return nil, errors.New("the medium is empty")
	case size > vm.MaxMediumSize:
		return nil, fmt.Errorf("the medium is larger than %d MiB", vm.MaxMediumSize>>20)
	case size > int64(limit):
		return nil, fmt.Errorf("the medium is too large to copy: the VM's media and boot files share a size limit, and the others leave only %d KiB free", limit>>10)
	default:
		data := make([]byte, size)
		_, err := f.ReadAt(data, 0)
		return data, err
	}
}
