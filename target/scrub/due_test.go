package scrub

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A clock that went ten years ahead, and back, costs a pass at most: it does not
// end the scrub for ten years.
func TestDueAfterAClockWasSetBack(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		what    string
		started time.Time
		want    time.Duration
	}{
		{"never", time.Unix(0, 0), 0},
		{"just now", now, week},
		{"an hour ago", now.Add(-time.Hour), week - time.Hour},
		{"long ago", now.Add(-2 * week), 0},
		{"in ten years", now.Add(10 * 365 * 24 * time.Hour), 0},
	} {
		s := &Scrubber{o: Options{Bytes: 1, Every: week, Now: func() time.Time { return now }}, state: State{Started: c.started.UnixNano(), CoversLeftovers: true}}
		if got := s.due(); got != c.want {
			t.Errorf("a pass that began %s: the next one is due in %s, not %s", c.what, got, c.want)
		}
	}
}

func TestPassIsDueAfterAnUpgrade(t *testing.T) {
	for _, upgraded := range []bool{true, false} {
		o := Options{Dir: t.TempDir(), FS: vfs.OS, Bytes: 1, Every: 24 * time.Hour, Now: time.Now}
		before := New(t.Context(), o)
		before.state = State{Pass: 1, Started: time.Now().UnixNano(), CoversLeftovers: !upgraded}
		before.save()
		if due := New(t.Context(), o).due(); (due == 0) != upgraded {
			t.Errorf("upgraded: %v; the next pass is due in %v", upgraded, due)
		}
	}
}

func TestRateFollowsFromThePeriod(t *testing.T) {
	const week = 7 * 24 * time.Hour
	for _, c := range []struct{ configured, stored, want int64 }{
		{0, 1 << 30, 16 << 20}, {0, 100 << 20 * int64(week.Seconds()), 200 << 20}, {1 << 20, 31 << 40, 1 << 20},
	} {
		s := &Scrubber{o: Options{Bytes: c.configured, Every: week}}
		if s.stored.Store(c.stored); s.Rate() != c.want {
			t.Errorf("%+v: the rate is %d", c, s.Rate())
		}
	}
}

func TestAPassIsLateAfterItsPeriod(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		running   bool
		age, want time.Duration
	}{{true, 6 * day, 0}, {true, 8 * day, 8 * day}, {false, 8 * day, 0}} {
		s := &Scrubber{o: Options{Every: 7 * day, Now: func() time.Time { return now }}, state: State{Running: c.running, Started: now.Add(-c.age).UnixNano()}}
		if got := s.Late(); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
