package services

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// StepFlag is the flag with which redoubtd runs a step of package reboot. The run directory and the data
// directory follow as arguments.
const StepFlag = "server-step"

const (
	shutdownUnit = "redoubt-server-shutdown.service"
	// applicationsTimeout bounds the wait for applications that have no limit of their own.
	applicationsTimeout = 10 * time.Minute
	jobPoll             = 500 * time.Millisecond
	syncTimeout         = 30 * time.Second
)

// AwaitApplications reports whether the system is shutting down. If so, it first waits until no other
// service is stopping. systemd cannot order a unit after all others, so this takes the place of that order.
// It then ends the containers. stopped is false if any application may still be running.
func AwaitApplications(ctx context.Context) (shuttingDown, stopped bool) {
	ctx, cancel := context.WithTimeout(ctx, applicationsTimeout)
	defer cancel()
	idle := 0
	for ; idle < 2; idle++ { // twice, because the next job may be about to start
		list, err := query(ctx, "list-jobs", "--no-legend", "--plain", "--full")
		if err != nil {
			break
		}
		var busy bool
		if shuttingDown, busy = readJobs(list); !shuttingDown {
			break
		} else if busy {
			idle = -1
		}
		_ = uptime.Sleep(ctx, jobPoll) // the next query fails too
	}
	if !shuttingDown {
		return false, false
	}
	err := endContainers(ctx)
	if err != nil {
		fmt.Println("the last recovery point may lack the last writes of containers:", errtext.Describe(err))
	}
	return true, idle == 2 && err == nil
}

// endContainers ends the processes that no job of the shutdown stops, such as those in runc's scopes, which
// have DefaultDependencies=no. systemd would end them only after the last recovery point. They get
// the same signals and the same time here, and the processes that systemd spares are spared.
func endContainers(ctx context.Context) error {
	timeout, err := query(ctx, "show", "--property=DefaultTimeoutStopUSec", "--value")
	if err != nil {
		return err
	}
	all, err := listUnits(ctx)
	if err != nil {
		return err
	}
	kept := all.keptAtShutdown(daemonUnit())
	exempt := func(p procfs.Proc, unit string) bool { return unit == "" || kept[unit] || isStorageDaemon(p) }
	if left, _ := signalApplications(exempt, 0); left != nil { // endProcesses reports the error
		syncAll()
	}
	return endProcesses(ctx, exempt, parseTimeout(timeout))
}

// syncAll flushes all file systems, as systemd does before its signals, because a container may serve
// the storage of another.
func syncAll() {
	done := make(chan struct{})
	go func() { unix.Sync(); close(done) }()
	select {
	case <-done:
	case <-time.After(syncTimeout):
	}
}

// isStorageDaemon reports whether a process has the mark of https://systemd.io/ROOT_STORAGE_DAEMONS.
func isStorageDaemon(p procfs.Proc) bool {
	args, _ := p.CmdLine() // it may have exited
	return len(args) > 0 && strings.HasPrefix(args[0], "@")
}

// parseTimeout reads a time such as "1min 30s". For "infinity", it returns one that the wait never reaches.
func parseTimeout(text string) time.Duration {
	d, err := time.ParseDuration(strings.NewReplacer("min", "m", " ", "", "\n", "").Replace(text))
	if err != nil || d == 0 {
		return applicationsTimeout
	}
	return d
}

// readJobs interprets the output of "systemctl list-jobs".
func readJobs(list string) (shuttingDown, busy bool) {
	shuttingDown = slices.ContainsFunc(parseJobs(list, "start"), func(j job) bool { return j.unit == "shutdown.target" })
	busy = slices.ContainsFunc(parseJobs(list, "stop"), func(j job) bool {
		return j.running && j.unit != shutdownUnit && matches("*.service *.scope", j.unit)
	})
	return shuttingDown, busy
}
