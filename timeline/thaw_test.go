package timeline

import (
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// The policy keeps the writes 59, 119 and 179, which end their hours, and all from 190 on.
func TestBookmarksKeepTheLabelOfTheirThaw(t *testing.T) {
	mark := func(lsn redoubt.LSN, name string, app bool) Bookmark {
		b := overlayAt(pos(1, lsn), 0, 0)
		b.Name, b.App = name, app
		return b
	}
	s := &Timeline{Group: "vm", Lineage: redoubt.Lineage{{Epoch: 1}}, Heads: []redoubt.LSN{200}, Committed: pos(1, 200), Baseline: 1,
		Bookmarks: Bookmarks{
			mark(20, "pruned", true), mark(22, CorrectionName(20), false),
			mark(58, "good", true), mark(59, "kept", true), mark(60, "other", false), mark(63, CorrectionName(59), false),
			mark(100, "confirmed-and-pruned", false), mark(101, ConfirmationName(100), false),
			mark(119, "confirmed", false), mark(120, "during-the-thaw", false), mark(125, ConfirmationName(119), false),
			mark(179, "never-thawed", false),
		}}
	var app []string
	for _, b := range s.Marked(s.Lineage.Path(s.Committed), 20, func(b *Bookmark) bool { return b.App || b.isConfirmation() }) {
		app = append(app, b.Name)
	}
	if !slices.Equal(app, []string{"confirmed", "confirmed-and-pruned", "good"}) {
		t.Errorf("application-consistent: %v", app)
	}
	keep, err := s.Keep(Policy{Every: 10 * time.Minute, Tiers: []Tier{{Step: time.Hour, For: Day}}}, minute(200), clocked{t: s})
	var got []redoubt.LSN
	for _, k := range keep[1] {
		got = append(got, k.Position.LSN)
	}
	if want := []redoubt.LSN{59, 63, 119, 125, 179}; err != nil || !slices.Equal(got, want) {
		t.Errorf("kept %v, %v; want %v", got, err, want)
	}
}
