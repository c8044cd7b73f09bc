package main

import (
	"context"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// feedWatchdog tells systemd that the process runs, twice in each WatchdogSec, if the
// unit has one: a daemon that is stopped or hangs may keep file systems frozen.
func feedWatchdog(ctx context.Context) {
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil || limit == 0 {
		return
	}
	for range uptime.NowAndEvery(ctx, limit/2) {
		// One that is not heard is followed by the next.
		_, _ = daemon.SdNotify(false, daemon.SdNotifyWatchdog)
	}
}
