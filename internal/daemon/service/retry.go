package service

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// retryFor calls ok until it returns true, for a limited time, and returns its last result. It
// keeps a check from failing on a daemon that is restarting, or on a report that is on its way.
func retryFor(ctx context.Context, limit time.Duration, ok func() bool) bool {
	for began := time.Now(); !ok(); {
		if time.Since(began) >= limit || uptime.Sleep(ctx, 250*time.Millisecond) != nil {
			return false
		}
	}
	return true
}
