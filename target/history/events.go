package history

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// maxBookmarks is how many of a range Events lists; of more, the newest of each bucket.
const maxBookmarks = 200

// Event marks a point of a group's past, or a stretch of it.
type Event struct {
	// Kind is "bookmark", "app-bookmark", "check", "gap", "overlay", "branch", that of a pin, or that of
	// the job that began an epoch; "epoch" if no such job is remembered.
	Kind     string
	Name     string           // of a bookmark or pin; the script of a check; the cause of a gap
	Position redoubt.Position // of a gap the last point before it, of a branch its newest
	Time     int64            // Unix nanoseconds
	Until    int64            // the end of a gap, branch or pin; 0: none
	By       string
	More     bool           // older bookmarks of the same bucket are left out
	Check    *catalog.Check // of a check
}

// Events returns what touches the range, oldest first.
func (l *Listing) Events(ctx context.Context, b Buckets) ([]Event, error) {
	branches, err := l.h.Branches(l.g.ID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, headPatience)
	defer cancel()
	c := l.census(ctx)
	out := c.bookmarks(b)
	add := func(e Event, end int64) {
		if e.Time < b.To && max(e.Time, end) >= b.From {
			out = append(out, e)
		}
	}
	for _, p := range l.r.Pins {
		add(Event{Kind: p.Kind.String(), Name: p.Name, Position: p.Position, Time: p.Time, Until: p.Until, By: p.By}, 0)
	}
	for _, k := range l.checks {
		add(Event{Kind: "check", Name: k.Script, Position: k.Position, Time: c.timeOf(l.g.Written(k.Position)), Check: &k}, 0)
	}
	past, _ := l.h.o.Catalog.Timeline(l.g.ID)
	for _, g := range past.GapsTo(l.g.Committed) {
		last := redoubt.Position{Epoch: g.Epoch, LSN: g.After}
		if next, ok := l.g.Lineage.Find(g.Epoch + 1); ok && g.Until == 0 { // it ended with its epoch
			g.Until = max(g.Since, c.fork(next).Time)
		}
		add(Event{Kind: "gap", Name: g.Cause.String(), Position: last, Time: g.Since, Until: g.Until}, cmp.Or(g.Until, math.MaxInt64))
	}
	for _, e := range l.overlays(ctx) {
		add(e, cmp.Or(e.Until, math.MaxInt64))
	}
	for _, st := range branches {
		first, last := redoubt.Position{Epoch: st.Epoch, LSN: st.From + 1}, redoubt.Position{Epoch: st.Epoch, LSN: st.To}
		e := Event{Kind: "branch", Position: last, Time: c.timeOf(first), Until: c.timeOf(last)}
		add(e, e.Until)
	}
	for _, f := range l.g.Lineage {
		if f.Parent != 0 {
			add(c.fork(f), 0)
		}
	}
	slices.SortStableFunc(out, func(a, b Event) int { return cmp.Compare(a.Time, b.Time) })
	return out, nil
}

func (c *census) bookmarks(b Buckets) (out []Event) {
	past, _ := c.h.o.Catalog.Timeline(c.g.ID)
	if past.Baseline == 0 {
		return nil
	}
	all := past.Marked(c.path, math.MaxInt, func(m *timeline.Bookmark) bool { return m.Time >= b.From && m.Time < b.To })
	bucket := b.To // when that of the last one listed begins
	for _, m := range all {
		if len(all) > maxBookmarks && m.Time >= bucket {
			out[len(out)-1].More = true
			continue
		}
		e := Event{Kind: "bookmark", Name: m.Name, Position: m.Position, Time: m.Time}
		if m.App {
			e.Kind = "app-bookmark"
		}
		out, bucket = append(out, e), b.Start(b.Of(m.Time))
	}
	return out
}

// fork tells of the beginning of an epoch: by its job, else at the point that it continues.
func (c *census) fork(f redoubt.Fork) Event {
	from := c.g.Written(redoubt.Position{Epoch: f.Parent, LSN: f.At})
	for _, j := range c.h.o.Catalog.Jobs(c.g.ID) {
		for _, s := range j.Steps {
			if j.Epoch+1 == f.Epoch && (s.Step == catalog.StepPromote || s.Step == catalog.StepSwitch || s.Step == catalog.StepCancel) {
				return Event{Kind: j.Kind.String(), Position: from, Time: s.At, By: j.By}
			}
		}
	}
	return Event{Kind: "epoch", Position: from, Time: c.timeOf(from)}
}
