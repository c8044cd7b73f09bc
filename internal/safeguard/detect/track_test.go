package detect

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestTheCleanPointPrecedesASlowOnset(t *testing.T) {
	leased := map[redoubt.LSN]bool{}
	tr := &track{lease: func(p redoubt.Position) func() {
		leased[p.LSN] = true
		return func() { delete(leased, p.LSN) }
	}}
	now := time.Unix(1e9, 0)
	tr.moveTo(redoubt.Position{Epoch: 1, LSN: 1}, now)
	write := func(windows int, files float64) { // Each window has one write.
		for range windows {
			now = now.Add(interval)
			tr.expire(now)
			p := redoubt.Position{Epoch: 1, LSN: tr.Examined.LSN + 1}
			tr.record(estimate{Evidence: suspicion.Evidence{Files: files}}, p, p, now)
		}
	}
	write(99, 0)
	write(200, 2)
	if !tr.level(now).Exceeds(tr.limit(nil, now)) {
		t.Errorf("level %+v is within the limit", tr.level(now))
	}
	if e := tr.Episode; e.Onset.LSN != 101 || e.Clean.LSN != 101-1-redoubt.LSN(margin/interval)+1 || !leased[e.Clean.LSN] || len(leased) > 8 {
		t.Errorf("episode %+v with the leases %v", e, leased)
	}
	tr.expire(now.Add(time.Hour))
	if got := slices.Collect(maps.Keys(leased)); tr.inEpisode() || !slices.Equal(got, []redoubt.LSN{300}) {
		t.Errorf("an hour later: episode %+v with the leases %v", tr.Episode, got)
	}
}

func TestAnAttackCannotTrainTheBaseline(t *testing.T) {
	var p progress
	now := time.Unix(1e9, 0)
	live := func(hours int, files float64, suspected bool) float64 {
		for range hours {
			now = now.Add(time.Hour)
			p.Baseline.learn(suspicion.Evidence{Files: files}, suspected, now)
		}
		return p.limit(nil, now).Files
	}
	if got := live(40, 90, false); got != minFilesLimit {
		t.Errorf("the limit is %v before a whole day has confirmed the level", got)
	}
	live(1, 500, true)
	if got := live(72, 0, false); got != minFilesLimit {
		t.Errorf("the limit is %v after the days before an attack", got)
	}
	if got := live(72, 60, false); got != 60*usualFactor {
		t.Errorf("the limit is %v after three ordinary days", got)
	}
	for range 30 {
		live(24, p.limit(nil, now).Files-1, false)
	}
	if got := live(0, 0, false); got != minFilesLimit*usualFactor {
		t.Errorf("the limit is %v after a month just below it", got)
	}
	closed := suspicion.List{
		{State: suspicion.Dismissed, Closed: now, Peak: suspicion.Evidence{Files: 1000}},
		{State: suspicion.Resolved, Closed: now, Peak: suspicion.Evidence{Files: 5000}},
	}
	if got, later := p.limit(closed, now).Files, p.limit(closed, now.Add(91*timeline.Day)).Files; got != 2000 || later != 300 {
		t.Errorf("the limit is %v after a false alarm, and %v three months later", got, later)
	}
}

func TestALaterSkipKeepsTheEarlierOne(t *testing.T) {
	tr := &track{lease: func(redoubt.Position) func() { return nil }}
	for _, first := range []redoubt.LSN{10, 50, 30} { // The last follows a failover to an earlier point.
		tr.skip(first, redoubt.Position{Epoch: 1, LSN: first + 5}, time.Time{})
	}
	if want := (Skipped{First: 10, Last: 55}); tr.Skipped != want {
		t.Errorf("got %q, want %q", tr.Skipped, want)
	}
}
