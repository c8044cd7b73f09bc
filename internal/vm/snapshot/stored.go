package snapshot

// QEMU refuses to revert an image to an internal snapshot while the image has a stored bitmap. An
// image with such a snapshot therefore gets no persistent bitmaps, and those from before the snapshot
// are removed: by the next cuts while the VM runs, by the libvirt hook when it stops, and by the
// daemon while it is off. The hook also does it before a start, so that the daemon's lock on the image
// cannot fail that start.

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// AllowReverts is for the libvirt hook of a domain that has stopped or is about to start. It removes
// Redoubt's bitmaps from the images that have internal snapshots. It asks libvirt nothing about the
// domain, whose lock libvirt may hold.
func AllowReverts(ctx context.Context, runDir string, d *libvirtxml.Domain) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	id, err := uuid.Parse(d.UUID)
	if err != nil {
		return err
	}
	m := &Machine{vmBase: vmBase{o: Options{UUID: id, RunDir: runDir}, storage: storage.NewHost(libvirt.New(""), runDir)}}
	return m.removeStoredBitmaps(ctx, d.Devices.Disks, true)
}

// allowReverts is AllowReverts for the daemon. In a cluster it leaves block devices to the hook, because
// no lock would keep another host from starting the VM on one meanwhile.
func (m *Machine) allowReverts(ctx context.Context, d *domain) error {
	var files []libvirtxml.DomainDisk
	for _, k := range d.disks {
		path, _ := m.o.Libvirt.PathOf(ctx, k.Source) // the next cut reports an error
		if st, err := os.Stat(path); !m.o.InCluster || err == nil && st.Mode().IsRegular() {
			files = append(files, k)
		}
	}
	return m.removeStoredBitmaps(ctx, files, true)
}

// ForgetStopped removes Redoubt's bitmaps from the images of a VM that is off. In a cluster it does
// nothing, because the VM may be on its way to another host.
func (m *Machine) ForgetStopped(ctx context.Context) error {
	d, err := m.o.Libvirt.Find(ctx, m.o.UUID)
	if err != nil || d.State != libvirt.Off {
		return err
	}
	if m.o.InCluster || d.Migrated {
		return nil
	}
	return m.removeStoredBitmaps(ctx, d.Config.Devices.Disks, false)
}

func (m *Machine) removeStoredBitmaps(ctx context.Context, disks []libvirtxml.DomainDisk, onlyWithSnapshots bool) (all error) {
	// Without a run directory there is no daemon to wait for.
	if lock, err := os.OpenFile(filepath.Join(m.o.RunDir, m.o.UUID.String()+".lock"), os.O_RDWR|os.O_CREATE, 0o600); err == nil {
		defer lock.Close()
		if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
			return err
		}
	}
	for _, k := range disks {
		if writable := k.Source != nil && k.ReadOnly == nil; !writable || libvirt.Format(k) != "qcow2" || !trackable(k) {
			continue
		}
		if err := m.storage.RemoveBitmaps(ctx, k, bitmapPrefix, onlyWithSnapshots); !errors.Is(err, storage.ErrInUse) && !errors.Is(err, os.ErrNotExist) {
			all = errors.Join(all, err)
		}
	}
	return all
}
