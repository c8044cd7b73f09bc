package service

import (
	"slices"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestAPeakOfLagStaysInItsPlaceForADay(t *testing.T) {
	const peak = 7 * time.Minute
	l := newLags()
	for now := time.Duration(0); now < 26*time.Hour; now += lagSample {
		groups := []*adminv1.Group{{Id: "shop", LagSeconds: new(0.5)}}
		if now == peak {
			groups = []*adminv1.Group{{Id: "shop", LagSeconds: new(90.0)}, {Id: "unknown"}}
		}
		l.record(now, groups)
		r, err := l.GetLagHistory(t.Context(), &adminv1.GetLagHistoryRequest{})
		if err != nil || len(r.Groups) != len(groups) || now == peak && slices.Max(r.Groups[1].LagSeconds) != lagUnknown {
			t.Fatalf("at %s: %v, %v", now, r, err)
		}
		line, step := r.Groups[0].LagSeconds, time.Duration(r.StepSeconds)*time.Second
		i := slices.Index(line, 90)
		switch age := now - peak; {
		case len(line) > lagSteps, slices.Contains(line, lagUnknown),
			age >= 0 && age <= 24*time.Hour && (i < 0 || (time.Duration(len(line)-1-i)*step-age).Abs() >= step),
			age > 25*time.Hour && i >= 0:
			t.Fatalf("at %s in steps of %s: %v", now, step, line)
		}
	}
}
