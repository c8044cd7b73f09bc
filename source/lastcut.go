package source

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/capture"
	"github.com/redoubt-dr/redoubt/ship"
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

// poll starts the capture for a job, and reports whether it has finished.
func (l *lastCut) poll(ctx context.Context, c *capturer, job uint64) (finished bool, err error) {
	if l.job != job {
		l.stop()
		ctx, l.cancel = context.WithCancel(ctx)
		l.job, l.done = job, make(chan struct{})
		go func() {
			defer close(l.done)
			l.err = c.cutUntilPoint(ctx)
		}()
	}
	if !isClosed(l.done) {
		return false, nil
	}
	return true, l.err
}

func (l *lastCut) stop() {
	if l.job != 0 {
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

// describeProgress makes a progress report count the bytes of the disks, while they are being read.
func (c *capturer) describeProgress(r *ship.JobReport) {
	st, size := c.status(), c.copy.size()
	if st.Pending+st.Unscanned == 0 && st.Err == nil {
		return
	}
	r.Acked, r.Head = redoubt.LSN(size-min(size, st.Pending+st.Unscanned)), redoubt.LSN(size)
	r.Hint = "the host is comparing the VM's disks with the secondary site"
	if st.Err != nil && !errors.Is(st.Err, errWaiting) {
		r.Hint = clip("the host cannot take a snapshot of the VM yet: " + st.Err.Error())
	}
}
