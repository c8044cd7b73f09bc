package boot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Machine is a system whose files can be changed until it boots. It is for one
// goroutine.
type Machine struct {
	Root    string // its files
	Network string // the path of a network namespace to boot in; empty: loopback only

	dir     string
	console string
	cgroup  cgroup
	nspawn  *exec.Cmd
	ended   chan struct{} // closed when it is off
	init    string        // its first process, as this host numbers it
}

// New makes a system whose changes lie in dir, on a file system that takes an
// overlay. The error wraps ErrNoSystem where there is no root or no container.
func New(ctx context.Context, dir string) (*Machine, error) {
	if os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: it takes root", ErrNoSystem)
	}
	for _, tool := range []string{"mmdebstrap", "systemd-nspawn", "nsenter"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNoSystem, err)
		}
	}
	lower, err := Root(ctx)
	if err != nil {
		return nil, err
	}
	m := &Machine{Root: filepath.Join(dir, "root"), dir: dir, console: filepath.Join(dir, "console")}
	upper, work := filepath.Join(dir, "upper"), filepath.Join(dir, "work")
	if err := errors.Join(os.Mkdir(m.Root, 0o755), os.Mkdir(upper, 0o755), os.Mkdir(work, 0o755)); err != nil {
		return nil, err
	}
	if err := unix.Mount("overlay", m.Root, "overlay", 0, "lowerdir="+lower+",upperdir="+upper+",workdir="+work); err != nil {
		return nil, fmt.Errorf("%w: overlay: %w", ErrNoSystem, err)
	}
	return m, nil
}

// PowerOn starts the system, and returns when systemd runs.
func (m *Machine) PowerOn(ctx context.Context) error {
	console, err := os.Create(m.console)
	if err != nil {
		return err
	}
	defer console.Close()
	if m.cgroup, err = newCgroup(); err != nil {
		return fmt.Errorf("%w: %w", ErrNoSystem, err)
	}
	group, err := os.Open(string(m.cgroup))
	if err != nil {
		return err
	}
	defer group.Close()
	network := "--private-network"
	if m.Network != "" {
		network = "--network-namespace-path=" + m.Network
	}
	nspawn := exec.Command("systemd-nspawn", "--directory="+m.Root, "--boot", "--keep-unit", "--register=no", "--console=pipe", network,
		"--capability=all", "--system-call-filter=bpf @mount", "--machine="+filepath.Base(string(m.cgroup)))
	nspawn.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1")
	nspawn.Stdout, nspawn.Stderr = console, console
	nspawn.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM} // it shuts the system down then
	nspawn.SysProcAttr.UseCgroupFD, nspawn.SysProcAttr.CgroupFD = true, int(group.Fd())
	if err := nspawn.Start(); err != nil {
		return err
	}
	m.nspawn, m.ended = nspawn, make(chan struct{})
	go func() { m.nspawn.Wait(); close(m.ended) }()
	for m.init == "" {
		if err := m.pause(ctx); err != nil {
			return err
		}
		m.init = m.first()
	}
	return nil
}

// Boot starts the system and returns when systemd has done what it wants at boot.
func (m *Machine) Boot(ctx context.Context) error {
	if err := m.PowerOn(ctx); err != nil {
		return err
	}
	for {
		out, _ := m.Run(ctx, "systemctl is-system-running --wait") // its exit code is that of the worst unit
		switch strings.TrimSpace(out) {
		case "running", "degraded":
			return nil
		}
		if err := m.pause(ctx); err != nil {
			return err
		}
	}
}

// first returns the container's first process, once it is systemd.
func (m *Machine) first() string {
	pid := strconv.Itoa(m.nspawn.Process.Pid)
	children, _ := os.ReadFile("/proc/" + pid + "/task/" + pid + "/children")
	for _, c := range strings.Fields(string(children)) {
		if comm, _ := os.ReadFile("/proc/" + c + "/comm"); bytes.Equal(comm, []byte("systemd\n")) {
			return c
		}
	}
	return ""
}

func (m *Machine) pause(ctx context.Context) error {
	select {
	case <-m.ended:
		return fmt.Errorf("%w: it ended:\n%s", ErrNoSystem, m.Console())
	case <-ctx.Done():
		return fmt.Errorf("boot: %w:\n%s", ctx.Err(), m.Console())
	case <-time.After(100 * time.Millisecond):
		return nil
	}
}

// Run has the system's shell run a line and returns what it prints; a status other
// than 0 is an error.
func (m *Machine) Run(ctx context.Context, line string) (string, error) {
	sh := exec.CommandContext(ctx, "nsenter", "-t", m.init, "-a", "sh", "-c", line)
	sh.Env = []string{"HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	out, err := sh.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("%s: %w: %s", line, err, out)
	}
	return string(out), nil
}

// Path returns how this host reaches a file or socket of the running system.
func (m *Machine) Path(name string) string { return filepath.Join("/proc", m.init, "root", name) }

// PowerOff shuts the system down in its own order. It can be booted again.
func (m *Machine) PowerOff(ctx context.Context) error {
	if err := m.nspawn.Process.Signal(syscall.SIGTERM); err != nil { // the power button
		return err
	}
	return m.AwaitOff(ctx)
}

// AwaitOff waits until the system has powered off. It can be booted again.
func (m *Machine) AwaitOff(ctx context.Context) error {
	for {
		select {
		case <-m.ended:
			m.nspawn, m.init = nil, ""
			m.cgroup.remove()
			return nil
		case <-ctx.Done():
			return fmt.Errorf("power off: %w:\n%s", ctx.Err(), m.Console())
		case <-time.After(time.Minute):
			m.killIfRedoubtHasStopped()
		}
	}
}

// killIfRedoubtHasStopped ends a container whose systemd hangs at the end of a shutdown. It leaves
// one alone in which redoubtd still runs, because that would hide a fault of the daemon.
func (m *Machine) killIfRedoubtHasStopped() {
	const noMatch = 1 // pgrep's exit code
	exit, failed := errors.AsType[*exec.ExitError](exec.Command("pgrep", "--ns", m.init, "--nslist", "pid", "--exact", "redoubtd").Run())
	if pid, err := strconv.Atoi(m.init); err == nil && failed && exit.ExitCode() == noMatch {
		_ = unix.Kill(pid, unix.SIGKILL) // it may just have ended
	}
}

// Console returns what the container has said so far.
func (m *Machine) Console() string {
	text, _ := os.ReadFile(m.console)
	return string(text)
}

// Close ends the system, whatever it does, and takes its files away.
func (m *Machine) Close() error {
	if m.nspawn != nil {
		if pid, err := strconv.Atoi(m.init); err == nil {
			_ = unix.Kill(pid, unix.SIGKILL) // and with it all that runs there
		}
		force := time.AfterFunc(10*time.Second, func() { _ = m.nspawn.Process.Kill() })
		<-m.ended
		force.Stop()
		m.cgroup.remove()
	}
	if err := unix.Unmount(m.Root, unix.MNT_DETACH); err != nil {
		return fmt.Errorf("unmount %s: %w", m.Root, err)
	}
	return os.RemoveAll(m.dir)
}
