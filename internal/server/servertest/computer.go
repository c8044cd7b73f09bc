package servertest

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Computer implements agent.Computer. Its methods may be called concurrently.
type Computer struct {
	HardwareID string // change these only while no daemon runs
	NICs       []server.NIC
	Copy       bool

	BytesRead, FailedReads, Pauses, Freezes atomic.Int64

	ReadDelay atomic.Int64 // nanoseconds that each read takes in addition to Latency

	BootProblem atomic.Value // the string that CheckBoot finds
	BootChecks  atomic.Int64

	Facts atomic.Value // the readdress.Facts that Addresses returns

	mu           sync.Mutex
	disks        []server.Disk
	content      map[string][]byte
	probes       map[string]int
	history      []block // the completed writes
	tracker      tracker
	heldUntil    time.Time
	overrun      hold.Overrun
	bad          map[string]redoubt.Extent
	stopped, off bool
}

// New returns a running computer with these disks.
func New(disks ...string) *Computer {
	c := &Computer{HardwareID: "first", content: map[string][]byte{}, probes: map[string]int{}, bad: map[string]redoubt.Extent{}}
	c.tracker = tracker{Computer: c, inFlight: map[block]int{}}
	for _, name := range disks {
		c.Attach(name)
	}
	c.Boot()
	return c
}

func (c *Computer) lock() (unlock func()) {
	c.mu.Lock()
	return c.mu.Unlock
}

func (c *Computer) set(flag *bool, value bool) error {
	defer c.lock()()
	*flag = value
	return nil
}

func (c *Computer) get(flag *bool) bool {
	defer c.lock()()
	return *flag
}

// Boot powers the computer on, or restarts it.
func (c *Computer) Boot() {
	c.LoseTrack()
	defer c.lock()()
	c.stopped, c.off = false, false
}

// Load writes to random blocks among the first ones of a disk, with a pause after each, until stop is called.
func (c *Computer) Load(disk string, blocks uint64, pause time.Duration) (stop func()) {
	var over atomic.Bool
	var wg sync.WaitGroup
	random := rand.New(rand.NewPCG(blocks, uint64(pause)))
	wg.Go(func() {
		for ; !over.Load(); time.Sleep(pause) {
			c.Write(disk, random.Uint64N(blocks))
		}
	})
	return func() {
		over.Store(true)
		wg.Wait()
	}
}

func (c *Computer) hold(count *atomic.Int64, limit time.Duration) (func() error, error) {
	defer c.lock()()
	count.Add(1)
	c.heldUntil = time.Now().Add(limit)
	return func() error {
		defer c.lock()()
		c.heldUntil = time.Time{}
		return nil
	}, nil
}

// Pause implements agent.Computer.
func (c *Computer) Pause(_ context.Context, _ []string, limit time.Duration) (func() error, error) {
	return c.hold(&c.Pauses, limit)
}

// Overrun reports a pause that has just lasted too long.
func (c *Computer) Overrun(length time.Duration) {
	defer c.lock()()
	c.overrun = hold.Overrun{Ended: time.Now(), Length: length, Limit: time.Second}
}

// LastOverrun implements agent.Computer.
func (c *Computer) LastOverrun() hold.Overrun {
	defer c.lock()()
	return c.overrun
}

// Freeze implements agent.Computer.
func (c *Computer) Freeze(_ context.Context, _ []string, limit time.Duration) (func() error, error) {
	return c.hold(&c.Freezes, limit)
}

// DisksWithoutReading implements agent.Computer.
func (c *Computer) DisksWithoutReading(earlier []server.Disk) ([]server.Disk, error) {
	defer c.lock()()
	for _, d := range c.disks {
		if !slices.ContainsFunc(earlier, func(e server.Disk) bool { return e.Device == d.Device }) {
			c.probes[d.Device]++
		}
	}
	return slices.Clone(c.disks), nil
}

// Probes returns how often a real computer would have read a disk to identify it.
func (c *Computer) Probes(device string) int {
	defer c.lock()()
	return c.probes[device]
}

// HardwareWithoutReading implements agent.Computer.
func (c *Computer) HardwareWithoutReading(excluded []server.Disk) (server.Hardware, error) {
	_, err := c.DisksWithoutReading(excluded)
	return server.Hardware{ID: c.HardwareID, CPUs: 1, Memory: 16 << 20, NICs: c.NICs}, err
}

// CheckBoot implements agent.Computer.
func (c *Computer) CheckBoot(context.Context, *config.Config, server.Description, bootcheck.Images) ([]bootcheck.Problem, error) {
	c.BootChecks.Add(1)
	if text, _ := c.BootProblem.Load().(string); text != "" {
		return []bootcheck.Problem{{Text: text}}, nil
	}
	return nil, nil
}

// StopServices implements agent.Computer.
func (c *Computer) StopServices(context.Context) error {
	defer time.Sleep(time.Second)
	return c.set(&c.stopped, true)
}

// StartServices implements agent.Computer.
func (c *Computer) StartServices(context.Context) error { return c.set(&c.stopped, false) }

// ServicesStopped implements agent.Computer.
func (c *Computer) ServicesStopped() bool { return c.get(&c.stopped) }

// PowerOff implements agent.Computer.
func (c *Computer) PowerOff(context.Context) error { return c.set(&c.off, true) }

// Off reports whether PowerOff was called since Boot.
func (c *Computer) Off() bool { return c.get(&c.off) }

// ID implements agent.Computer.
func (c *Computer) ID() (string, error) { return c.HardwareID, nil }

// IsCopy implements agent.Computer.
func (c *Computer) IsCopy() bool { return c.Copy }

// Swap implements agent.Computer.
func (*Computer) Swap() (map[string][]redoubt.Extent, error) { return nil, nil }

// FenceOverridden implements agent.Computer.
func (*Computer) FenceOverridden() bool { return false }

// Close implements agent.Computer.
func (*Computer) Close() error { return nil }

// Addresses implements agent.Computer.
func (c *Computer) Addresses() readdress.Facts {
	facts, _ := c.Facts.Load().(readdress.Facts)
	return facts
}
