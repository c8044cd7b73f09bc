package source

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/capture"
)

// busyWait is about how long a planned failover waits for a stopped machine that is busy.
const busyWait = 30 * time.Second

// lastCut captures a machine that a planned failover has shut down. The shutdown loses the bitmaps,
// so this compares whole disks. It runs in the background, because the secondary site and the tenant
// both give up on a failover that they hear nothing of.
type lastCut struct {
	job    uint64
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid when done is closed
}

func (k *capturedKind) readLastWrites(ctx context.Context, job uint64) (done bool, err error) {
	l := &k.lastCut
	if l.job != job {
		k.cancelLastRead()
		ctx, l.cancel = context.WithCancel(ctx)
		l.job, l.done = job, make(chan struct{})
		go func() {
			defer close(l.done)
			l.err = k.cutUntilPoint(ctx)
		}()
	}
	if !isClosed(l.done) {
		return false, nil
	}
	return true, l.err
}

func (k *capturedKind) cancelLastRead() {
	if l := &k.lastCut; l.job != 0 {
		l.cancel()
		<-l.done
		l.job = 0
	}
}

// cutUntilPoint takes cuts until one becomes a recovery point, or cutTries in a row have failed.
func (c *capturer) cutUntilPoint(ctx context.Context) error {
	for failures := 0; ; {
		err, pause := c.point(ctx, cutSteps{}), stopPoll
		switch {
		case errors.Is(err, errUnfinished):
			failures = 0
		case errors.Is(err, capture.ErrBusy): // it stays so if the VM runs on another host
			failures, pause = failures+1, busyWait/cutTries
		case errors.Is(err, errSiteBusy): // the site ends a job that makes no progress
			pause = cutRest
		case !errors.Is(err, errWaiting):
			failures, pause = failures+1, cutRest
		}
		if err == nil || failures == cutTries || uptime.Sleep(ctx, pause) != nil {
			return err
		}
	}
}
