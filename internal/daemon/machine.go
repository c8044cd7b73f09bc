// Package daemon opens the roles of a configuration, connects them and closes them again.
// What concerns the process as a whole, such as flags and scheduler settings, is in
// cmd/redoubtd.
package daemon

import (
	"context"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/handover"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
	"github.com/redoubt-dr/redoubt/source"
)

// Machine is what a daemon uses of the computer that it runs on, apart from the paths in
// its configuration. All fields but Fstab, Tenant, Server, VCenter, ShareAgent and Problems are required.
type Machine struct {
	Dial        netmux.Way
	ListenTCP   func(addr string) (net.Listener, error)
	ListenAdmin func(path string) (net.Listener, error) // a socket that only the owner may use
	ListenNBD   func(path string) (net.Listener, error)

	Now    func() time.Time     // dates writes and recovery points
	Uptime func() time.Duration // a clock that cannot be set

	StateDir string // for what must be found while data_dir is not mounted
	Fstab    string // the table of file systems; empty if there is none

	ShardFileSize int64 // how much space a node reserves for shards at a time; 0 selects the default

	// Tenant replaces libvirt. For a group with snapshot capture, its result must implement
	// capture.Machine. It may return nil for other groups.
	Tenant func(redoubt.GroupID, source.Premises) source.Tenant
	// Server returns the computer as the agent of a protected server sees it.
	Server func(runDir string) agent.Computer
	// VCenter replaces the client that runs redoubt-vcenter.
	VCenter func(vcenter.Client) guests.API
	// ShareAgent replaces the socket of the iSCSI agent.
	ShareAgent string
	// Problems lets a simulation add health reasons to a group, or to the daemon if the ID is empty.
	Problems func(redoubt.GroupID) []health.Reason

	rescue func(context.Context, *sourceRole) // set in a rescue system; it runs once the daemon is ready
}

const demoStateEnv = "REDOUBT_DEMO_STATE"

// warnOfTestSwitches logs each variable of the environment that is meant only for tests and demos.
func warnOfTestSwitches(log *slog.Logger) {
	for _, s := range []struct{ variable, effect string }{
		{crashpoint.Env, "redoubtd will kill itself at this point"},
		{crashpoint.EnvFile, "redoubtd will kill itself at the point that this file names"},
		{crashpoint.EnvStop, "redoubtd will freeze at this point"},
		{demoStateEnv, "redoubtd keeps its records of devices and groups in this directory, and uses small shard files"},
		{shareAgentEnv, "redoubtd sends its iSCSI shares and their secrets to this socket"},
	} {
		if value := os.Getenv(s.variable); value != "" {
			log.Warn("a test switch is set; do not use it in production", "variable", s.variable, "value", value, "effect", s.effect)
		}
	}
}

// thisMachine returns the computer that the process runs on.
func thisMachine() Machine {
	m := Machine{
		Dial: netmux.Direct, ListenTCP: netmux.ListenTCP, ListenAdmin: admin.ListenUnix, ListenNBD: blockdev.ListenUnix,
		Now: time.Now, Uptime: uptime.Now,
		StateDir: groups.StateDir, Fstab: groups.Fstab, Server: agent.ThisComputer, ShareAgent: os.Getenv(shareAgentEnv),
	}
	// The daemons of "redoubt demo --console" keep everything in one directory, which may be in memory.
	if dir := os.Getenv(demoStateEnv); dir != "" {
		m.StateDir, m.ShardFileSize = dir, 16<<20
	}
	return m
}

// Run runs a daemon on m until ctx is done or a fatal error occurs. It handles no signals,
// so one process can run several daemons. If the shutdown hangs, the daemon goes offline instead of
// exiting, and Run returns only when the daemon has closed its files.
func Run(ctx context.Context, m Machine, cfg *config.Config, log *slog.Logger) error {
	_, err := serve(&Process{machine: m, end: ctx}, cfg, log, &handover.Inherited{})
	return err
}
