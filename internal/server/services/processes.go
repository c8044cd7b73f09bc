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

// killTimeout is how long processes have to exit after each signal.
const killTimeout = 10 * time.Second

// endProcesses ends the applications that stopping their units has left running.
func endProcesses(ctx context.Context, kept map[string]bool) error {
	left, err := signalApplications(kept, unix.SIGTERM)
	for start := time.Now(); err == nil && len(left) > 0; {
		var signal unix.Signal // 0 only finds the processes
		switch waited := time.Since(start); {
		case waited > 2*killTimeout:
			return fmt.Errorf("the processes %v do not exit", left)
		case waited > killTimeout:
			signal = unix.SIGKILL
		}
		if uptime.Sleep(ctx, 100*time.Millisecond) != nil {
			return ctx.Err()
		}
		left, err = signalApplications(kept, signal)
	}
	return err
}

// signalApplications signals the processes outside the infrastructure and the kept units, and returns their IDs.
func signalApplications(kept map[string]bool, signal unix.Signal) (pids []int, failed error) {
	all, failed := procfs.AllProcs()
	for _, p := range all {
		switch found, err := isApplication(p, kept); {
		case errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH): // it has exited
		case err != nil:
			failed = err
		case found && unix.Kill(p.PID, signal) != unix.ESRCH:
			pids = append(pids, p.PID)
		}
	}
	return pids, failed
}

func isApplication(p procfs.Proc, kept map[string]bool) (bool, error) {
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
	return p.PID != os.Getpid() && !kept[name] && !isInfrastructure(name), err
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
