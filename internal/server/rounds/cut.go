package rounds

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const (
	// cutTime is how long a copy, comparison or verification may delay the next cut.
	cutTime = 3 * time.Second
	// readers is how many reads a round has in flight.
	readers = 16
	// minRounds are tried whatever the patience, because the first few rounds only catch up.
	minRounds = 4
	// shortestRound keeps rounds from using a whole core while a block is written without a pause.
	shortestRound = time.Millisecond
	// After a hold, the server's writes are left alone for holdRest times as long.
	holdRest = 20
)

// cut implements capture.Cut and capture.LiveCut.
type cut struct {
	machine *Machine
	names   []string
	views   map[string]*view
	number  uint64
	id      string
	began   time.Time // just before the instant of the last round
	yield   <-chan struct{}
}

// outcome is how a round has ended.
type outcome int

const (
	passed outcome = iota
	disturbed
	tooLarge // nothing was read, because the changes do not fit into the memory
)

// converge runs rounds until one passes, or it is not worth trying further. That is no error: the
// blocks that have not passed are read and checked again when the caller asks for them.
func (c *cut) converge(ctx context.Context) error {
	m := c.machine
	result, err := c.repeat(ctx, minRounds, time.Now().Add(m.Patience))
	if err != nil || result != disturbed || m.HoldLimit == nil {
		return err
	}
	limit, began := m.HoldLimit(), time.Now()
	if wouldFit := 2*began.Sub(c.began) < limit; !wouldFit || began.Before(m.nextHold) {
		return nil
	}
	var devices []string
	for _, d := range m.layout {
		devices = append(devices, d.Device)
	}
	release, err := m.Hold(ctx, devices, limit)
	if err != nil {
		m.nextHold = time.Now().Add(holdRest * limit) // the next cuts go on copying without one
		return err
	}
	_, err = c.repeat(ctx, 1, time.Now().Add(limit))
	_ = release() // if the hold has ended early, the check has noticed what that let through
	m.nextHold = time.Now().Add(holdRest * min(limit, time.Since(began)))
	return err
}

// repeat runs rounds for as long as they are disturbed: at least n, and then until the deadline.
func (c *cut) repeat(ctx context.Context, n int, deadline time.Time) (outcome, error) {
	for ; ; n-- {
		result, err := c.round()
		if over := n <= 1 && !time.Now().Before(deadline); err != nil || result != disturbed || over {
			return result, err
		}
		if err := uptime.Sleep(ctx, shortestRound-time.Since(c.began)); err != nil {
			return result, err
		}
	}
}

func (c *cut) round() (outcome, error) {
	c.began = time.Now()
	if err := c.machine.Tracker.Begin(c.noteWrite); err != nil {
		return disturbed, err
	}
	size := uint64(0)
	for _, v := range c.views {
		size += v.changed.GetCardinality() * server.BlockSize
	}
	if size > c.machine.Memory {
		return tooLarge, nil
	}
	var reads errgroup.Group
	reads.SetLimit(readers)
	for _, v := range c.views {
		for _, e := range v.staleRuns() {
			reads.Go(func() error { return v.load(e) })
		}
	}
	err := reads.Wait()
	for _, v := range c.views {
		if !v.stale.IsEmpty() {
			return disturbed, err
		}
	}
	return passed, err
}

func (c *cut) noteWrite(disk string, e redoubt.Extent) {
	if v := c.views[disk]; v != nil && v.known {
		v.noteWrite(e)
	}
}

func (c *cut) ID() string             { return c.id }
func (c *cut) Time() time.Time        { return c.began }
func (c *cut) Yield() <-chan struct{} { return c.yield }
func (c *cut) Check() error           { return c.machine.checkTracked(c.names) }
func (c *cut) Saved()                 { c.machine.Tracker.Release(c.number) }

func (c *cut) Disk(name string) capture.View {
	if v := c.views[name]; v != nil {
		return v
	}
	return nil
}

func (c *cut) Inexact(fn func(disk string, e redoubt.Extent)) {
	for name, v := range c.views {
		v.mu.Lock()
		v.each(&v.inexact, func(e redoubt.Extent) { fn(name, e) })
		v.mu.Unlock()
	}
}

func (c *cut) Close() (err error) {
	for _, v := range c.views {
		err = errors.Join(err, v.device.Close())
	}
	return err
}
