package main

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// work is how far the long-running work of a group is. The unit depends on its kind.
type work struct {
	kind        string
	done, total uint64
}

func workOf(g *adminv1.Group) work {
	switch r, j := g.GetReverse(), g.GetJob(); {
	case r.GetProof().GetProven() == nil && r.GetProof().GetAllBlocks() > 0:
		return work{"comparison " + r.Proof.Step, r.Proof.DoneBlocks, r.Proof.AllBlocks}
	case r != nil && !r.InSync && r.BytesCopied < r.BytesToCopy:
		return work{"reverse replication", r.BytesCopied, r.BytesToCopy}
	case j != nil:
		return work{"step " + j.Step, j.Done, j.Total}
	case g.GetCopy() != nil && !g.Copy.Complete:
		return work{"copy", g.Copy.DoneBytes, g.Copy.TotalBytes}
	case g.GetVerify().GetRunning():
		return work{"verification", g.Verify.DoneBlocks, g.Verify.AllBlocks}
	}
	return work{}
}

// estimateAfter is how long work is watched before its end is estimated.
const estimateAfter = 10 * time.Second

// estimator predicts the end of work from its mean rate.
type estimator struct {
	first work
	since time.Time
}

// left returns 0 if there is no estimate.
func (e *estimator) left(w work, now time.Time) time.Duration {
	if w.kind != e.first.kind || w.done < e.first.done || e.since.IsZero() {
		e.first, e.since = w, now
	}
	watched := now.Sub(e.since)
	if watched < estimateAfter || w.done == e.first.done || w.done >= w.total {
		return 0
	}
	seconds := watched.Seconds() * float64(w.total-w.done) / float64(w.done-e.first.done)
	return time.Duration(min(seconds, 1e9)) * time.Second
}

type statusCall func(context.Context, *adminv1.GetStatusRequest) (*adminv1.GetStatusResponse, error)

// whileProgressing returns a context that ends when the group's work has stood still for the
// limit. Its cause is then a *redoubt.Error that wraps context.DeadlineExceeded.
func whileProgressing(ctx context.Context, group string, limit time.Duration, status statusCall) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stalled := time.AfterFunc(limit, func() {
		cancel(&redoubt.Error{Op: "wait for the job of group", Object: group, Err: fmt.Errorf("it has made no progress for %v: %w", limit, context.DeadlineExceeded),
			Hint: "the job continues; to see what it waits for, run redoubt job show " + group})
	})
	go func() {
		defer stalled.Stop()
		var last work
		for range uptime.Every(ctx, limit/20) {
			st, _ := status(ctx, &adminv1.GetStatusRequest{Group: group}) // No answer is no progress.
			for _, g := range st.GetGroups() {
				if w := workOf(g); w != last {
					last = w
					stalled.Reset(limit)
				}
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}
