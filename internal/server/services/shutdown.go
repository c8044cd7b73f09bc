package services

import (
	"context"
	"slices"
	"strings"
	"time"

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
)

// AwaitApplications reports whether the system is shutting down. If so, it first waits until no other
// service is stopping. systemd cannot order a unit after all others, so this takes the place of that order.
func AwaitApplications(ctx context.Context) (shuttingDown bool) {
	ctx, cancel := context.WithTimeout(ctx, applicationsTimeout)
	defer cancel()
	for idle := 0; idle < 2; idle++ { // twice, because the next job may be about to start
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
	return shuttingDown
}

// readJobs interprets the output of "systemctl list-jobs".
func readJobs(list string) (shuttingDown, busy bool) {
	for line := range strings.Lines(list) {
		job := strings.Fields(line) // number, unit, type and state
		if len(job) < 4 {
			continue
		}
		shuttingDown = shuttingDown || job[1] == "shutdown.target" && job[2] == "start"
		busy = busy || matches("*.service *.scope", job[1]) && job[1] != shutdownUnit && slices.Equal(job[2:4], []string{"stop", "running"})
	}
	return shuttingDown, busy
}
