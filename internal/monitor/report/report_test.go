package report

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/target/thin"
)

// site is a real catalog without Raft, for nodes that run in simulated time.
type site struct {
	t       *testing.T
	machine *catalog.StateMachine
	leader  atomic.Value

	mu     sync.Mutex
	index  uint64
	writes map[string]int // by kind of document
}

type node struct {
	*site
	id redoubt.NodeID
}

func newSite(t *testing.T) *site {
	s := &site{t: t, machine: catalog.NewStateMachine(), writes: map[string]int{}}
	s.leader.Store("t1")
	return s
}

func (n node) ID() redoubt.NodeID         { return n.id }
func (s *site) Catalog() *catalog.Catalog { return s.machine.Catalog() }
func (s *site) Leader() (cluster.Peer, bool) {
	id, _ := s.leader.Load().(string)
	return cluster.Peer{ID: redoubt.NodeID(id)}, true
}

func (s *site) Amend(_ context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	docs, err := decide(s.Catalog())
	if err != nil || len(docs) == 0 {
		return err
	}
	for _, d := range docs {
		s.writes[d.Kind]++
	}
	s.index++
	_, err = catalog.DecodeOutcome(s.machine.Apply(s.index, catalog.Envelope{Client: catalog.ClientID{1}, Serial: s.index, Floor: s.index, Cmd: catalog.PutDocuments{Documents: docs}}))
	return err
}

func (s *site) reporter(id redoubt.NodeID) *Reporter {
	return New(Options{Site: func() string { return "" }, Cluster: node{s, id}, Logger: slog.New(slog.DiscardHandler), Groups: func() []*adminv1.Group { return nil },
		Forecast: func(context.Context) (thin.SiteForecast, error) { return thin.SiteForecast{}, nil }})
}

// run has the nodes sample a group with this lag, and do their rounds.
func (s *site) run(d time.Duration, lag float64, nodes ...*Reporter) {
	g := &adminv1.Group{Id: "db", Source: "<s1>", State: "Protected", Link: &adminv1.Link{Connected: true}, LagSeconds: &lag, RpoTargetSeconds: new(30.0),
		Redundancy: &adminv1.Redundancy{StoredBytes: uint64(1000 * lag)}}
	for range d / Interval {
		for _, r := range nodes {
			r.Record([]*adminv1.Group{g})
			if time.Now().Second() == 0 {
				if err := r.round(s.t.Context()); err != nil {
					s.t.Fatal(err)
				}
			}
		}
		time.Sleep(Interval)
	}
}

func (s *site) log(e events.Event) {
	e.Time = time.Now()
	if err := s.Amend(s.t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) { return events.Append(c, []events.Event{e}) }); err != nil {
		s.t.Fatal(err)
	}
}

func TestFiguresSurviveTheLossOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock starts on a Saturday at 00:00
		s := newSite(t)
		t1, t2 := s.reporter("t1"), s.reporter("t2")
		s.log(events.Event{Kind: events.KindHealth, Object: "group/old", New: events.Warning, Text: "paused"})
		time.Sleep(2 * oneDay)
		s.run(70*time.Minute, 1, t1, t2)
		s.log(events.Event{Kind: events.KindHealth, Object: "group/db", New: events.Warning, Text: "late"})
		s.run(10*time.Minute, 45, t1, t2)
		s.log(events.Event{Kind: events.KindHealth, Object: "group/db", New: events.Normal})
		s.log(events.Event{Kind: events.KindCheck, Object: "group/db", Outcome: events.OK})
		s.leader.Store("t2") // t1 dies before it has stored the missed target
		s.run(50*time.Minute, 1, t2)
		time.Sleep(110 * time.Minute) // t2 dies too, and the ten minutes that it held are lost

		r, err := s.reporter("t3").Build(t.Context(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		g := r.Groups[0]
		if r.MeasuredSeconds != 7200 || g.ProtectedSeconds != 7200 || g.RpoMissedSeconds != 600 || g.WorstLagSeconds != 45 || g.ChecksPassed != 1 || !g.Problem {
			t.Errorf("measured %d s: %v", r.MeasuredSeconds, g)
		}
		if n := s.writes[dayTable.Kind]; n != 2 {
			t.Errorf("%d writes in two hours", n)
		}
		if len(r.Intervals) != 12 {
			t.Errorf("%d intervals in two hours", len(r.Intervals))
		}
		for i, v := range r.Intervals {
			if lag := 1 + 44*one(i == 7); v.Seconds != 600 || v.WorstLagSeconds != float64(lag) || v.WorstLagGroup != "db" || v.StoredBytes != uint64(1000*lag) {
				t.Errorf("interval %d: %v", i, v)
			}
		}
		var page strings.Builder
		if err := WriteHTML(&page, r, 10); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"50% of the period", "91.66%", "&lt;s1&gt;", "Incidents: 2.<", "<td>unresolved</td>", "<td>10m0s</td><td>Warning</td><td>db</td>", "too little history"} {
			if !strings.Contains(page.String(), want) {
				t.Errorf("the page lacks %q:\n%s", want, &page)
			}
		}
	})
}

func TestIntervalsGrowWithTheSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		t1 := s.reporter("t1")
		for _, want := range []struct{ count, seconds int }{{3, 60}, {2, 3600}} {
			s.run(3*time.Minute, 1, t1)
			r, err := t1.Build(t.Context(), time.Time{})
			if err != nil || len(r.Intervals) != want.count || int(r.Intervals[0].Seconds) != want.seconds {
				t.Fatalf("want %v, got %v: %v", want, r.GetIntervals(), err)
			}
			time.Sleep(oneDay) // The time without samples gets no intervals.
		}
	})
}

func TestCriticalIncidentEndsWhileAWarningRemains(t *testing.T) {
	h := history{out: &adminv1.GetReportResponse{}, open: map[string]*adminv1.ReportIncident{}}
	h.addHealth(&events.Event{Time: time.Unix(1, 0), Object: "group/g", New: events.Critical, Codes: []string{"mass-encryption", "lag"}})
	h.addHealth(&events.Event{Time: time.Unix(2, 0), Object: "group/g", New: events.Warning, Codes: []string{"lag"}})
	if ended, open := h.out.Incidents, h.open["group/g"]; len(ended) != 1 || ended[0].Code != "mass-encryption" || ended[0].Ended.GetSeconds() != 2 || open.GetLevel() != events.Warning {
		t.Errorf("ended: %v; open: %v", ended, open)
	}
}
