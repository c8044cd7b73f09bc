package timeline

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// What an operator types, and how it is shown.
func TestParsePoint(t *testing.T) {
	for typed, want := range map[string]string{
		"":                                    "latest",
		"latest":                              "latest",
		"latest-app":                          "latest-app",
		"latest-crash":                        "latest-crash",
		"lsn:4711":                            "lsn:4711",
		"4711":                                "lsn:4711",
		"2:4711":                              "2:4711",
		"22:15":                               "22:15", // epoch 22, no time of day
		"bookmark:before-update":              "bookmark:before-update",
		"2026-11-22T22:15:03Z":                "2026-11-22T22:15:03Z",
		"2026-11-22T22:15:03.000000001+01:00": "2026-11-22T21:15:03.000000001Z",
		"unix:1795385703123456789":            time.Unix(0, 1795385703123456789).UTC().Format(time.RFC3339Nano),
	} {
		p, err := ParsePoint(typed)
		if err != nil || p.String() != want {
			t.Errorf("%q is %q, %v; want %q", typed, p, err, want)
		}
		if again, err := ParsePoint(p.String()); err != nil || again != p {
			t.Errorf("%q is shown as %q, and read as %+v, %v", typed, p, again, err)
		}
	}
	for typed, says := range map[string]string{
		"06:10": "2026-11-22T06:10:00Z", "14:05": "2026-11-22T14:05:00Z", "before-update": "write bookmark:before-update", "1:": "a position is EPOCH:LSN",
		"now": "latest |", "lsn:": "latest |", "lsn:-1": "latest |", "lsn:x": "latest |", "lsn:0": "latest |", "0": "latest |", "00": "latest |", "0:0": "latest |", "0:5": "latest |", "1:0": "latest |",
		":": "EPOCH:LSN", "1:2:3": "latest |", "unix:1.5": "latest |", "bookmark:": "latest |", "bookmark:a b": "latest |", " ": "latest |",
		"2026-11-22": "latest |", "2026-11-22 22:15:03": "latest |", "2026-11-22T22:15:03": "latest |", "22:15:03": "2026-11-22T22:15:03Z", "0001-01-01T00:00:00Z": "latest |", "18446744073709551616:1": "EPOCH:LSN",
	} {
		if p, err := ParsePoint(typed); !errors.Is(err, redoubt.ErrInvalid) || !strings.Contains(redoubt.Hint(err), says) {
			t.Errorf("%q is %q, %v; hint %q", typed, p, err, redoubt.Hint(err))
		}
	}
}

// clocked finds the writes of a test's history: write l of any epoch was made l
// minutes after midnight, but those that a clock, set back by ten minutes, dates.
type clocked struct {
	t    *Timeline
	back map[redoubt.Position]bool
}

var midnight = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

func minute(l redoubt.LSN) int64 { return midnight.Add(time.Duration(l) * time.Minute).UnixNano() }

func (c clocked) LastWrite(e redoubt.Epoch, limit redoubt.LSN, ns int64) (redoubt.LSN, int64, bool, error) {
	f, _ := c.t.Lineage.Find(e)
	for l := limit; l > f.At; l-- {
		if minute(l) <= ns {
			return l, minute(l), true, nil
		}
	}
	return 0, 0, false, nil
}

func (c clocked) SetBack(st redoubt.Stretch, ns int64) (redoubt.LSN, error) {
	for l := st.To; l > st.From; l-- {
		if c.back[redoubt.Position{Epoch: st.Epoch, LSN: l}] && minute(l)-int64(10*time.Minute) <= ns {
			return l, nil
		}
	}
	return 0, nil
}

func pos(e redoubt.Epoch, l redoubt.LSN) redoubt.Position { return redoubt.Position{Epoch: e, LSN: l} }

// shop is a group with a past:
//
//	epoch 1   1 … 10 first copy   11 … 59 pruned to 20, 40   60 … 100 all   101 … 120 left behind
//	epoch 2                       fails over at 1:100         101 … 150, 131 … 139 a gap
func shop() *Timeline {
	return &Timeline{Group: "shop", Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 100}}, Heads: []redoubt.LSN{120, 150},
		Committed: pos(2, 150), Baseline: 10,
		Gaps:   []Gap{{Epoch: 2, After: 130, Whole: 140, Cause: GapOverflow}},
		Tracks: Tracks{{Epoch: 1, Horizon: 60, Points: []Kept{{20, minute(20)}, {40, minute(40)}}}},
		Bookmarks: Bookmarks{
			{Position: pos(1, 20), Bookmark: redoubt.Bookmark{Name: "upgrade", App: true}},
			{Position: pos(1, 30), Bookmark: redoubt.Bookmark{Name: "pruned", App: true}},
			{Position: pos(1, 110), Bookmark: redoubt.Bookmark{Name: "lost", App: true}},
			{Position: pos(2, 135), Bookmark: redoubt.Bookmark{Name: "hidden", App: true}},
			{Position: pos(2, 145), Bookmark: redoubt.Bookmark{Name: "upgrade"}},
		}}
}

// What an operator types, and which position it is, or why it is none and what is near.
func TestResolve(t *testing.T) {
	for _, c := range []struct{ typed, want, hint string }{
		{"latest", "2:150", ""},
		{"latest-crash", "2:150", ""},
		{"latest-app", "1:20", ""}, // newer ones were pruned, lie in a gap, or on the branch
		{"2026-03-01T02:25:00Z", "2:145", ""},
		{"2026-03-01T02:25:59Z", "2:145", ""},
		{"2026-03-01T02:15:00Z", "2:130", ""}, // the last point before the gap
		{"2026-03-01T01:45:00Z", "2:105", ""},
		{"2026-03-01T01:15:00Z", "1:75", ""},
		{"2026-03-01T00:50:00Z", "1:40", ""}, // the last one that is left
		{"2026-03-01T00:05:00Z", "the requested time is before the oldest recovery point", "redoubt points"},
		{"2026-03-01T09:00:00Z", "the requested time is in the future", "the current time is 2026-03-01T02:30:00Z"},
		{"145", "2:145", ""},
		{"lsn:100", "1:100", ""},
		{"lsn:105", "2:105", ""}, // on the main line; 1:105 was left behind
		{"1:105", "1:105", ""},
		{"lsn:151", "no writes are stored after position 2:150", ""},
		{"lsn:135", "lies in a gap without recovery points (journal overflow)", "2:130 and 2:140"},
		{"lsn:30", "has not kept this recovery point", "nearest recovery points are 1:20 and 1:40"},
		{"lsn:15", "has not kept this recovery point", "the next recovery point is 1:20"},
		{"lsn:5", "has not kept this recovery point", "the next recovery point is 1:20"},
		{"2:50", "epoch 2 begins after LSN 100", "you may mean position 1:50"},
		{"1:121", "no writes are stored after position 1:120", ""},
		{"14:30", "no epoch 14", "if you meant a time of day, add its date"},
		{"bookmark:upgrade", "2:145", ""},
		{"bookmark:pruned", "not found", "redoubt points --bookmarks"},
		{"bookmark:hidden", "not found", "redoubt points --bookmarks"},
		{"bookmark:lost", "not found", "redoubt points --bookmarks"},
	} {
		spec, err := ParsePoint(c.typed)
		if err != nil {
			t.Fatal(err)
		}
		s := shop()
		check(t, c.typed, s, spec, c.want, c.hint, nil)
	}
}

func check(t *testing.T, what string, s *Timeline, spec PointSpec, want, hint string, back map[redoubt.Position]bool) {
	t.Helper()
	p, err := s.Resolve(spec, midnight.Add(150*time.Minute), clocked{s, back})
	got := p.Position.String()
	if err == nil && p.Time/1e9 != minute(p.Position.LSN)/1e9 {
		t.Errorf("%s has the time %s", what, time.Unix(0, p.Time).UTC())
	}
	if err != nil {
		got = err.Error()
	}
	if err == nil && got != want || !strings.Contains(got, want) || !strings.Contains(redoubt.Hint(err), hint) {
		t.Errorf("%s is %s, hint %q; want %s, hint %q", what, got, redoubt.Hint(err), want, hint)
	}
}

// The latest point, and one of a time, where the history has something special.
func TestResolveInSpecialStates(t *testing.T) {
	at := func(l redoubt.LSN) PointSpec { return PointSpec{Time: time.Unix(0, minute(l))} }
	open := func(s *Timeline) { s.Gaps[0] = Gap{Epoch: 2, After: 130, Cause: GapResync} }
	for _, c := range []struct {
		name       string
		change     func(s *Timeline)
		spec       PointSpec
		want, hint string
	}{
		{"latest while a gap is open", open, PointSpec{}, "2:130", ""},
		{"a point in the open gap", open, PointSpec{LSN: 145}, "lies in a gap without recovery points (resynchronisation)", "the last point before it is 2:130"},
		{"latest during the first copy", func(s *Timeline) { s.Baseline = 0 }, PointSpec{}, "the first copy is not complete", "no recovery point yet"},
		{"latest while a group that was protected again is copied", func(s *Timeline) { s.Tracks = append(s.Tracks, Track{Epoch: 2, Horizon: NoPoint}) }, PointSpec{}, "1:100", ""},
		{"a point of that copy", func(s *Timeline) { s.Tracks = append(s.Tracks, Track{Epoch: 2, Horizon: NoPoint}) }, PointSpec{LSN: 145}, "has not kept this recovery point", "epoch 2 has no recovery point yet"},
		{"chosen again after a failover", nil, PointSpec{LSN: 110, Before: pos(1, 120)}, "1:110", ""},
		{"latest-app before the failover", nil, PointSpec{App: true, Before: pos(1, 120)}, "1:110", ""},
		{"a bookmark of a set that is not complete", func(s *Timeline) { s.Exists = func(b *Bookmark) bool { return b.Position != pos(2, 145) } }, PointSpec{Bookmark: "upgrade"}, "1:20", ""},
		{"the second in which the oldest point was written", func(s *Timeline) { s.Tracks[0].Points[0].Time += 5e8 }, at(20), "1:20", ""},
		{"the second before that", nil, PointSpec{Time: time.Unix(-1, minute(20))}, "before the oldest recovery point", ""},
		{"a time before a clock was set back", nil, at(75), "1:75", ""},
	} {
		s := shop()
		if c.change != nil {
			c.change(s)
		}
		check(t, c.name, s, c.spec, c.want, c.hint, nil)
	}
	back := map[redoubt.Position]bool{pos(2, 145): true}
	check(t, "a time of two states", shop(), at(142), "two recovery points match the requested time: 2:142, and 2:145", "2:142 or 2:145", back)
	check(t, "a time after both", shop(), at(148), "2:148", "", back)
}
