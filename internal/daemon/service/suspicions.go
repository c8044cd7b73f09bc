package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/timeline"
)

// ListSuspicions lists the suspicions of mass encryption of one group or of all.
func (s *points) ListSuspicions(ctx context.Context, r *adminv1.ListSuspicionsRequest) (*adminv1.ListSuspicionsResponse, error) {
	ctx, _ = cluster.ReadOnly(ctx)
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	c, out := s.target.Node.Catalog(), &adminv1.ListSuspicionsResponse{}
	groups := c.Groups()
	if r.GetGroup() != "" {
		g, err := s.target.Store.History().Group(redoubt.GroupID(r.GetGroup()))
		if err != nil {
			return nil, err
		}
		groups = []catalog.Group{g}
	}
	for _, g := range groups {
		all, err := suspicion.Of(c, &g)
		if err != nil {
			return nil, err
		}
		for _, x := range all {
			out.Suspicions = append(out.Suspicions, s.target.suspicion(&g, &x))
		}
		if r.GetGroup() != "" {
			if out.Detection, err = s.target.detection(&g, all); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// CloseSuspicion dismisses a suspicion as a false alarm, or marks it as resolved.
func (s *points) CloseSuspicion(ctx context.Context, r *adminv1.CloseSuspicionRequest) (*adminv1.CloseSuspicionResponse, error) {
	g, err := s.target.Store.History().CurrentGroup(ctx, redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	state := suspicion.Resolved
	if r.GetFalseAlarm() {
		state = suspicion.Dismissed
	}
	closed, err := suspicion.Close(ctx, s.target.Node, &g, r.GetNumber(), state, caller(ctx), time.Now())
	if err != nil {
		return nil, err
	}
	return &adminv1.CloseSuspicionResponse{Suspicion: s.target.suspicion(&g, &closed)}, nil
}

func (t *Target) detection(g *catalog.Group, all suspicion.List) (*adminv1.Detection, error) {
	st, err := t.Detector.Status(g, all)
	d := &adminv1.Detection{Off: st.Off, ReplacedBytes: uint64(st.Level.Bytes), ReplacedBytesLimit: uint64(st.Limit.Bytes),
		RandomFiles: uint64(st.Level.Files), RandomFilesLimit: uint64(st.Limit.Files),
		LostHeaders: uint64(st.Level.Headers), LostHeadersLimit: uint64(st.Limit.Headers), Skipped: st.Skipped.String()}
	if !st.Examined.IsZero() {
		d.ExaminedPoint = st.Examined.String()
	}
	return d, err
}

func (t *Target) suspicion(g *catalog.Group, s *suspicion.Suspicion) *adminv1.Suspicion {
	out := &adminv1.Suspicion{Group: string(g.ID), Number: s.Number, State: s.State, Detected: stamp(s.Detected), DetectedPoint: s.At.String(),
		CleanPoint: s.Clean.String(), CleanTime: admin.FromNanos(s.CleanTime), ReplacedBytes: uint64(s.Peak.Bytes), RandomFiles: uint64(s.Peak.Files),
		LostHeaders: uint64(s.Peak.Headers), ClosedBy: s.ClosedBy}
	if s.State != suspicion.Open {
		out.Closed = stamp(s.Closed)
	} else if !s.Affects(g) {
		out.State = "bypassed"
	}
	for _, p := range t.Node.Catalog().Retention(g.ID).Pins {
		if p.Name == s.PinName() && p.Position == s.Clean {
			out.KeptUntil = admin.FromNanos(p.Until)
		}
	}
	return out
}

// suspicionsOf returns the suspicions of a group. If their document is unreadable, the site's health says so.
func (t *Target) suspicionsOf(id redoubt.GroupID) (*catalog.Group, suspicion.List) {
	g, _ := t.Node.Catalog().Group(id)
	all, _ := suspicion.Of(t.Node.Catalog(), &g)
	return &g, all
}

// suspicionReasons returns the health reason of a group under suspicion. The group's host is not
// told, because an intruder would read it there.
func (t *Target) suspicionReasons(id redoubt.GroupID) []health.Reason {
	g, all := t.suspicionsOf(id)
	i := slices.IndexFunc(all, func(s suspicion.Suspicion) bool { return s.Affects(g) })
	if i < 0 {
		return nil
	}
	return []health.Reason{health.MassEncryption.For(id, all[i].Detected, all[i].Clean)}
}

// checkSuspicion warns that a planned failover does not undo an attack.
func (p *preflight) checkSuspicion(context.Context) {
	for _, c := range p.keptAttack(p.g) {
		p.warn("suspicion", c.Text, c.Hint)
	}
}

// detectionReasons returns the health reason of a group whose writes this node fails to examine.
func (t *Target) detectionReasons(id redoubt.GroupID) []health.Reason {
	err := t.Detector.Failing(id)
	if err == nil {
		return nil
	}
	r := health.DetectionFailing.For(id, err)
	r.Text = strings.ReplaceAll(r.Text, "\n", "; ") // Each unreadable shard adds a line.
	return []health.Reason{r}
}

// suspicionActivities makes the event log record each suspicion. The group's health raises the alert.
func suspicionActivities(c *catalog.Catalog, g *catalog.Group) (out []events.Activity) {
	all, _ := suspicion.Of(c, g) // The site's health reports an unreadable document.
	for _, s := range all {
		out = append(out, events.Activity{Key: fmt.Sprint("suspicion ", s.Number), Event: events.Event{Time: s.Detected, Kind: events.KindDetection, Action: "suspect",
			Object: "group/" + string(g.ID), ID: fmt.Sprint(s.Number), New: s.Clean.String(), Outcome: events.OK,
			Text: "the last clean point is estimated to be " + s.Clean.String(), Hint: "run redoubt suspicion list " + string(g.ID)}})
	}
	return out
}

// detectionOffActivity makes the event log record that detection was turned off, whatever caused it.
func detectionOffActivity(id redoubt.GroupID) events.Activity {
	return events.Activity{Key: "detection", Event: events.Event{Time: time.Now(), Kind: events.KindDetection, Action: events.ActionChange,
		Object: "group/" + string(id), New: "off", Outcome: events.OK, Codes: []string{events.CodeProtectionReduced},
		Text: "a policy has turned the detection of mass encryption off", Hint: "to see which policies apply, run redoubt policy explain " + string(id)}}
}

// markSuspicions adds the suspicions that were not dismissed to a listing of points.
func (t *Target) markSuspicions(id redoubt.GroupID, out *adminv1.ListPointsResponse) {
	g, all := t.suspicionsOf(id)
	for _, s := range all {
		if s.State == suspicion.Dismissed {
			continue
		}
		out.Suspicions = append(out.Suspicions, t.suspicion(g, &s))
		for _, p := range out.Points {
			p.Suspect = p.Suspect || s.Taints(g) && p.Position.GetLsn() > uint64(s.Clean.LSN)
		}
	}
}

// suspicionEvents returns the suspicions that were not dismissed and touch a range of the timeline.
func (t *Target) suspicionEvents(id redoubt.GroupID, b history.Buckets) (out []history.Event) {
	_, all := t.suspicionsOf(id)
	for _, s := range all {
		e := history.Event{Kind: "suspicion", Name: fmt.Sprint(s.Number), Position: s.Clean, Time: s.CleanTime, Until: max(s.CleanTime, s.Detected.UnixNano())}
		if s.State != suspicion.Dismissed && e.Time < b.To && e.Until >= b.From {
			out = append(out, e)
		}
	}
	return out
}

// suspicionOf returns the earliest suspicion whose writes the point p contains, or nil. Dismissed ones do not count.
func (t *Target) suspicionOf(id redoubt.GroupID, p redoubt.Position) *suspicion.Suspicion {
	g, all := t.suspicionsOf(id)
	past := timeline.Timeline{Suspicions: all.NotDismissed()}
	first, found := past.Suspected(g.Lineage.Path(p))
	for i := range all {
		if found && all[i].Suspicion == first {
			return &all[i]
		}
	}
	return nil
}

// cleanReason explains why latest-clean chose the point p among those up to base, and how far to trust it.
func (t *Target) cleanReason(id redoubt.GroupID, base, p redoubt.Position) string {
	st, _ := t.Detector.Status(t.suspicionsOf(id))
	caution := "; this is an estimate, so check the files"
	if st.Skipped.Last != 0 && st.Skipped.First <= p.LSN {
		caution += "; " + st.Skipped.String()
	}
	if s := t.suspicionOf(id, base); s != nil {
		why := fmt.Sprintf("it precedes the writes that raised suspicion %d at %s", s.Number, s.Detected.UTC().Format(time.RFC3339))
		if p != s.Clean {
			why += fmt.Sprintf(", whose clean point %s is no longer kept", s.Clean)
		}
		return why + caution
	}
	switch {
	case st.Off:
		return "it is the latest point, and was not examined because a policy turns detection off for this group"
	case st.Examined.IsZero():
		return "it is the latest point, and detection has not examined this group yet"
	case st.Examined.LSN < p.LSN:
		return fmt.Sprintf("it is the latest point, and no suspicion concerns it, but detection has only reached %s%s", st.Examined, caution)
	}
	return "it is the latest point, and no suspicion of mass encryption concerns it" + caution
}
