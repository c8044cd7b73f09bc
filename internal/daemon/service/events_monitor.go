package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/alert"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/events"
	"github.com/redoubt-dr/redoubt/target/check"
)

const (
	// The leader looks at the site every monitorMin, or less often if that takes much time.
	monitorMin, monitorMax = 2 * time.Second, 10 * time.Second
	// leaderGrace lets hosts reconnect after an election before their health is judged.
	leaderGrace = 5 * time.Second
)

// nodeHealth is what one node knows better than the leader.
type nodeHealth struct {
	Own    []events.Reason
	Groups map[string]events.Observation // those that the node owns or serves
}

// monitor records health changes and activities while this node leads, and its losses of the quorum.
func (s *Service) monitor(ctx context.Context) {
	t, self := s.eventLog.target, s.eventLog.node
	var tracker *events.Tracker
	var since time.Time
	var index uint64
	lost := false
	// If all nodes were down at once, this is the only trace of the outage.
	self.Events.Record(events.Event{Kind: events.KindQuorum, Action: "start", Object: "node/" + self.Name, Outcome: events.OK, Text: "redoubtd started"})
	for interval := monitorMin; uptime.Sleep(ctx, uptime.UntilTick(interval)) == nil; {
		if q := t.Node.Quorum(); q.Lost != lost && (q.Lost || q.Leaderless == 0) {
			e := events.Event{Kind: events.KindQuorum, Action: "regain", Object: "node/" + self.Name, Outcome: events.OK}
			if lost = q.Lost; lost {
				e.Action, e.Outcome, e.Text = "lose", events.Failed, describeQuorum(q).why
			}
			self.Events.Record(e)
		}
		if !t.Node.IsLeader() {
			tracker, interval = nil, monitorMin
			continue
		}
		round, cancel := context.WithTimeout(ctx, time.Minute)
		var err error
		if tracker == nil { // A new leader may not have applied its whole log yet.
			if err = t.Node.Barrier(round); err == nil {
				tracker, since, index = events.NewTracker(t.Node, self.Name), time.Now(), 0
			}
		}
		if c := t.Node.Catalog(); err == nil && c.Index() != index {
			index = c.Index()
			err = tracker.Activities(round, time.Now(), activities(c, t.Policies.DetectionOff()))
		}
		if began := time.Now(); err == nil && began.Sub(since) >= leaderGrace {
			view := s.observeHealth(round)
			interval = min(max(300*time.Since(began), monitorMin), monitorMax).Round(time.Second)
			err = tracker.Health(round, time.Now(), view)
		}
		if cancel(); err != nil {
			index = 0
			self.Logger.Debug("cannot record events", "err", err)
		}
	}
}

func eventReasons(all []*adminv1.HealthReason) (out []events.Reason) {
	for _, r := range admin.JoinHealth(&adminv1.Health{Reasons: all}, nil).Reasons {
		out = append(out, events.Reason{Level: r.Level, Code: r.Code, Text: r.Text, Hint: r.Hint})
	}
	return out
}

// judgeOf returns the node that knows a group's health best.
func judgeOf(g *catalog.Group) string {
	if node, ok := strings.CutPrefix(g.Writer, catalog.TargetWriter("")); ok {
		return node
	}
	return string(g.Owner)
}

// localHealth judges this node and the chosen groups.
func (s *Service) localHealth(chosen func(*catalog.Group) bool) nodeHealth {
	h := s.status.health
	own := slices.DeleteFunc(h.siteHealth(nil).Reasons, func(r *adminv1.HealthReason) bool {
		return r.Code == "certificate" || r.Code == "document-unreadable" || r.Code == "no-majority"
	})
	out := nodeHealth{Own: eventReasons(own), Groups: map[string]events.Observation{}}
	groups := h.chosenGroups(chosen)
	s.relays.traceWays(groups)
	relays := s.relays.listRelays(groups, "")
	for _, g := range groups {
		// A node that has not heard from the host since its start does not know the lag.
		unheard := g.GetLink().GetLastContact() == nil && (g.State == catalog.StateProtected.String() || time.Since(h.node.Started) < firstContact)
		out.Groups[g.Id] = events.Observation{Reasons: eventReasons(h.groupHealth(g, relays, nil).Reasons), Host: g.Source, Incomplete: unheard}
	}
	return out
}

// observeHealth returns the health of every object of the site.
func (s *Service) observeHealth(ctx context.Context) map[string]events.Observation {
	h, now := s.status.health, time.Now()
	ask, cancel := context.WithTimeout(ctx, writerPatience)
	defer cancel()
	answers, _ := askOthers[nodeHealth](ask, s.eventLog, methodHealth, struct{}{})
	answers[h.node.Name] = s.localHealth(func(g *catalog.Group) bool {
		_, answered := answers[judgeOf(g)].Groups[string(g.ID)]
		return !answered
	})
	view := map[string]events.Observation{}
	for _, g := range h.target.Node.Catalog().Groups() {
		o, ok := answers[judgeOf(&g)].Groups[string(g.ID)]
		if !ok {
			o, ok = answers[h.node.Name].Groups[string(g.ID)]
		}
		o.Incomplete = o.Incomplete || !ok
		view["group/"+string(g.ID)] = o
	}
	reasons := alert.FailingChannels(h.target.Node.Catalog())
	reasons[events.Site] = admin.SiteHealth(admin.Site{Documents: h.documents.Errors(h.target.Node.Catalog())}).Reasons
	reasons[events.Site] = append(reasons[events.Site], h.target.archiveHealth().GetReasons()...)
	for _, r := range s.relays.listRelays(nil, "") {
		reasons["relay/"+r.Name] = r.GetHealth().GetReasons()
	}
	nodes := slices.DeleteFunc(h.clusterNodes(), func(n *adminv1.ClusterNode) bool { return n.State == catalog.NodeRemoved.String() })
	for _, n := range nodes {
		reasons["node/"+n.Id] = admin.SiteHealth(admin.Site{Now: now, Nodes: []*adminv1.ClusterNode{n}}).Reasons
	}
	for _, c := range h.certificates() {
		role, name, _ := strings.Cut(c.Holder, "/")
		object := events.Site
		if prefix, ok := map[string]string{"target": "node/", "source": "host/", "runner": "host/", "relay": "relay/"}[role]; ok {
			object = prefix + name
		}
		reasons[object] = append(reasons[object], admin.SiteHealth(admin.Site{Now: now, Certificates: []*adminv1.Certificate{c}}).Reasons...)
	}
	for object, list := range reasons {
		view[object] = events.Observation{Reasons: eventReasons(list), Incomplete: time.Since(h.node.Started) < 2*leaderGrace}
	}
	for _, n := range nodes {
		o := view["node/"+n.Id]
		o.Reasons = append(o.Reasons, answers[n.Id].Own...)
		slices.SortStableFunc(o.Reasons, func(a, b events.Reason) int { return cmp.Compare(a.Level, b.Level) }) // Critical comes first.
		o.Incomplete = o.Incomplete || !n.Alive && len(o.Reasons) == 0
		view["node/"+n.Id] = o
	}
	return view
}

// activities returns the jobs, runs, checks, verifications, locks and exemptions from detection, by object.
func activities(c *catalog.Catalog, detectionOff func(*catalog.Group) bool) map[string][]events.Activity {
	all := map[string][]events.Activity{}
	for _, o := range c.Operations(catalog.OperationFilter{}) {
		start := events.Event{Time: time.Unix(0, o.Began), Node: string(o.Holder), Person: o.By, Kind: events.KindJob, Action: o.Kind,
			Object: "group/" + string(o.Group), ID: o.ID(), New: "running", Outcome: events.Started}
		if o.Plan != "" {
			start.Kind, start.Object = events.KindPlan, "plan/"+o.Plan
		}
		e := start
		e.Time, e.New, e.Text, e.Hint = time.Now(), o.State, o.Error, o.Hint
		if o.Ended != 0 && !o.UnderWay() {
			e.Time = time.Unix(0, o.Ended)
		}
		e.Outcome = cmp.Or(map[string]string{"done": events.OK, "failed": events.Failed, catalog.RunStopped.String(): events.Failed,
			"cancelled": events.Cancelled, catalog.RunUndone.String(): events.Cancelled}[o.State], events.Started)
		if e.Outcome == events.Cancelled && o.State != "cancelled" && strings.HasPrefix(o.Kind, catalog.RunTest.String()) {
			e.Outcome = "" // A test was cleaned up, which says nothing about its result.
		}
		all[e.Object] = append(all[e.Object], events.Activity{Key: fmt.Sprint(o.Number, "@", o.Began), Event: e, Start: &start})
	}
	for _, g := range c.Groups() {
		object := "group/" + string(g.ID)
		for _, k := range c.Checks(g.ID) {
			e := events.Event{Time: time.Unix(0, k.Time), Node: string(k.Node), Kind: events.KindCheck, Action: k.Script, Object: object, ID: k.ID,
				New: k.Position.String(), Outcome: events.OK}
			if !k.Passed {
				e.Outcome, e.Codes, e.Hint = events.Failed, []string{"check-failed"}, "run redoubt check receipt "+string(g.ID)
				if check.NotRun(k.Receipt) {
					e.Codes = []string{"check-not-run"}
				}
			}
			all[object] = append(all[object], events.Activity{Key: "check " + k.ID, Event: e})
		}
		if lock := lockActivities(c, g.ID); lock != nil {
			all[object] = append(all[object], lock...)
		}
		if detectionOff(&g) {
			all[object] = append(all[object], detectionOffActivity(g.ID))
		}
		for _, v := range c.Verifications(g.ID) {
			all[object] = append(all[object], events.Activity{Key: fmt.Sprint("verify ", v.Finished), Host: g.Source, Event: verificationEvent(g.ID, &v)})
		}
	}
	return all
}

func verificationEvent(id redoubt.GroupID, v *catalog.Verification) events.Event {
	e := events.Event{Time: time.Unix(0, v.Finished), Node: v.By[strings.IndexByte(v.By, '/')+1:], Kind: events.KindVerification, Action: "compare",
		Object: "group/" + string(id), New: v.At.String(), Outcome: events.OK,
		Text: fmt.Sprintf("%d of %d blocks differ; began at %s", v.Differing, v.Blocks, time.Unix(0, v.Started).UTC().Format(time.RFC3339))}
	if !v.Compared {
		e.Action, e.Text = "hash", fmt.Sprintf("root hash %x", v.Root)
	}
	if v.Differing > 0 {
		e.Outcome = events.Failed
	}
	return e
}
