package admin

import (
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/timeline"
)

// LagLimits returns the replication lags from which a group's health is Warning and Critical.
// The first is the group's RPO target, or one minute if no policy sets a target. With snapshot
// capture, that minute begins when the next snapshot is due.
func LagLimits(g *adminv1.Group) (warning, critical time.Duration) {
	warning = lagWarning + fromSeconds(g.GetCapture().GetIntervalSeconds())
	if g.GetRpoTargetSeconds() > 0 {
		warning = fromSeconds(g.GetRpoTargetSeconds())
	}
	return warning, max(lagCritical, 2*warning)
}

func fromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// lag reports a replication lag beyond the group's limits. A target that a policy has set also
// holds while replication is paused, and for reverse replication.
func (h *assessment) lag() {
	g := h.g
	lag, hasTarget := fromSeconds(g.GetLagSeconds()), g.GetRpoTargetSeconds() > 0
	if reverse, _ := RPO(g); hasTarget && reverse != nil {
		lag = max(lag, fromSeconds(*reverse))
	}
	applies := h.ships() || hasTarget && g.GetState() == states.Paused
	oldest := "the oldest unreplicated write"
	if g.GetCapture() != nil {
		oldest = "the newest replicated snapshot"
	}
	age := lag.Round(time.Second).String()
	if g.GetCapture() != nil && g.Capture.NewestStored == nil { // the host may only know when it started
		age = "at least " + age
	}
	switch warning, critical := LagLimits(g); {
	case !applies || lag < warning:
	case hasTarget:
		h.add(health.LagOverTarget.New(timeline.FormatSpan(warning), oldest, age).WithHint(h.limitHint()).CriticalIf(lag >= critical))
	default:
		h.add(health.Lag.New(oldest, age).WithHint(h.limitHint()).CriticalIf(lag >= critical))
	}
}
