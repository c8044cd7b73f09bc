package alert

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

func newTracker() *tracker {
	return &tracker{catalog: catalog.NewLocal().Catalog(), now: time.Unix(1e9, 0), settings: &settings{Hold: defaultHold, Repeat: defaultRepeat}, incidents: map[string]*incident{}}
}

func (t *tracker) setGroup(g int, reasons ...events.Reason) {
	name := fmt.Sprint("group/g", g)
	t.observe(subject{key: name, object: name}, t.now, problemOf(reasons))
}

// pass returns the messages of the next period. Like RunSite, it looks only when wait says so.
func (t *tracker) pass(d time.Duration) (sent []*message) {
	for end := t.now.Add(d); t.now.Before(end); t.now = t.now.Add(min(max(t.wait(), tick), end.Sub(t.now))) {
		sent = append(sent, t.announce()...)
	}
	return sent
}

func TestStormsOfEverySpeedAreGrouped(t *testing.T) {
	const groups, steps = 1000, 25
	for _, spread := range []time.Duration{time.Minute, 5 * time.Minute, 25 * time.Minute} {
		tr := newTracker()
		var sent []*message
		for _, reasons := range [][]events.Reason{{silent}, {lag, silent}, nil} {
			for step := range steps {
				for g := step; g < groups; g += steps {
					tr.setGroup(g, reasons...)
				}
				sent = append(sent, tr.pass(spread/steps)...)
			}
			sent = append(sent, tr.pass(5*time.Minute)...)
		}
		items := 0
		for _, m := range sent {
			items += len(m.Items)
		}
		if len(sent) > 5 || items != 3*groups {
			t.Errorf("over %s: %d messages with %d items", spread, len(sent), items)
		}
	}
}

func TestAStormDelaysOnlyMoreOfTheSame(t *testing.T) {
	tr := newTracker()
	step := func(what string, from, to, want int, reasons ...events.Reason) {
		t.Helper()
		for g := from; g < to; g++ {
			tr.setGroup(g, reasons...)
		}
		if sent := tr.pass(defaultHold + tick); len(sent) != want {
			t.Fatalf("%s: %d messages, want %d", what, len(sent), want)
		}
	}
	step("a storm", 0, 20, 1, silent)
	step("more of it", 20, 21, 0, silent)
	step("another problem", 21, 22, 1, lag)
	step("the end of all", 0, 22, 1)
	step("the storm's return", 0, 20, 1, silent)
}

// wantSent checks the subjects that a channel of the level gets, and returns the texts.
func wantSent(t *testing.T, sent []*message, level string, prefixes ...string) (texts string) {
	t.Helper()
	var got []string
	for _, m := range sent {
		if m = m.render(&channel{Level: level}); m != nil {
			got, texts = append(got, strings.TrimPrefix(m.Subject, "[Redoubt] ")), texts+m.Text
		}
	}
	if !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
		t.Errorf("level %s gets %q, want %q", level, got, prefixes)
	}
	return texts
}

var paused = events.Reason{Level: events.Warning, Code: "paused", Text: "replication is paused", Hint: "resume it"}

func TestAWorseningIncidentIsAnnounced(t *testing.T) {
	tr := newTracker()
	var sent []*message
	for _, reasons := range [][]events.Reason{{silent}, {lag, silent}, {lag, silent, paused}, {paused}, {lag, paused}, nil} {
		tr.setGroup(1, reasons...)
		sent = append(sent, tr.pass(5*time.Minute)...)
	}
	const behind, resolved = "Critical: group/g1: far behind", "Resolved: group/g1: its health is Normal again"
	texts := wantSent(t, sent, events.Warning, "Warning: group/g1: no contact", behind, "Critical: group/g1: replication is paused; far behind", behind, resolved)
	wantText(t, texts, "New: paused", "Hint: resume it")
	wantSent(t, sent, events.Critical, behind, behind, resolved)
}

func TestTheHoldCountsFromTheFirstWarning(t *testing.T) {
	tr := newTracker()
	tr.setGroup(1, silent)
	wantSent(t, tr.pass(35*time.Second), events.Warning, "Warning")
	tr.setGroup(1, lag, silent)
	wantSent(t, tr.pass(tick), events.Critical, "Critical")
}

func TestALostHostWaitsForNothingElse(t *testing.T) {
	lost := events.Reason{Level: events.Critical, Code: "host-lost", Text: "host s1 is lost", Hint: strings.Repeat("check this; ", 30) + "then fail over"}
	for _, warnedFor := range []time.Duration{0, 15 * time.Second, 35 * time.Second} {
		tr := newTracker()
		tr.setGroup(1, silent)
		tr.pass(warnedFor)
		tr.setGroup(1, lost, silent)
		tr.setGroup(2, paused)
		wantText(t, wantSent(t, tr.pass(tick), events.Critical, "Critical: group/g1: host s1 is lost"), lost.Hint)
	}
	tr := newTracker()
	for host := range 2 {
		for g := range stormSize {
			tr.setGroup(host*stormSize+g, lost)
		}
		wantSent(t, tr.pass(tick), events.Critical, "Critical: 10 incidents")
		tr.pass(time.Minute)
	}
}

func TestARestartDuringAnOldWarningSendsNothing(t *testing.T) {
	tr := newTracker()
	tr.setGroup(1, paused)
	tr.pass(10 * time.Minute)
	for _, reasons := range [][]events.Reason{{lag, paused, silent}, nil} {
		tr.setGroup(1, reasons...)
		wantSent(t, tr.pass(20*time.Second), events.Warning)
		tr.setGroup(1, paused)
		wantSent(t, tr.pass(10*time.Minute), events.Warning)
	}
}

func TestMovesOfProductionAreAnnounced(t *testing.T) {
	tr := newTracker()
	tr.settings.Hold = maxHold
	var seq uint64
	job := func(kind catalog.JobKind, outcome string, then time.Duration) []*message {
		seq++
		tr.observeEvent(events.Event{Seq: seq, Time: tr.now, Kind: events.KindJob, Action: kind.String(), Object: "group/db", Person: "operator/ann", Outcome: outcome})
		return tr.pass(then)
	}
	for kind, want := range map[catalog.JobKind]string{
		catalog.JobUnplanned: "Critical: group/db: an unplanned failover", catalog.JobPlanned: "Warning: group/db: a planned failover",
		catalog.JobCancel: "Critical: group/db: the failover was cancelled", catalog.JobFailback: "Warning: group/db: a failback",
		catalog.JobChange: "Critical: group/db: the failover was changed",
	} {
		wantSent(t, job(kind, events.Started, time.Minute), events.Warning)
		wantText(t, wantSent(t, job(kind, events.OK, 15*time.Second), events.Critical, want), "requested by ann")
	}
	sent := job(catalog.JobPlanned, events.Cancelled, time.Minute)
	wantSent(t, sent, events.Warning, "Warning: group/db: a planned failover was cancelled")
	wantSent(t, sent, events.Critical)

	sent = nil
	for range 15 { // A recovery plan moves one group after the other.
		sent = append(sent, job(catalog.JobUnplanned, events.OK, 2*time.Second)...)
	}
	wantSent(t, append(sent, tr.pass(2*defaultRepeat)...), events.Warning, "Critical: 15 incidents")
}
