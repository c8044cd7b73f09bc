package services

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// All state of a stop is in /run, so it outlasts the daemon but not a reboot.
const (
	// stoppedList names the units to start again. It exists from before the first change until Start has finished.
	stoppedList = "/run/redoubt-server.stopped"
	// blockDropIn keeps all units of a type from starting. A unit's own drop-in of that name replaces it.
	blockDropIn = "zz-redoubt-stopped.conf"
	// These targets stop or start all units in one transaction, which systemd puts in order.
	stopTarget  = "redoubt-server-stop.target"
	startTarget = "redoubt-server-start.target"
)

// stopPasses limits how often Stop looks for units that have started in the meantime.
const stopPasses = 4

// Stopped reports whether Stop has begun, and Start has not undone it. Only the result of Stop says
// that all applications have stopped.
func Stopped() bool { return exists(stoppedList) }

// Stop stops all applications, containers and login sessions, keeps them from starting, and flushes the
// file systems. The daemon, the units that it wants, the network and the storage keep running. Stop may be
// repeated. Call Start to undo it, also after an error, but not concurrently.
func Stop(ctx context.Context) error {
	if err := requireInstalled(); err != nil {
		return err
	}
	kept, err := stopUnits(ctx)
	if err == nil {
		err = endProcesses(ctx, inUnits(kept), killTimeout)
	}
	if err != nil {
		return &redoubt.Error{Op: "stop the server's applications", Err: err, Hint: "stop them on the server by hand, and try again"}
	}
	unix.Sync()
	return nil
}

func stopUnits(ctx context.Context) (kept map[string]bool, err error) {
	for pass := 0; ; pass++ {
		all, err := listUnits(ctx)
		if err != nil {
			return nil, err
		}
		kept = all.kept(daemonUnit())
		stop, restart := all.applications(kept)
		switch {
		case pass > 0 && len(stop) == 0:
			return kept, nil
		case pass == stopPasses:
			return nil, fmt.Errorf("these units are still active: %s", strings.Join(stop, ", "))
		}
		if err := remember(restart); err != nil {
			return nil, err
		}
		if err := blockAllBut(kept); err != nil {
			return nil, err
		}
		// As in a shutdown, a request to start a unit must not cancel its stop.
		if err := runTarget(ctx, stopTarget, "Conflicts", stop, "replace-irreversibly"); err != nil {
			return nil, err
		}
	}
}

// remember adds units to stoppedList.
func remember(names []string) error {
	earlier, err := os.ReadFile(stoppedList)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	names = append(strings.Fields(string(earlier)), names...)
	slices.Sort(names)
	return vfs.WriteAtomic(vfs.OS, stoppedList, []byte(strings.Join(slices.Compact(names), "\n")))
}

func blockAllBut(kept map[string]bool) (err error) {
	write := func(name, text string) {
		err = errors.Join(err, writeUnit(filepath.Join(runtimeUnitDir, name+".d", blockDropIn), "[Unit]\n"+text))
	}
	write("systemd-.service", "") // a prefix, which includes the services that reboot and power off
	write("redoubt-server-hold@.service", "")
	for _, kind := range []string{"service", "socket", "timer", "path"} {
		for name := range kept {
			if filepath.Ext(name) == "."+kind {
				write(name, "")
			}
		}
		write(kind, "ConditionPathExists=!"+stoppedList+"\n")
	}
	return err
}

// runTarget starts a target that has the given dependency on the units, and waits for their jobs.
func runTarget(ctx context.Context, target, dependency string, names []string, jobMode string) error {
	text := "[Unit]\nDefaultDependencies=no\nStopWhenUnneeded=yes\n"
	for _, name := range names {
		text += fmt.Sprintf("%s=%s\nAfter=%[2]s\n", dependency, name)
	}
	if err := writeUnit(filepath.Join(runtimeUnitDir, target), text); err != nil {
		return err
	}
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	return systemctl(ctx, "start", "--job-mode="+jobMode, target)
}

// Start starts the units that Stop has stopped, if any. It does not bring back login sessions and other
// transient units. A unit that fails is reported once, and the server then no longer counts as stopped.
func Start(ctx context.Context) error {
	if !Stopped() {
		return nil
	}
	if err := startUnits(ctx); err != nil {
		return &redoubt.Error{Op: "start the server's applications", Err: err, Hint: "run systemctl --failed on the server, or restart the server"}
	}
	return nil
}

func startUnits(ctx context.Context) error {
	list, err := os.ReadFile(stoppedList)
	if err != nil {
		return err
	}
	names := strings.Fields(string(list))
	// The jobs of an interrupted Stop cannot be replaced, so they must finish first.
	if jobs, err := listJobs(ctx); err != nil {
		return err
	} else if slices.ContainsFunc(jobs, func(j job) bool { return j.unit == stopTarget }) {
		if err := systemctl(ctx, "start", stopTarget); err != nil {
			return err
		}
	}
	blocks, _ := filepath.Glob(filepath.Join(runtimeUnitDir, "*.d", blockDropIn)) // the pattern is valid
	if err := removeUnits(append(blocks, filepath.Join(runtimeUnitDir, stopTarget))...); err != nil {
		return err
	}
	if err := runTarget(ctx, startTarget, "Wants", names, "replace"); err != nil {
		return err
	}
	all, err := listUnits(ctx)
	if err != nil {
		return err
	}
	if failed := slices.DeleteFunc(names, func(name string) bool { return all[name]["ActiveState"] != "failed" }); len(failed) > 0 {
		err = fmt.Errorf("these units have failed: %s", strings.Join(failed, ", "))
	}
	return errors.Join(err, removeUnits(filepath.Join(runtimeUnitDir, startTarget)), os.Remove(stoppedList))
}

// PowerOff fences the server. It kills the applications, because they could go on serving during an
// orderly shutdown. systemd then ends the other processes, unmounts the file systems and powers off.
func PowerOff(ctx context.Context) error {
	if err := requireInstalled(); err != nil {
		return err
	}
	kill := func() { _, _ = signalApplications(inUnits(map[string]bool{daemonUnit(): true}), unix.SIGKILL) } // systemd ends those that this misses
	kill()
	defer kill() // systemd restarts services until it gets the request
	return systemctl(ctx, "poweroff", "--force")
}
