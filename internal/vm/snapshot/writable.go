package snapshot

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// Open implements capture.Machine.
func (m *vmBase) Open(ctx context.Context, names []string) (capture.Storage, error) {
	m.stayedOff.Store(false) // Redoubt's own writes are not another program's.
	d, err := m.inspectStopped(ctx, names)
	if err != nil {
		return nil, err
	}
	disks, err := m.openDisks(ctx, d, true)
	if err != nil {
		return nil, err
	}
	if _, err := m.inspectStopped(ctx, nil); err != nil { // not all storage has locks
		disks.Close()
		return nil, err
	}
	return &writableDisks{disks, m, d}, nil
}

// writableDisks implements capture.Storage.
type writableDisks struct {
	openDisks
	m      *vmBase
	domain *domain // when the disks were opened
}

func (w *writableDisks) Disk(name string) capture.Disk {
	if d := w.openDisks[name]; d != nil {
		return writableDisk{d, w, name}
	}
	return nil
}

type writableDisk struct {
	*storage.Disk
	of   *writableDisks
	name string
}

var _ capture.WatchedDisk = writableDisk{}

// Sync also fails if the VM has started, or would start with another image than this one. While
// libvirt is down, that is left to a later call.
func (d writableDisk) Sync() error {
	if err := d.Disk.Sync(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	now, err := d.of.m.inspectStopped(ctx, []string{d.name})
	if errors.Is(err, redoubt.ErrUnavailable) {
		return nil
	}
	if err == nil && !sameImage(now.disks[d.name], d.of.domain.disks[d.name]) {
		return fmt.Errorf("disk %s was changed in the definition of VM %s while it was open", d.name, now.name)
	}
	return err
}

func sameImage(a, b libvirtxml.DomainDisk) bool {
	return reflect.DeepEqual([]any{a.Source, a.Driver, a.BackingStore}, []any{b.Source, b.Driver, b.BackingStore})
}
