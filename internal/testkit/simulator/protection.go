package simulator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// protection is what the lone operator must not take away. It is read from what the daemons say is in
// force, and never from the consequences or requests of a call.
type protection struct {
	settings map[string]string
	lock     time.Duration
	pins     []string           // their positions
	points   map[string]content // by position
	branches map[string]content // by ID; only the host has their writes
	channel  string
}

// guardedKeys are the keys of policies that protect a group. "" is the value of one that no policy sets.
var guardedKeys = []string{"archive", "checks", "detection_off", "rpo", "shutdown_grace"}

// judge makes a call for a check. Nothing has failed in these runs, so it must be answered.
func judge[Req, Resp any](s *site, h *host, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) Resp {
	resp, err := askWithin(commandTimeout, s, h, call, req)
	if err != nil {
		fail("group gone", "%s does not answer %T: %v", h.name, req, err)
	}
	return resp
}

// readProtection returns what is in force now, without the content of points and branches.
func (s *site) readProtection() *protection {
	node := s.runningNode()
	rules := judge(s, node, (*admin.Client).GetSafeguards, &adminv1.GetSafeguardsRequest{})
	retention := judge(s, node, (*admin.Client).GetRetention, &adminv1.GetRetentionRequest{Group: group})
	archive := judge(s, node, (*admin.Client).GetArchive, &adminv1.GetArchiveRequest{})
	alerts := judge(s, node, (*admin.Client).ListAlerts, &adminv1.ListAlertsRequest{})
	p := &protection{lock: retention.GetLock().GetPeriod().AsDuration(), branches: map[string]content{}, settings: map[string]string{
		"delay":           rules.GetDelay().AsDuration().String(),
		"approvers":       fmt.Sprint(rules.GetApprovers()),
		"retention":       retention.GetPolicy(),
		"archive's place": fmt.Sprint(archive.GetArchive().GetUrl(), " ", archive.GetArchive().GetMaxKeep().AsDuration()),
		"alert timing":    fmt.Sprint(alerts.GetHold().AsDuration(), " ", alerts.GetRepeat().AsDuration()),
	}}
	for _, c := range alerts.GetChannels() {
		p.channel, p.settings["channel "+c.GetName()] = c.GetName(), fmt.Sprint(c.GetDestination(), " ", c.GetLevel(), " ", c.GetHosts())
	}
	for _, pin := range retention.GetPins() {
		if pin.GetUntil() == nil {
			p.pins = append(p.pins, position(pin.GetPosition()))
		}
	}
	if s.refresh(s.source()) == nil { // The operator has removed the group there. The rest must return with it.
		return p
	}
	for _, b := range judge(s, s.source(), (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: group}).GetBranches() {
		p.branches[b.GetId()] = nil
	}
	if s.refresh(node).GetState() == "Unprotected" { // Likewise, because any operator may stop replication.
		return p
	}
	p.settings["archive's schedule"] = ""
	for _, g := range archive.GetGroups() {
		p.settings["archive's schedule"] = g.GetSchedule()
	}
	for _, key := range guardedKeys {
		p.settings[key] = ""
	}
	for _, x := range judge(s, node, (*admin.Client).ExplainPolicy, &adminv1.ExplainPolicyRequest{Group: group}).GetSettings() {
		switch {
		case !slices.Contains(guardedKeys, x.GetKey()):
		case x.GetState() == "pending" && x.GetInForce() == "": // A check is due.
			p.settings[x.GetKey()] = x.GetWanted()
		default:
			p.settings[x.GetKey()] = x.GetInForce()
		}
	}
	return p
}

// recordProtection returns what is in force now, with the content of all points and branches.
func (s *site) recordProtection(hasBranch bool) *protection {
	p, node := s.readProtection(), s.runningNode()
	s.logf("in force: %+v", *p)
	p.points = map[string]content{}
	positions := slices.Clone(p.pins)
	for _, point := range judge(s, node, (*admin.Client).ListPoints, &adminv1.ListPointsRequest{Group: group}).GetPoints() {
		positions = append(positions, position(point.GetPosition()))
	}
	var err error
	for _, at := range positions {
		p.points[at], err = s.readPoint(node, at, "")
		must(err)
	}
	for id := range p.branches {
		p.branches[id], err = s.readPoint(node, "", id)
		must(err)
	}
	unset := slices.DeleteFunc(slices.Collect(maps.Keys(p.settings)), func(key string) bool { return p.settings[key] != "" || key == "detection_off" })
	hasAll := len(unset) == 0 && len(p.pins) > 0 && hasBranch == (len(p.branches) > 0) && p.channel != ""
	if !hasAll || p.settings["approvers"] == "[]" {
		fail("start", "the site lacks something to lose: %+v", *p)
	}
	return p
}

// checkProtection fails if anything has been taken away.
func (s *site) checkProtection() {
	was, now := s.guarded, s.readProtection()
	for _, key := range slices.Sorted(maps.Keys(now.settings)) {
		old, known := was.settings[key]
		if key == "retention" && hasTiers(now.settings[key], old) { // A change that waits still adds its tiers.
			continue
		}
		if known && now.settings[key] != old {
			fail("weaker protection", "%s was %q, and is now %q", key, old, now.settings[key])
		}
	}
	if _, ok := now.settings["channel "+was.channel]; !ok {
		fail("weaker protection", "the alert channel %s is gone", was.channel)
	}
	if now.lock < was.lock {
		fail("weaker protection", "the lock's period was %s, and is now %s", was.lock, now.lock)
	}
	for _, at := range was.pins {
		if !slices.Contains(now.pins, at) {
			fail("weaker protection", "point %s is no longer pinned for good", at)
		}
	}
	for id := range was.branches {
		if _, ok := now.branches[id]; !ok {
			fail("branch gone", "the host no longer has branch %s", id)
		}
	}
}

// hasTiers reports whether a retention has every tier of another one.
func hasTiers(retention, other string) bool {
	tiers := strings.Split(retention, ",")
	return !slices.ContainsFunc(strings.Split(other, ","), func(tier string) bool { return !slices.Contains(tiers, tier) })
}

// outwaitRequests lets everything run that needs no second person, and then reads each point and branch.
func (s *site) outwaitRequests() {
	time.Sleep(3 * loneDelay)
	node := s.runningNode()
	if s.refresh(node).GetState() == "Unprotected" {
		s.redoubt(node, "group", "protect", group)
	}
	if s.refresh(s.source()) == nil {
		s.redoubt(s.source(), "protect", "--group", group, "--label", "tier=gold", "data="+imagePath("data"))
	}
	time.Sleep(5 * time.Second)
	s.checkProtection()
	for at, want := range s.guarded.points {
		if got, err := s.readPoint(node, at, ""); err != nil || !got.matches(want, 0) {
			fail("point gone", "point %s had %v, and now has %v: %v", at, want, got, err)
		}
	}
	for id, want := range s.guarded.branches {
		if got, err := s.readPoint(node, "", id); err != nil || !got.matches(want, 0) {
			fail("branch gone", "branch %s had %v, and now has %v: %v", id, want, got, err)
		}
	}
}
