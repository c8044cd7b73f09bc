package protect

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const poll = time.Second

func (h *Host) overdue(since time.Time) bool { return h.Timeout > 0 && time.Since(since) > h.Timeout }

// awaitDaemon returns the configuration of a daemon that may be restarting.
func (h *Host) awaitDaemon(ctx context.Context) (*adminv1.GetConfigResponse, error) {
	for began := time.Now(); ; {
		c, err := ask(ctx, h, h.Daemon.GetConfig, &adminv1.GetConfigRequest{})
		if !errors.Is(err, redoubt.ErrUnavailable) || h.overdue(began) || uptime.Sleep(ctx, poll) != nil {
			return c, err
		}
	}
}

// await waits until the agent is reading the disks or, with forPoint, until a recovery point has all of them.
func (h *Host) await(ctx context.Context, group redoubt.GroupID, forPoint bool) error {
	const op operation = "wait for the first copy"
	hint := "redoubtd keeps trying; for details, run redoubt status " + string(group)
	for working := time.Now(); ; {
		g, err := h.status(ctx, group)
		if err != nil {
			return err
		}
		done, total, joining := g.Copy.GetDoneBytes(), g.Copy.GetTotalBytes(), false
		for _, d := range g.Disks {
			if d.Joining != nil {
				done, total, joining = d.Joining.DoneBytes, d.Joining.TotalBytes, true
			}
		}
		started := g.Capture.GetLastSnapshot() != nil
		queued := slices.IndexFunc(g.Health.GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == health.FirstCopyWaits.Code })
		complete := g.State == states.Protected && !joining && g.Capture.GetNewestStored() != nil
		switch why, fix := obstacle(g, started || queued >= 0); {
		case g.Error != "":
			return op.refuse(redoubt.ErrFailed, g.Hint, "%s", g.Error)
		case why != "" && h.overdue(working):
			return op.refuse(redoubt.ErrUnavailable, cmp.Or(fix, hint), "%s", why)
		case why != "":
		case queued >= 0 && !forPoint:
			h.Warn(g.Health.Reasons[queued].Text)
			return nil
		case complete || !forPoint:
			return nil
		default:
			working = time.Now()
			h.Progress("first copy", done, total)
		}
		if err := uptime.Sleep(ctx, poll); err != nil {
			return &redoubt.Error{Op: string(op), Err: err, Hint: hint}
		}
	}
}

// obstacle says why a group makes no progress towards a recovery point, or "" if it does.
func obstacle(g *adminv1.Group, started bool) (why, hint string) {
	switch {
	case g.Capture.GetProblem() != "":
		return g.Capture.Problem, g.Capture.Hint
	case g.Machine.GetCritical() && !started:
		return g.Machine.Problem, g.Machine.Hint
	case !g.Link.GetConnected():
		return "the secondary site is not responding", ""
	case !slices.Contains([]string{states.InitialSync, states.Resyncing, states.Protected}, g.State):
		return "the group is in state " + g.State, ""
	case !started:
		return "redoubtd has not taken a snapshot yet", ""
	}
	return "", ""
}
