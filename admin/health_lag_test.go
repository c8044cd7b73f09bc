package admin

import (
	"slices"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestLagIsJudgedByTheRPOTarget(t *testing.T) {
	for _, c := range []struct {
		state       string
		target, lag float64
		want        string
	}{
		{"Protected", 10, 9.9, ""},
		{"Protected", 10, 10, HealthWarning},
		{"Protected", 10, 900, HealthCritical},
		{"Protected", 3600, 3599, ""},
		{"Protected", 3600, 7199, HealthWarning},
		{"Protected", 3600, 7200, HealthCritical},
		{"Paused", 10, 11, HealthWarning},
		{"Unprotected", 10, 11, ""},
		{"ReverseReplicating", 10, 11, HealthWarning},
	} {
		g := &adminv1.Group{State: c.state, RpoTargetSeconds: &c.target, LagSeconds: &c.lag}
		if c.state == "ReverseReplicating" {
			g.Role, g.Writer, g.LagSeconds, g.Reverse = "target", "target/t1", new(0.0), &adminv1.Reverse{Connected: true, LagSeconds: &c.lag}
		}
		got, reasons := "", Health(g, Beside{}).Reasons
		if i := slices.IndexFunc(reasons, func(r *adminv1.HealthReason) bool { return r.Code == "lag" }); i >= 0 {
			got = reasons[i].Level
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestHealthOfSnapshotCapture(t *testing.T) {
	for name, c := range map[string]struct {
		lag, target float64
		problem     string
		postponed   bool
		want        string
	}{
		"between two snapshots":     {lag: 3000, want: HealthNormal},
		"overdue":                   {lag: 3700, want: HealthWarning},
		"target below the interval": {lag: 3000, target: 60, want: HealthCritical},
		"postponed":                 {problem: "a backup is running", postponed: true, want: HealthWarning},
		"failing":                   {problem: "no space", want: HealthCritical},
	} {
		g := &adminv1.Group{State: "Protected", LagSeconds: &c.lag, RpoTargetSeconds: &c.target,
			Capture: &adminv1.Capture{IntervalSeconds: 3600, Problem: c.problem, Postponed: c.postponed}}
		if got := Health(g, Beside{}); got.Level != c.want {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}
