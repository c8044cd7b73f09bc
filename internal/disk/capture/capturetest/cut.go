package capturetest

import (
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

type cut struct {
	m       *Machine
	id      string
	time    time.Time
	faults  Faults
	offline bool // the machine was off, so nothing freezes the view
	disks   map[string]Content
	changed map[string][]uint64 // has no entry for a disk whose changes are not known
	yield   chan struct{}

	// Guarded by m.mu.
	reads int
	torn  bool
}

func (c *cut) ID() string             { return c.id }
func (c *cut) Time() time.Time        { return c.time }
func (c *cut) Yield() <-chan struct{} { return c.yield }

func (c *cut) Disk(name string) capture.View {
	if d, ok := c.disks[name]; ok {
		return view{Content: d, cut: c, name: name}
	}
	return nil
}

func (c *cut) Check() error {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	if c.torn || c.faults.WrongReads {
		return errors.New("the disks were written while they were read")
	}
	return nil
}

func (c *cut) Close() error {
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	if c.m.cut == c {
		c.m.cut = nil
	}
	return nil
}

type view struct {
	Content
	cut  *cut
	name string
}

func (v view) ReadAt(p []byte, off uint64) error {
	c, m := v.cut, v.cut.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cut != c || c.faults.EndAfter > 0 && c.reads >= c.faults.EndAfter {
		return errors.New("the snapshot has ended")
	}
	if c.reads++; c.reads == c.faults.YieldAfter {
		close(c.yield)
	}
	m.stats.Read += uint64(len(p))
	if c.faults.WrongReads {
		copy(p, "wrong")
		return nil
	}
	if c.torn {
		return m.disks[v.name].ReadAt(p, off)
	}
	return v.Content.ReadAt(p, off)
}

func (v view) Changed(fn func(redoubt.Extent)) (bool, error) {
	blocks, known := v.cut.changed[v.name]
	for _, i := range blocks {
		fn(redoubt.Extent{Off: i * blockSize, Len: blockSize}.Intersect(redoubt.Extent{Len: v.size}))
	}
	return known, nil
}
