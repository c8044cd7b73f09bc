package agent

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/bootcheck"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/hold"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
	"github.com/redoubt-dr/redoubt/internal/server/services"
	"github.com/redoubt-dr/redoubt/internal/server/track"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
)

// Computer is what the agent needs of the kernel, the firmware and systemd. The packages hardware,
// track, hold and services describe its methods.
type Computer interface {
	ID() (string, error)
	IsCopy() bool
	HardwareWithoutReading([]server.Disk) (server.Hardware, error)
	DisksWithoutReading([]server.Disk) ([]server.Disk, error)
	Addresses() readdress.Facts
	Swap() (map[string][]redoubt.Extent, error)
	CheckBoot(context.Context, *config.Config, server.Description, bootcheck.Images) ([]bootcheck.Problem, error)

	OpenTracker() (server.Tracker, error)
	OpenDisk(server.Disk) (rounds.Device, error)
	Pause(ctx context.Context, devices []string, limit time.Duration) (release func() error, err error)
	Freeze(ctx context.Context, devices []string, limit time.Duration) (release func() error, err error)
	LastOverrun() hold.Overrun

	StopServices(context.Context) error
	StartServices(context.Context) error
	ServicesStopped() bool
	PowerOff(context.Context) error
	FenceOverridden() bool

	Close() error
}

// ThisComputer returns the computer that the process runs on.
func ThisComputer(runDir string) Computer {
	return linux{Holder: hold.New(server.MemoryDir(runDir)), runDir: runDir, surveyor: &readdress.Surveyor{}}
}

type linux struct {
	hardware.System
	*hold.Holder
	runDir   string
	surveyor *readdress.Surveyor
}

func (l linux) Addresses() readdress.Facts                  { return l.surveyor.Facts(time.Now()) }
func (l linux) OpenTracker() (server.Tracker, error)        { return track.Open(server.PinDir(l.runDir)) }
func (linux) OpenDisk(d server.Disk) (rounds.Device, error) { return rounds.OpenDirect(d) }
func (linux) StopServices(ctx context.Context) error        { return services.Stop(ctx) }
func (linux) StartServices(ctx context.Context) error       { return services.Start(ctx) }
func (linux) ServicesStopped() bool                         { return services.Stopped() }
func (linux) PowerOff(ctx context.Context) error            { return services.PowerOff(ctx) }
func (linux) FenceOverridden() bool                         { return services.FenceOverridden() }

func (l linux) Pause(ctx context.Context, devices []string, limit time.Duration) (func() error, error) {
	return l.Hold(ctx, hold.Pause, devices, limit)
}

func (l linux) Freeze(ctx context.Context, devices []string, limit time.Duration) (func() error, error) {
	unix.Sync() // writers wait while a freeze flushes the page cache
	return l.Hold(ctx, hold.Freeze, devices, limit)
}
