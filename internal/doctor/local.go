package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/oldpeer"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/version"
	"github.com/redoubt-dr/redoubt/internal/relay/tunnel"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

const (
	statusLimit = 5 * time.Second
	// ComputerLimit bounds a daemon's checks of its own computer, and SiteLimit those of a whole site.
	ComputerLimit = helloLimit + dialBackLimit + 2*grace
	SiteLimit     = ComputerLimit + 10*time.Second
)

// Visit is one run of "redoubt doctor".
type Visit struct {
	Daemon *admin.Client
	Site   bool // a node checks the whole site

	// ConfigPath is the daemon's configuration file, or empty if the daemon is on another computer
	// or its file is unknown. Config and ConfigErr are the result of loading the file.
	ConfigPath string
	Config     *config.Config
	ConfigErr  error

	// CheckGroups returns what keeps the host's groups from being opened, as joined errors.
	CheckGroups func(c *config.Config, except ...string) error
	Fstab       string // as in Computer
}

// Run returns the findings, and the daemon's status if it has answered.
func (v *Visit) Run(ctx context.Context) (Findings, *adminv1.GetStatusResponse) {
	var runner Runner
	ofFiles := make(chan Findings, 1)
	go func() { ofFiles <- runner.Run(ctx, v.fileChecks()...) }()

	limited, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	st, err := v.Daemon.GetStatus(limited, &adminv1.GetStatusRequest{})
	var own, reported Findings
	if err != nil {
		own = v.noAnswer(ctx, err)
	} else {
		own = slices.Concat(Passed(Daemon, "redoubtd has been running since %s", st.GetNode().GetStarted().AsTime().Format(time.RFC3339)), v.daemonVersion(ctx, st))
		if reported, err = v.diagnose(ctx); err != nil {
			own = slices.Concat(own, NotDiagnosed(err), FromStatus(st))
		}
	}
	if err != nil && v.Config != nil {
		own = append(own, runner.Run(ctx, v.withoutDaemon().Checks()...)...)
	}
	return slices.Concat(slices.Concat(own, <-ofFiles).On(v.name(st)), reported).Merged(), st
}

func (v *Visit) name(st *adminv1.GetStatusResponse) string {
	switch {
	case st != nil:
		return st.GetNode().GetName()
	case v.Config != nil:
		return v.Config.Name
	case v.ConfigPath == "":
		return v.Daemon.Target()
	}
	return "localhost"
}

func (v *Visit) diagnose(ctx context.Context) (Findings, error) {
	limit := ComputerLimit
	if v.Site {
		limit = SiteLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit+2*grace)
	defer cancel()
	r, err := v.Daemon.Diagnose(ctx, &adminv1.DiagnoseRequest{Site: v.Site})
	return r.GetFindings(), err
}

// NotDiagnosed describes a daemon that reports its status, but has not run its checks.
func NotDiagnosed(err error) Findings {
	return Found(Daemon, Problem, "redoubtd did not finish its checks: "+errtext.Describe(err), "read its log with journalctl -u redoubtd")
}

func (v *Visit) daemonVersion(ctx context.Context, st *adminv1.GetStatusResponse) Findings {
	running := st.GetNode().GetVersion()
	if socket, local := strings.CutPrefix(v.Daemon.Target(), "unix:"); local && running != version.String() {
		ctx, cancel := context.WithTimeout(ctx, statusLimit)
		defer cancel()
		if err := oldpeer.CheckRunning(ctx, socket, running); err != nil {
			return Failed(Versions, Problem, err, redoubt.Hint(err))
		}
	}
	if v.ConfigPath == "" || running == version.String() {
		return CompareVersions("redoubtd", running)
	}
	return Found(Versions, Warning, fmt.Sprintf("redoubtd runs version %s, but this command has version %s", running, version.String()),
		"if the package was upgraded, run systemctl reload redoubtd; see docs/guides/upgrade.md")
}

// noAnswer explains why the daemon has not reported its status.
func (v *Visit) noAnswer(ctx context.Context, err error) Findings {
	socket, local := strings.CutPrefix(v.Daemon.Target(), "unix:")
	switch {
	case errors.Is(err, context.DeadlineExceeded) && local:
		return Found(Daemon, Problem, fmt.Sprintf("redoubtd does not answer at %s within %s", socket, statusLimit),
			"run systemctl status redoubtd: it may still be starting. If it hangs, save its state with redoubt doctor --bundle, then run systemctl restart redoubtd")
	case !local || !errors.Is(err, redoubt.ErrUnavailable):
		return Failed(Daemon, Problem, err, "check the address, or run redoubt doctor on that computer")
	}
	out := Found(Daemon, Problem, "redoubtd is not running: nothing answers at "+socket,
		"fix any other problem in this list, and run systemctl start redoubtd; journalctl -u redoubtd -n 50 shows why it stopped")
	if v.Config != nil && portIsTaken(ctx, v.Config.Listen) {
		out = append(out, Found(Ports, Problem, "another program listens on "+v.Config.Listen+", so redoubtd cannot start", "find it with ss -ltnp, and stop it or change the listen setting")...)
	}
	return out
}

// portIsTaken connects to the address, because listening on it could make a starting daemon fail.
func portIsTaken(ctx context.Context, listen string) bool {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", listen)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// fileChecks say whether the daemon would start again, and what it cannot see from its sandbox.
func (v *Visit) fileChecks() []Check {
	if v.ConfigPath == "" {
		return nil
	}
	checks := []Check{{Name: Configuration, Subject: v.ConfigPath + " and its disks", Limit: 15 * time.Second, Run: v.configuration}}
	if _, err := os.Stat("/run/systemd/system"); err == nil && v.Config != nil && v.ConfigPath == config.DefaultPath {
		checks = append(checks, Check{Name: Daemon, Subject: "the systemd unit", Run: unitEnabled})
	}
	if v.Config != nil && v.Config.Source != nil {
		checks = append(checks, Check{Name: Tools, Subject: "the NBD driver", Run: nbdDriver})
	}
	return checks
}

func (v *Visit) configuration(context.Context) (out Findings) {
	const reference = "correct the file; docs/reference/configuration.md explains each key"
	faults, invalid := errors.AsType[config.Faults](v.ConfigErr)
	switch {
	case invalid:
		for _, f := range faults {
			fix := reference
			if f.Hint != "" {
				fix, f.Hint = f.Hint, ""
			}
			out = append(out, Found(Configuration, Problem, v.ConfigPath+": "+f.String(), fix)...)
		}
		return out
	case errors.Is(v.ConfigErr, redoubt.ErrNotFound):
		return Found(Configuration, Problem, v.ConfigPath+" does not exist", "set this computer up with redoubt site init or redoubt join TOKEN, or name the file with --config")
	case errors.Is(v.ConfigErr, fs.ErrPermission):
		return Found(Configuration, Problem, "cannot read "+v.ConfigPath+": permission denied", "run this command as root")
	case v.ConfigErr != nil:
		return Failed(Configuration, Problem, v.ConfigErr, reference)
	}
	for _, w := range v.Config.Warnings() {
		out = append(out, Found(Configuration, Warning, w, reference)...)
	}
	if joined, ok := v.CheckGroups(v.Config).(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			out = append(out, Failed(Configuration, Problem, err, "check that the group's disks and directories exist, and that their file systems are mounted")...)
		}
	}
	if len(out) == 0 {
		return Passed(Configuration, "%s is valid", v.ConfigPath)
	}
	return out
}

func unitEnabled(ctx context.Context) Findings {
	out, _ := exec.CommandContext(ctx, "systemctl", "is-enabled", "redoubtd.service").Output() // It fails for a disabled unit.
	if state := strings.TrimSpace(string(out)); state == "disabled" || state == "masked" {
		return Found(Daemon, Warning, "redoubtd.service is "+state+", so it does not start after a reboot", "run systemctl unmask redoubtd && systemctl enable redoubtd")
	}
	return nil
}

func nbdDriver(ctx context.Context) Findings {
	drivers, _ := os.ReadFile("/proc/devices") // Without it, modprobe decides.
	if strings.Contains(string(drivers), " nbd\n") || exec.CommandContext(ctx, "modprobe", "--dry-run", "nbd").Run() == nil {
		return Passed(Tools, "the kernel has the NBD driver")
	}
	return Found(Tools, Note, "the kernel has no NBD driver, so redoubt disk attach does not work; VMs do not need it", "install the kernel's modules, or use nbdfuse; see docs/guides/attach.md")
}

// withoutDaemon returns this computer as far as its configuration file describes it.
func (v *Visit) withoutDaemon() *Computer {
	cfg := v.Config
	c := &Computer{Config: cfg, Fstab: v.Fstab, Now: time.Now}
	var configured []string
	switch {
	case cfg.Target != nil:
		configured = slices.Clone(cfg.Target.Join)
		for _, n := range cfg.Target.Bootstrap {
			configured = append(configured, n.Address)
		}
	case cfg.Source != nil:
		configured = cfg.Source.Targets
		var dirs []string
		for _, g := range cfg.Source.Groups {
			dirs = append(dirs, g.Journal.Dir)
			for _, d := range g.Disks {
				dirs = append(dirs, ImageDirectory(d.Path)...)
			}
		}
		c.Directories = func() []string { return dirs }
	case cfg.Runner != nil:
		configured = cfg.Runner.Targets
	case cfg.Relay != nil:
		configured = cfg.Relay.Targets
	}
	cred, err := pki.Load(cfg.Identity)
	if err != nil { // The check of the certificate reports it.
		return c
	}
	ways := tunnel.NewHost(configured, netmux.Direct, cred, slog.New(slog.DiscardHandler))
	c.Nodes = NodesOf(cred, slices.DeleteFunc(slices.Clone(ways.Nodes()), func(addr string) bool {
		_, addr = netmux.Split(addr)
		return addr == cfg.Advertise
	}))
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return ways.Dial(ctx, addr, netmux.ProtoSite)
	}
	return c
}

// ImageDirectory returns the directory of an image file, or nothing for a block device.
func ImageDirectory(path string) []string {
	if path == "" || strings.HasPrefix(path, "/dev/") {
		return nil
	}
	return []string{filepath.Dir(path)}
}
