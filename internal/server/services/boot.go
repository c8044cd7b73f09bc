package services

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// BootFlag is the flag with which redoubtd runs the BootCheck. Its value is the data directory.
const BootFlag = "server-boot"

const (
	overrideParameter = "redoubt.fence=off"
	networkTimeout    = 30 * time.Second // for the network's units to start
	siteTimeout       = 30 * time.Second // for an answer, from then on
	readingTime       = 5 * time.Second  // for the message on the console
)

// FenceOverridden reports whether the kernel was started with redoubt.fence=off.
func FenceOverridden() bool {
	line, _ := os.ReadFile("/proc/cmdline") // without it, the fence applies
	return slices.Contains(strings.Fields(string(line)), overrideParameter)
}

// Computer is the part of hardware.System that the BootCheck uses.
type Computer interface {
	ID() (string, error)
	IsCopy() bool
}

// BootCheck keeps a server that has failed over from starting its services.
type BootCheck struct {
	DataDir  string
	Computer Computer
	Connect  func() (rpc.CallFunc, error) // prepares calls to the secondary site
	Console  io.Writer
}

// Run returns if the boot may continue, and powers off otherwise.
func (b BootCheck) Run(ctx context.Context) error {
	record, err := server.ReadRecord(b.DataDir)
	if record == nil || b.Computer.IsCopy() {
		return err
	}
	if err := requireInstalled(); err != nil {
		return err
	}
	// The unit can also be started on a running system, where fencing is the agent's job.
	if systemctl(ctx, "is-active", "sysinit.target") == nil {
		return nil
	}
	if FenceOverridden() {
		b.say("not checking for a failover, because of the kernel parameter %s", overrideParameter)
		return nil
	}
	if b.decide(record, b.ask(ctx, record)) {
		return nil
	}
	time.Sleep(readingTime)
	if err := systemctl(ctx, "poweroff", "--force"); err != nil {
		b.say("%s", errtext.Describe(err))
	} else {
		time.Sleep(time.Minute) // systemd ends this process; to return would continue the boot
	}
	unix.Sync()
	return unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}

// ask returns nil if the site does not answer.
func (b BootCheck) ask(ctx context.Context, record *server.Record) *server.SiteStatus {
	call, err := b.Connect()
	if err != nil {
		b.say("cannot ask the secondary site whether this server has failed over: %s", errtext.Describe(err))
		return nil
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	starting, started := context.WithTimeout(ctx, networkTimeout)
	defer started()
	go startNetwork(ctx, started)
	go func() {
		defer giveUp()
		<-starting.Done()
		_ = uptime.Sleep(ctx, siteTimeout) // an answer ends it early
	}()
	for {
		status, failure := server.AskSite(ctx, call, record.Group)
		if failure == nil {
			return &status
		}
		if err == nil || ctx.Err() == nil {
			err = failure
		}
		if uptime.Sleep(ctx, 500*time.Millisecond) != nil {
			b.say("the secondary site did not answer whether this server has failed over: %s", errtext.Describe(err))
			return nil
		}
	}
}

// decide reports whether the server may start its services. It stores the verdict for a boot at which
// the site does not answer.
func (b BootCheck) decide(record *server.Record, site *server.SiteStatus) (mayServe bool) {
	id, err := b.Computer.ID()
	if err != nil {
		b.say("assuming that the hardware has not changed: %s", errtext.Describe(err))
		id = record.Hardware
	}
	role := record.RoleOf(id, site)
	if fenced := !role.MayServe(); site != nil && fenced != record.Fenced {
		record.Fenced, record.Epoch = fenced, site.Epoch
		if err := record.Write(b.DataDir); err != nil {
			b.say("cannot store the answer of the secondary site: %s", errtext.Describe(err))
		}
	}
	switch {
	case role.MayServe():
		return true
	case role == server.Replaced:
		b.say("powering off, because the server %q has failed back to other hardware", record.Group)
	default:
		b.say("powering off, because the server %q has failed over to the secondary site", record.Group)
		b.say("to fail back, start this computer from the image that \"redoubt server rescue-image\" builds")
	}
	b.say("to start it anyway, with outdated data, disconnect its network and add the kernel parameter %s", overrideParameter)
	return false
}

func (b BootCheck) say(format string, args ...any) { fmt.Fprintf(b.Console, format+"\n", args...) }
