package capturetest

import (
	"errors"
	"reflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

type storage struct {
	m      *Machine
	disks  map[string]Content // as they were opened
	closed bool               // guarded by m.mu
}

func (s *storage) Disk(name string) capture.Disk {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if d, ok := s.disks[name]; ok {
		return storedDisk{storage: s, name: name, size: d.size}
	}
	return nil
}

func (s *storage) Close() error {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if !s.closed {
		s.closed, s.m.locked = true, false
	}
	return nil
}

type storedDisk struct {
	*storage
	name string
	size uint64
}

func (d storedDisk) use(fn func(Content) error) error {
	d.m.mu.Lock()
	defer d.m.mu.Unlock()
	if d.closed {
		return redoubt.ErrClosed
	}
	return fn(d.disks[d.name])
}

func (d storedDisk) Size() uint64 { return d.size }

// Sync fails if the disk was replaced, as it does with libvirt.
func (d storedDisk) Sync() error {
	return d.use(func(c Content) error {
		if reflect.ValueOf(c.blocks).Pointer() != reflect.ValueOf(d.m.disks[d.name].blocks).Pointer() {
			return errors.New("the image was replaced while it was open")
		}
		return nil
	})
}

func (d storedDisk) ReadAt(p []byte, off uint64) error {
	return d.use(func(c Content) error {
		d.m.stats.Read += uint64(len(p))
		return c.ReadAt(p, off)
	})
}

func (d storedDisk) NextData(from uint64) (redoubt.Extent, bool) {
	d.m.mu.Lock()
	defer d.m.mu.Unlock()
	return d.disks[d.name].NextData(from)
}

func (d storedDisk) WriteAt(p []byte, off uint64) error {
	return d.use(func(c Content) error {
		if err := c.checkRange(p, off); err != nil {
			return err
		}
		c.write(p, off)
		d.m.untrack(d.name)
		d.m.stats.Written += uint64(len(p))
		return nil
	})
}

func (d storedDisk) Zero(e redoubt.Extent, _ bool) error {
	return d.WriteAt(make([]byte, e.Len), e.Off)
}

// Interference implements capture.WatchedDisk.
func (d storedDisk) Interference() string {
	d.m.mu.Lock()
	defer d.m.mu.Unlock()
	return d.m.touched[d.name]
}
