package source

import (
	"errors"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestWhenAPassIsDue(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Now()
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixNano() }
	full := func(began, finished time.Duration) verifyState {
		return verifyState{FullSince: generation{1, ago(began)}, FullFinished: ago(finished)}
	}
	inEpoch1 := &compare.Record{At: redoubt.Position{Epoch: 1}}
	for name, tc := range map[string]struct {
		state verifyState
		last  *compare.Record
		every time.Duration
		kind  passKind
		wait  time.Duration
	}{
		"never verified":               {every: week, kind: passScheduled},
		"a period after it began":      {state: full(5*time.Hour, time.Hour), every: week, kind: passScheduled, wait: week - 5*time.Hour},
		"a slow pass is given a pause": {state: full(2*week, 0), every: week, kind: passScheduled, wait: week / 2},
		"the clock was set back":       {state: full(-week, -week), every: week, kind: passScheduled},
		"set back during the pass":     {state: full(-week, 0), every: week, kind: passScheduled},
		"new epoch":                    {state: full(0, 0), last: inEpoch1, every: week, kind: passQuick},
		"no schedule":                  {last: inEpoch1, kind: passScheduled, wait: verifyIdle},
		"no schedule, but a suspicion": {state: verifyState{Trust: trust.Group{}.Apply(trust.Report{Event: trust.SuspectedChange}, 1)}, kind: passQuick},
	} {
		v := &verifier{core: &core{host: &Config{Now: func() time.Time { return now }}}, state: tc.state, st: VerifyStatus{Last: tc.last}}
		v.enforce(GroupConfig{VerifyEvery: tc.every})
		if kind, wait := v.dueLocked(Role{Epoch: 2}); kind != tc.kind || wait != tc.wait {
			t.Errorf("%s: %s in %s, want %s in %s", name, kind, wait, tc.kind, tc.wait)
		}
	}
}

// Without a secondary no pass can finish, so the suspicion must stay and refuse a planned failover.
func TestSuspicionSurvivesARestart(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	if err := errors.Join(g.verify.report(trust.SuspectedChange, "a test says so", g.verify.allDisks()...), h.Close()); err != nil {
		t.Fatal(err)
	}
	h, g = openOne(t, cfg)
	defer h.Close()
	p := &planned{verify: g.verify, stopper: g.stopper, handleNewerEpoch: g.handleNewerEpoch}
	p.act(t.Context(), &ship.JobOrder{ID: 1, Step: "quiesce", Limit: int64(time.Minute)})
	if p.report == nil || p.report.What != ship.JobRefused || g.VerifyStatus().Suspicion != "a test says so" {
		t.Errorf("report %+v, status %+v", p.report, g.VerifyStatus())
	}
}

func TestPauseAfterAPart(t *testing.T) {
	for name, c := range map[string]struct{ took, allowed, want time.Duration }{
		"a fast part keeps to the spare rate": {time.Millisecond, time.Hour, 16 * time.Second},
		"a slow part rests longer":            {3 * time.Second, time.Hour, 2 * time.Minute},
		"the pass still ends in time":         {3 * time.Second, time.Minute, time.Minute},
	} {
		if got := newVerifyLimits().pause(32<<20, c.took, c.allowed); got != c.want {
			t.Errorf("%s: the pause is %v, want %v", name, got, c.want)
		}
	}
}
