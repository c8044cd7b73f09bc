package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// yieldStoppedAfter is how long a cut of a VM that is off should be read. It holds up nobody, but
// whatever is read after the VM has started is wasted.
const yieldStoppedAfter = 15 * time.Second

// openDisks are the disks of a VM that is off, by name.
type openDisks map[string]*storage.Disk

func (m *Machine) openDisks(ctx context.Context, d *domain, writable bool) (openDisks, error) {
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

func (m *Machine) inspectStopped(ctx context.Context, names []string) (*domain, error) {
	d, err := m.inspect(ctx, names)
	if err == nil && d.activity != libvirt.Inactive {
		err = &redoubt.Error{Op: "use the disks of VM", Object: d.name, Err: fmt.Errorf("the VM is running: %w", redoubt.ErrState)}
	}
	return d, err
}

// stamps returns the stamp of each disk, by name.
func (m *Machine) stamps(ctx context.Context, d *domain) (url.Values, error) {
	stamps := url.Values{}
	for name, k := range d.disks {
		stamp, err := m.storage.Stamp(ctx, k)
		if err != nil {
			return nil, err
		}
		stamps.Set(name, stamp)
	}
	return stamps, nil
}

// sameStamp reports whether a disk had the same stamp in the cut with this ID.
func sameStamp(stamps url.Values, cut, name string) bool {
	old, err := url.ParseQuery(cut)
	return err == nil && old.Get(name) == stamps.Get(name)
}

func (m *Machine) unchangedStopped(ctx context.Context, d *domain, since string) bool {
	stamps, err := m.stamps(ctx, d)
	for name := range stamps {
		if !sameStamp(stamps, since, name) {
			return false
		}
	}
	return err == nil
}

// stoppedCut is a cut of a VM that is off.
type stoppedCut struct {
	m      *Machine
	since  string
	time   time.Time
	stamps url.Values
	disks  openDisks
	yield  chan struct{}
	timer  *time.Timer
}

func (m *Machine) cutStopped(ctx context.Context, d *domain, since string) (_ capture.Cut, err error) {
	c := &stoppedCut{m: m, since: since, time: time.Now(), yield: make(chan struct{})}
	if c.stamps, err = m.stamps(ctx, d); err != nil {
		return nil, err
	}
	if c.disks, err = m.openDisks(ctx, d, false); err != nil {
		return nil, err
	}
	c.timer = time.AfterFunc(yieldStoppedAfter, func() { close(c.yield) })
	return c, nil
}

func (c *stoppedCut) ID() string             { return c.stamps.Encode() }
func (c *stoppedCut) Time() time.Time        { return c.time }
func (c *stoppedCut) Yield() <-chan struct{} { return c.yield }

func (c *stoppedCut) Disk(name string) capture.View {
	if d := c.disks[name]; d != nil {
		return stoppedView{d, sameStamp(c.stamps, c.since, name)}
	}
	return nil
}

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
	if err == nil && stamps.Encode() != c.ID() {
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
	unchanged bool
}

func (v stoppedView) Changed(func(redoubt.Extent)) (bool, error) { return v.unchanged, nil }
