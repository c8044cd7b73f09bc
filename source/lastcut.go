package source

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

// busyWait is about how long a planned failover waits for a machine that is busy.
const busyWait = 30 * time.Second

// jobCut takes cuts for a planned failover. They may have to compare whole disks, so they run in the
// background: the secondary site and the tenant both give up on a failover that they hear nothing of.
type jobCut struct {
	job    uint64
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid when done is closed
}

// poll starts c.cutUntilPoint once for each job, and returns its result.
func (l *jobCut) poll(ctx context.Context, job uint64, c *capturer, giveUp func(error) bool) (done bool, err error) {
	if l.job != job {
		l.stop()
		ctx, l.cancel = context.WithCancel(ctx)
		l.job, l.done = job, make(chan struct{})
		go func() {
			defer close(l.done)
			l.err = c.cutUntilPoint(ctx, giveUp)
		}()
	}
	if !isClosed(l.done) {
		return false, nil
	}
	return true, l.err
}

func (l *jobCut) stop() {
	if l.job != 0 {
		l.cancel()
		<-l.done
		l.job = 0
	}
}

// readAhead makes a recovery point while the guest still runs. The last one may be a day old, and only
// a cut shows whether the disks must be compared. It fails if another program's job lasts, which
// the shutdown would end. Other failures are left to readLastWrites.
func (k *capturedKind) readAhead(ctx context.Context, job uint64) (done bool, err error) {
	if k.cfg.Server {
		return true, nil
	}
	done, err = k.earlyCut.poll(ctx, job, k.capturer, func(err error) bool {
		return !slices.ContainsFunc([]error{errUnfinished, errWaiting, errSiteBusy, capture.ErrOtherJob}, func(e error) bool { return errors.Is(err, e) })
	})
	if !errors.Is(err, capture.ErrOtherJob) {
		return done, nil
	}
	return done, &redoubt.Error{Op: "shut down the VM of group", Object: string(k.cfg.Name), Err: err,
		Hint: "wait for that job, or end it (libvirt: virsh domjobabort or virsh blockjob --abort; Proxmox: stop its task); then repeat the failover"}
}

func (k *capturedKind) readLastWrites(ctx context.Context, job uint64) (done bool, err error) {
	return k.lastCut.poll(ctx, job, k.capturer, neverGiveUp)
}

func (k *capturedKind) cancelLastRead() {
	k.earlyCut.stop()
	k.lastCut.stop()
}

// cutUntilPoint takes cuts until one becomes a recovery point, cutTries in a row have failed, or
// giveUp returns true for the error of one.
func (c *capturer) cutUntilPoint(ctx context.Context, giveUp func(error) bool) error {
	for failures := 0; ; {
		err, pause := c.point(ctx, cutSteps{}), stopPoll
		switch {
		case errors.Is(err, errUnfinished):
			failures = 0
		case errors.Is(err, capture.ErrBusy): // it stays so if the VM runs on another host
			failures, pause = failures+1, busyWait/(cutTries-1)
		case errors.Is(err, errSiteBusy): // the site ends a job that makes no progress
			pause = cutRest
		case !errors.Is(err, errWaiting):
			failures, pause = failures+1, cutRest
		}
		if over := err == nil || failures == cutTries || giveUp(err); over || uptime.Sleep(ctx, pause) != nil {
			return err
		}
	}
}

func neverGiveUp(error) bool { return false }
