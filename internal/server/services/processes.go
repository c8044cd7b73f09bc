package services

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// killTimeout is how long processes have to exit after SIGKILL and, in a planned failover, after SIGTERM.
const killTimeout = 10 * time.Second

// An exemption reports whether a process, which is in the given unit, must keep running.
type exemption func(p procfs.Proc, unit string) bool

func inUnits(kept map[string]bool) exemption {
	return func(_ procfs.Proc, unit string) bool { return kept[unit] }
}

// endProcesses ends the applications that stopping their units has left running. It kills those that
// have not exited after the grace period.
func endProcesses(ctx context.Context, exempt exemption, grace time.Duration) error {
	left, err := signalApplications(exempt, unix.SIGTERM)
	for start := time.Now(); err == nil && len(left) > 0; {
		var signal unix.Signal // 0 only finds the processes
		switch waited := time.Since(start); {
		case waited > grace+killTimeout:
			return fmt.Errorf("the processes %v do not exit", left)
		case waited > grace:
			signal = unix.SIGKILL
		}
		if uptime.Sleep(ctx, 100*time.Millisecond) != nil {
			return ctx.Err()
		}
		left, err = signalApplications(exempt, signal)
	}
	return err
}

// signalApplications signals the processes that are neither infrastructure nor exempt, and returns their IDs.
func signalApplications(exempt exemption, signal unix.Signal) (pids []int, failed error) {
	all, failed := procfs.AllProcs()
	for _, p := range all {
		switch found, err := isApplication(p, exempt); {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH): // it has exited
		case err != nil:
			failed = err
		case found && send(p, signal) != unix.ESRCH:
			pids = append(pids, p.PID)
		}
	}
	return pids, failed
}

// send signals a process. Like systemd at the end of a shutdown, it follows SIGTERM with SIGHUP if the
// process has a terminal, because a shell ignores SIGTERM, and with SIGCONT, because it may be stopped.
func send(p procfs.Proc, signal unix.Signal) error {
	if err := unix.Kill(p.PID, signal); err != nil || signal != unix.SIGTERM {
		return err
	}
	if stat, err := p.Stat(); err == nil && stat.TTY != 0 {
		_ = unix.Kill(p.PID, unix.SIGHUP) // it may have exited
	}
	return unix.Kill(p.PID, unix.SIGCONT)
}

func isApplication(p procfs.Proc, exempt exemption) (bool, error) {
	const kernelThread = 0x00200000 // PF_KTHREAD
	const kthreadd = 2              // the parent of the kernel's helper programs
	stat, err := p.Stat()
	exited := stat.State == "Z" && stat.NumThreads <= 1
	ofSystem := stat.Flags&kernelThread != 0 || stat.PPID == 0 || stat.PPID == kthreadd
	if err != nil || exited || ofSystem {
		return false, err
	}
	groups, err := p.Cgroups()
	name := unitOf(groups)
	return p.PID != os.Getpid() && !isInfrastructure(name) && !exempt(p, name), err
}

// unitOf returns the system's unit that contains a process with these control groups, or "".
func unitOf(groups []procfs.Cgroup) string {
	for _, g := range groups {
		if g.HierarchyID != 0 && strings.Join(g.Controllers, ",") != "name=systemd" {
			continue
		}
		for name := range strings.SplitSeq(g.Path, "/") {
			if name != "" && !strings.HasSuffix(name, ".slice") {
				return strings.TrimPrefix(name, "_") // systemd escapes names that the kernel uses
			}
		}
	}
	return ""
}
