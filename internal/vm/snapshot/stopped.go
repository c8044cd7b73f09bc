package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// yieldStoppedAfter is how long a cut of a VM that is off should be read. It holds up nobody, but
// whatever is read after the VM has started is wasted.
const yieldStoppedAfter = 15 * time.Second

// openDisks are the disks of a VM that is off, by name.
type openDisks map[string]*storage.Disk

func (m *vmBase) openDisks(ctx context.Context, d *domain, writable bool) (openDisks, error) {
	disks := openDisks{}
	for name, k := range d.disks {
		disk, err := m.storage.Open(ctx, k, writable)
		if err != nil {
			disks.Close()
			return nil, err
		}
		disks[name] = disk
	}
	return disks, nil
}

func (disks openDisks) Close() (err error) {
	for _, d := range disks {
		err = errors.Join(err, d.Close())
	}
	return err
}

func (m *vmBase) inspectStopped(ctx context.Context, names []string) (*domain, error) {
	d, err := m.hypervisor.inspect(ctx, names)
	if err == nil && d.activity != libvirt.Inactive {
		err = &redoubt.Error{Op: "use the disks of VM", Object: d.name, Err: fmt.Errorf("the VM is running: %w", redoubt.ErrState)}
	}
	return d, err
}

// stamps returns the stamp of each disk, by name.
func (m *vmBase) stamps(ctx context.Context, d *domain) (stamps map[string]string, err error) {
	stamps = map[string]string{}
	for name, k := range d.disks {
		if stamps[name], err = m.storage.Stamp(ctx, k); err != nil {
			return nil, err
		}
		stamps[name] += d.generation
	}
	return stamps, nil
}

func (m *vmBase) stoppedSize(ctx context.Context, k libvirtxml.DomainDisk) (uint64, error) {
	disk, err := m.storage.Open(ctx, k, false)
	if err != nil {
		return 0, err
	}
	return disk.Size(), disk.Close()
}

func (m *vmBase) unchangedStopped(ctx context.Context, d *domain, since cutID) bool {
	stamps, err := m.stamps(ctx, d)
	for name, stamp := range stamps {
		if stamp != since.Disks[name].Stamp {
			return false
		}
	}
	m.stayedOff.Store(err == nil)
	return err == nil
}

// stoppedCut is a cut of a VM that is off.
type stoppedCut struct {
	m      *vmBase
	id     cutID
	time   time.Time
	stamps map[string]string
	disks  openDisks
	views  map[string]capture.View
	yield  chan struct{}
	timer  *time.Timer
	edited bool
}

func (m *vmBase) cutStopped(ctx context.Context, d *domain, since cutID) (_ capture.Cut, err error) {
	c := &stoppedCut{m: m, id: cutID{Bitmap: since.Bitmap, Disks: map[string]diskAtCut{}}, time: time.Now(), views: map[string]capture.View{}, yield: make(chan struct{})}
	if c.stamps, err = m.stamps(ctx, d); err != nil {
		return nil, err
	}
	if c.disks, err = m.openDisks(ctx, d, false); err != nil {
		return nil, err
	}
	c.timer = time.AfterFunc(yieldStoppedAfter, func() { close(c.yield) })
	for name, disk := range c.disks {
		now := diskAtCut{Stamp: c.stamps[name], Chain: since.Disks[name].Chain}
		v := stoppedView{Reader: disk, known: now.Stamp == since.Disks[name].Stamp}
		if before := since.Disks[name].Stamp; before != "" && before != now.Stamp {
			c.edited = m.stayedOff.Load()
		}
		if !v.known && now.Chain != "" {
			if v.changed, v.known = m.storedChanges(ctx, d.disks[name], since, disk); !v.known {
				// The bitmap is also invalid if the VM has just started, and that needs no comparison.
				now.Chain, err = "", errors.Join(err, ctx.Err(), c.Check())
			}
		}
		c.id.Disks[name], c.views[name] = now, v
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	m.stayedOff.Store(true)
	return c, nil
}

// noteActivity clears stayedOff unless d, which may be nil, shows that the VM is off.
func (m *vmBase) noteActivity(d *domain) {
	if d == nil || d.activity != libvirt.Inactive {
		m.stayedOff.Store(false)
	}
}

// storedChanges returns the changes of a disk from the bitmap in its image, if that can be trusted.
func (m *vmBase) storedChanges(ctx context.Context, k libvirtxml.DomainDisk, since cutID, content capture.Reader) (_ []redoubt.Extent, known bool) {
	disk := k.Target.Dev
	bitmap, ranges, err := m.storage.ReadBitmap(ctx, k, bitmapStem(since.Bitmap), since.Disks[disk].Chain)
	if err == nil && bitmap != "" {
		ranges, err = withZeroTail(withGrowth(ranges, bitmap, since, content.Size()), content)
	}
	if err != nil {
		m.o.Logger.Info("cannot read the bitmap of changed blocks", "disk", disk, "err", err)
	}
	if err != nil || bitmap == "" {
		return nil, false
	}
	return m.withEarlierRanges(ranges, disk, since)
}

func (c *stoppedCut) ID() string                    { return c.id.String() }
func (c *stoppedCut) Time() time.Time               { return c.time }
func (c *stoppedCut) Yield() <-chan struct{}        { return c.yield }
func (c *stoppedCut) Disk(name string) capture.View { return c.views[name] }

// Stopped implements capture.StoppedCut.
func (c *stoppedCut) Stopped() {}

// Edited implements capture.EditedCut.
func (c *stoppedCut) Edited() bool { return c.edited }

func (c *stoppedCut) Check() error {
	if len(c.disks) == 0 {
		return nil
	}
	ctx := context.Background()
	d, err := c.m.inspectStopped(ctx, slices.Collect(maps.Keys(c.disks)))
	if err != nil {
		return asBusy(err)
	}
	stamps, err := c.m.stamps(ctx, d)
	if err == nil && !maps.Equal(stamps, c.stamps) {
		return busy("its disks were written while they were being read")
	}
	return asBusy(err)
}

func (c *stoppedCut) Close() error {
	c.timer.Stop()
	return c.disks.Close()
}

type stoppedView struct {
	capture.Reader
	known   bool
	changed []redoubt.Extent
}

func (v stoppedView) Changed(fn func(redoubt.Extent)) (bool, error) {
	for _, e := range v.changed {
		fn(e)
	}
	return v.known, nil
}
