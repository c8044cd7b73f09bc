package services

import (
	"context"
	"slices"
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
	shuttingDown = slices.ContainsFunc(parseJobs(list, "start"), func(j job) bool { return j.unit == "shutdown.target" })
	busy = slices.ContainsFunc(parseJobs(list, "stop"), func(j job) bool {
		return j.running && j.unit != shutdownUnit && matches("*.service *.scope", j.unit)
	})
	return shuttingDown, busy
}
