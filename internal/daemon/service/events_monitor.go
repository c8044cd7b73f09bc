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
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/target/check"
)

// leaderGrace lets hosts reconnect after an election before their health is judged.
const leaderGrace = 5 * time.Second

// monitor records health changes and activities while this node leads, and its losses of the quorum.
// It looks at the site whenever rounds delivers this node's own report.
func (s *Service) monitor(ctx context.Context, rounds <-chan reporting.Report) {
	t, self := s.eventLog.target, s.eventLog.node
	var tracker *events.Tracker
	var since time.Time
	var index uint64
	lost := false
	// If all nodes were down at once, this is the only trace of the outage.
	self.Events.Record(events.Event{Kind: events.KindQuorum, Action: "start", Object: "node/" + self.Name, Outcome: events.OK, Text: "redoubtd started"})
	for own := range rounds {
		if q := t.Node.Quorum(); q.Lost != lost && (q.Lost || q.Leaderless == 0) {
			e := events.Event{Kind: events.KindQuorum, Action: "regain", Object: "node/" + self.Name, Outcome: events.OK}
			if lost = q.Lost; lost {
				e.Action, e.Outcome, e.Text = "lose", events.Failed, describeQuorum(q).why
			}
			self.Events.Record(e)
		}
		if !t.Node.IsLeader() {
			tracker = nil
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
		if err == nil && time.Since(since) >= leaderGrace {
			if err = tracker.Health(round, time.Now(), s.observeHealth(own)); err == nil {
				s.healthRounds.Add(1)
			}
		}
		if cancel(); err != nil {
			index = 0
			self.Logger.Debug("cannot record events", "err", err)
		}
	}
}

// observeHealth returns the reasons of this node's status, each with the one object that it concerns.
func (s *Service) observeHealth(own reporting.Report) map[string]events.Observation {
	h, now := s.status.health, time.Now()
	c := h.target.Node.Catalog()
	reasons := s.status.otherDaemons()
	for _, r := range own.Own {
		switch self := "node/" + h.node.Name; {
		case r.Is(health.DocumentUnreadable):
			reasons[events.Site] = append(reasons[events.Site], r)
		case !r.Is(health.CertificateExpires): // Those go to their holders below.
			reasons[self] = append(reasons[self], r)
		}
	}
	add := func(object string, more []*adminv1.HealthReason) {
		reasons[object] = append(reasons[object], healthpb.Reasons(more)...)
	}
	for object, failing := range alert.FailingChannels(c) {
		add(object, failing)
	}
	add(events.Site, h.target.archiveHealth().GetReasons())
	add(events.Site, healthpb.Messages(h.planHealth.ofPlans()...))
	nodes := slices.DeleteFunc(h.clusterNodes(), func(n *adminv1.ClusterNode) bool { return n.State == states.NodeRemoved })
	restarting, revoked := map[string]bool{}, h.target.revokedNodes()
	for _, n := range nodes {
		found := admin.SiteHealth(admin.Site{Now: now, Nodes: []*adminv1.ClusterNode{n}, Revoked: revoked, Others: healthpb.Messages(h.target.nodeFailure(n, nodes)...)}).Reasons
		add("node/"+n.Id, found)
		restarting["node/"+n.Id] = !n.Alive && len(found) == 0
	}
	for _, cert := range h.certificates() {
		role, name, _ := strings.Cut(cert.Holder, "/")
		object := events.Site
		if prefix, ok := map[string]string{"target": "node/", "source": "host/", "runner": "host/", "relay": "relay/"}[role]; ok {
			object = prefix + name
		}
		add(object, admin.SiteHealth(admin.Site{Now: now, Certificates: []*adminv1.Certificate{cert}}).Reasons)
	}
	// A node that has just started may not have heard from every daemon yet.
	up := now.Sub(h.node.Started)
	view := map[string]events.Observation{}
	for object, list := range reasons {
		view[object] = events.Observation{Reasons: health.WorstFirst(list), Incomplete: up < restartGrace || restarting[object]}
	}
	for _, g := range c.Groups() {
		found, assessed := own.Groups[string(g.ID)]
		all := slices.Concat(found.Reasons, h.reportedOf(string(g.ID), found.Reasons))
		_, _, contact := h.target.Store.Head(g.ID)
		unheard := up < restartGrace || up < firstContact && contact.IsZero()
		view["group/"+string(g.ID)] = events.Observation{Reasons: health.WorstFirst(all), Host: g.Source, Incomplete: !assessed || unheard}
	}
	return view
}

// activities returns the jobs, runs, checks, verifications, locks, moves, suspicions and exemptions from detection, by object.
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
		if a, ok := asRollback(events.Activity{Key: fmt.Sprint(o.Number, "@", o.Began), Event: e, Start: &start}, &o); ok {
			all[e.Object] = append(all[e.Object], a)
		}
	}
	for _, g := range c.Groups() {
		object := "group/" + string(g.ID)
		for _, k := range c.Checks(g.ID) {
			e := events.Event{Time: time.Unix(0, k.Time), Node: string(k.Node), Kind: events.KindCheck, Action: k.Script, Object: object, ID: k.ID,
				New: k.Position.String(), Outcome: events.OK}
			if !k.Passed {
				e.Outcome, e.Codes, e.Hint = events.Failed, []string{health.CheckFailed.Code}, "run redoubt check receipt "+string(g.ID)
				if check.NotRun(k.Receipt) {
					e.Codes = []string{health.CheckNotRun.Code}
				}
			}
			all[object] = append(all[object], events.Activity{Key: "check " + k.ID, Event: e})
		}
		if lock := lockActivities(c, g.ID); lock != nil {
			all[object] = append(all[object], lock...)
		}
		if moves := productionActivities(c, g); moves != nil {
			all[object] = append(all[object], moves...)
		}
		if found := suspicionActivities(c, &g); found != nil {
			all[object] = append(all[object], found...)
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
