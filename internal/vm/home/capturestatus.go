package home

import (
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
)

// cutGrace is for how long a cut may be overdue before its error is reported. Cuts give way to
// every start, snapshot and migration of the VM.
const cutGrace = 30 * time.Second

// CaptureOf describes the cuts of a group. It returns nil for a group with continuous capture.
func CaptureOf(g *source.Group, st source.Status, now time.Time) *adminv1.Capture {
	return describeCapture(st, openedAt(g), now)
}

// CaptureLag returns the age of the newest stored cut in seconds, or nil if it is unknown. The VM may
// have written at any time since. A cut of an earlier epoch or host counts as of when the group was opened,
// unless the secondary site has reported its time.
func CaptureLag(g *source.Group, st source.Status, now time.Time) *float64 {
	newest := st.Capture.NewestStored
	if k, ok := g.Tenant().(Machine); ok && newest.IsZero() {
		newest = k.newestAtSite()
	}
	if newest.IsZero() && (st.CopyComplete || st.Comparing) {
		newest = openedAt(g)
	}
	if newest.IsZero() {
		return nil
	}
	return new(max(0, now.Sub(newest).Seconds()))
}

// NoteNewestPoint takes the time of the secondary site's newest recovery point in Unix nanoseconds, or 0.
// A server needs it after a boot, which has emptied its journal.
func (k *Reporter) NoteNewestPoint(at int64) { k.newest.Store(at) }

func (k *Reporter) newestAtSite() time.Time {
	if at := k.newest.Load(); at != 0 {
		return time.Unix(0, at)
	}
	return time.Time{}
}

func openedAt(g *source.Group) time.Time {
	if k, ok := g.Tenant().(Machine); ok {
		return k.openedAt()
	}
	return time.Time{}
}

func describeCapture(st source.Status, opened, now time.Time) *adminv1.Capture {
	c := st.Capture
	if c == nil {
		return nil
	}
	out := &adminv1.Capture{IntervalSeconds: c.Every.Seconds(), Moved: st.Role.Moved}
	if st.Role.Mode != source.ModeWriter {
		return out
	}
	out.UnreadBytes, out.UncomparedBytes = c.Pending, c.Unscanned
	if !c.NewestStored.IsZero() {
		out.NewestStored = timestamppb.New(c.NewestStored)
	}
	due := opened
	if !c.LastCut.IsZero() {
		out.LastSnapshot, due = timestamppb.New(c.LastCut), c.LastCut.Add(c.Every)
	}
	if due.Before(opened) { // The last cut precedes a failover.
		due = opened
	}
	onPurpose := st.Hold.State != "" || st.Stopped != nil || st.Seeding || st.Delays.FirstCopy != ""
	if c.Err != nil && !onPurpose && now.Sub(due) > cutGrace {
		out.Problem, out.Hint = vm.Printable(c.Err.Error()), redoubt.Clip(redoubt.Hint(c.Err), 1000)
		out.Postponed = errors.Is(c.Err, capture.ErrBusy) || errors.Is(c.Err, redoubt.ErrUnavailable)
	}
	return out
}

// noteCapture reports the interval, and the start and end of a problem. Each report is a change of
// the catalog, so an error whose text merely varies is not reported again.
func (k *Reporter) noteCapture() {
	if !k.group.Captured() {
		return
	}
	c := describeCapture(k.group.Status(), *k.opened.Load(), k.host.Now())
	before := k.cuts.Swap(&adminv1.Capture{IntervalSeconds: c.IntervalSeconds, Problem: c.Problem, Hint: c.Hint, Postponed: c.Postponed})
	sameProblem := (before.GetProblem() == "") == (c.Problem == "") && before.GetPostponed() == c.Postponed
	if !sameProblem || before.GetIntervalSeconds() != c.IntervalSeconds {
		k.news.Ring()
	}
}

// ReportedCapture returns what the source of g last reported of its cuts, fit for a terminal, or nil.
func ReportedCapture(c *catalog.Catalog, g catalog.Group) *adminv1.Capture {
	r := lastReport(c, g)
	if r.Capture == nil {
		return nil
	}
	return &adminv1.Capture{IntervalSeconds: r.Capture.IntervalSeconds, Problem: vm.Printable(r.Capture.Problem), Hint: vm.Printable(r.Capture.Hint), Postponed: r.Capture.Postponed}
}
