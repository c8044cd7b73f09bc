package report

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// maxListed is the most incidents, and the most jobs, that a report lists. It counts the others.
const maxListed = 200

// history adds what the event log says about the period to a report.
type history struct {
	out         *adminv1.GetReportResponse
	from, until time.Time
	groups      map[string]*adminv1.ReportGroup
	open        map[string]*adminv1.ReportIncident // by object
}

func addHistory(ctx context.Context, c *catalog.Catalog, out *adminv1.GetReportResponse) error {
	h := history{out: out, from: out.From.AsTime(), until: out.Until.AsTime(), groups: map[string]*adminv1.ReportGroup{}, open: map[string]*adminv1.ReportIncident{}}
	for _, g := range out.Groups {
		h.groups[g.Name] = g
	}
	if first := events.Read(c, events.Query{Limit: 1}).Events; len(first) == 0 {
		out.EventsSince = out.Generated
	} else if first[0].Time.After(h.from) {
		out.EventsSince = timestamppb.New(first[0].Time)
	}
	for _, q := range []events.Query{
		{Until: h.until, Kinds: []string{events.KindHealth}}, // an incident may have begun long before
		{Since: h.from, Until: h.until, Kinds: []string{events.KindCheck, events.KindAction, events.KindJob, events.KindPlan}},
	} {
		for e := range events.All(c, q) {
			if err := ctx.Err(); err != nil {
				return err
			}
			h.add(&e)
		}
	}
	for _, in := range h.open {
		h.list(in)
	}
	h.keepWorstIncidents()
	slices.SortFunc(out.Incidents, func(a, b *adminv1.ReportIncident) int {
		return cmp.Or(a.Began.AsTime().Compare(b.Began.AsTime()), cmp.Compare(a.Subject, b.Subject))
	})
	return nil
}

// subject returns the name of a group, and TYPE/NAME for any other object.
func subject(e *events.Event) string { return strings.TrimPrefix(e.Object, "group/") }

func (h *history) add(e *events.Event) {
	isGroup := subject(e) != e.Object
	switch {
	case e.Kind == events.KindHealth:
		h.addHealth(e)
	case e.Kind == events.KindCheck && isGroup:
		h.addCheck(e)
	case e.Kind == events.KindAction && isGroup && e.Action == "TestFailover" && e.Outcome == events.OK:
		h.group(e).TestFailovers++
	case (e.Kind == events.KindJob || e.Kind == events.KindPlan) && slices.Contains([]string{events.OK, events.Failed, events.Cancelled}, e.Outcome):
		h.addJob(e)
	}
}

// group returns the row of the event's group. It adds one if the group was never sampled.
func (h *history) group(e *events.Event) *adminv1.ReportGroup {
	name := subject(e)
	if h.groups[name] == nil {
		h.groups[name] = groupReport(name, &tally{})
		h.out.Groups = append(h.out.Groups, h.groups[name])
	}
	return h.groups[name]
}

func (h *history) addCheck(e *events.Event) {
	switch g := h.group(e); {
	case e.Outcome == events.OK:
		g.ChecksPassed++
	case slices.Contains(e.Codes, "check-not-run"):
		g.ChecksNotRun++
	default:
		g.ChecksFailed++
	}
}

// addJob keeps the newest jobs.
func (h *history) addJob(e *events.Event) {
	h.out.JobCount++
	jobs := append(h.out.Jobs, &adminv1.ReportJob{Time: timestamppb.New(e.Time), Subject: subject(e), Text: e.Action + ": " + e.New, Failed: e.Outcome == events.Failed})
	h.out.Jobs = jobs[max(0, len(jobs)-maxListed):]
}

func (h *history) addHealth(e *events.Event) {
	in := h.open[e.Object]
	// A critical incident ends with its cause, even if another problem remains.
	solved := in.GetLevel() == events.Critical && (e.New != events.Critical || in.Code != "" && !slices.Contains(e.Codes, in.Code))
	if e.New == events.Normal || solved {
		delete(h.open, e.Object)
		if in != nil && !e.Time.Before(h.from) {
			in.Ended = timestamppb.New(e.Time)
			h.list(in)
		}
		in = nil
	}
	if e.New == events.Normal {
		return
	}
	if in == nil {
		in = &adminv1.ReportIncident{Subject: subject(e), Began: timestamppb.New(e.Time)}
		h.open[e.Object] = in
	}
	// An incident is described as it stood when the period began, unless it got worse.
	if in.Level == "" || e.Time.Before(h.from) || in.Level != events.Critical && e.New == events.Critical {
		in.Level = e.New
		in.Text, _, _ = strings.Cut(e.Text, "\n")
		if len(e.Codes) > 0 {
			in.Code = e.Codes[0]
		}
	}
}

func (h *history) list(in *adminv1.ReportIncident) {
	h.out.IncidentCount++
	if h.out.Incidents = append(h.out.Incidents, in); len(h.out.Incidents) >= 2*maxListed {
		h.keepWorstIncidents()
	}
}

// keepWorstIncidents keeps maxListed incidents: the critical ones first, and then the longest.
func (h *history) keepWorstIncidents() {
	lasted := func(in *adminv1.ReportIncident) time.Duration {
		return cmp.Or(in.Ended, h.out.Until).AsTime().Sub(in.Began.AsTime())
	}
	list := h.out.Incidents
	slices.SortFunc(list, func(a, b *adminv1.ReportIncident) int {
		return cmp.Or(one(b.Level == events.Critical)-one(a.Level == events.Critical), cmp.Compare(lasted(b), lasted(a)), cmp.Compare(a.Subject, b.Subject))
	})
	h.out.Incidents = list[:min(len(list), maxListed)]
}
