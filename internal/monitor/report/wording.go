package report

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Title names the report by the days that it covers, and by its site.
func Title(r *adminv1.GetReportResponse) string {
	from := r.GetFrom().AsTime()
	title := fmt.Sprintf("Redoubt report, %s to %s", dateOf(from), dateOf(from.AddDate(0, 0, 6)))
	if r.GetSite() != "" {
		title += ", " + r.GetSite()
	}
	return title
}

// summarise returns the report in a few sentences.
func summarise(r *adminv1.GetReportResponse) []string {
	var protected, measured, met, verified, differed, tested int
	var passed, failed, tests uint32
	for _, g := range r.Groups {
		protected += one(g.ObservedSeconds > 0 && len(g.Lapses) == 0)
		measured += one(g.RpoMeasuredSeconds > 0)
		met += one(g.RpoMeasuredSeconds > 0 && g.RpoMissedSeconds == 0)
		verified += one(g.Verified != nil && !g.Verified.AsTime().Before(r.From.AsTime()))
		differed += one(g.Differed)
		tested += one(g.ChecksPassed+g.TestFailovers > 0)
		passed, failed, tests = passed+g.ChecksPassed, failed+g.ChecksFailed, tests+g.TestFailovers
	}
	period, all := uint32(r.Until.AsTime().Sub(r.From.AsTime()).Seconds()), count(len(r.Groups), "group")
	lines := []string{"Nothing was measured in this period."}
	if r.MeasuredSeconds > 0 {
		lines = []string{fmt.Sprintf("Measured: %s of the period (%s). The figures for protection and RPO leave out the rest, such as times when all nodes were down.", share(r.MeasuredSeconds, period), span(r.MeasuredSeconds))}
	}
	if len(r.Groups) > 0 {
		lines = append(lines,
			fmt.Sprintf("Protected without interruption: %d of %s.", protected, all),
			fmt.Sprintf("Always within the RPO target: %d of %s with a known lag.", met, count(measured, "group")),
			fmt.Sprintf("Verified: %d of %s; the sites differed in %d.", verified, all, differed),
			fmt.Sprintf("Tested: %d of %s, with %s and %s; %s failed.", tested, all, count(int(passed), "passed recovery check"), count(int(tests), "test failover"), count(int(failed), "check")))
	}
	incidents := fmt.Sprintf("Incidents: %d.", r.IncidentCount)
	if r.EventsSince != nil {
		incidents += fmt.Sprintf(" Incidents, jobs and tests are known only from %s UTC.", instant(r.EventsSince))
	}
	return append(lines, incidents, "Capacity: "+r.Capacity.Forecast)
}

func forecastText(c *adminv1.ReportCapacity, groups int) string {
	text := fmt.Sprintf("%s stored, %s free. ", admin.FormatSize(c.StoredBytes), admin.FormatSize(c.FreeBytes))
	growth := fmt.Sprintf("The history grows by %s a day and needs %s more", admin.FormatSize(uint64(c.GrowthBytesPerDay)), admin.FormatSize(c.NeedsBytes))
	switch {
	case int(c.YoungGroups) >= groups:
		return text + "There is too little history for a forecast."
	case c.FullAt != nil:
		text += fmt.Sprintf("%s, so the space will run out around %s.", growth, dateOf(c.FullAt.AsTime()))
	case c.NeedsBytes > 0:
		text += growth + ", which fits."
	default:
		text += "The history is not growing."
	}
	if c.YoungGroups > 0 {
		text += fmt.Sprintf(" This leaves out %s with too little history.", count(int(c.YoungGroups), "group"))
	}
	return text
}

// A Section is one table of the report.
type Section struct {
	Title string
	Head  []string
	Rows  []Row
	More  int // rows that are left out
}

// A Row is one line of a Section.
type Row struct {
	Cells   []string
	Problem bool
}

// Sections returns those tables of a report that have rows, each with at most maxRows of them.
func Sections(r *adminv1.GetReportResponse, maxRows int) (sections []Section) {
	protection := Section{Title: "Protection", Head: []string{"Group", "Host", "Observed", "Protected", "Not protected"}}
	rpo := Section{Title: "RPO", Head: []string{"Group", "Target", "Worst lag", "Within target", "Missed for", "Measured"}}
	tests := Section{Title: "Verification and tests", Head: []string{"Group", "Last verified (UTC)", "Recovery checks", "Test failovers"}}
	for _, g := range r.Groups {
		protection.Rows = append(protection.Rows, protectionRow(g))
		rpo.Rows = append(rpo.Rows, rpoRow(g))
		tests.Rows = append(tests.Rows, testsRow(g))
	}
	incidents := Section{Title: "Incidents", Head: []string{"Began (UTC)", "Lasted", "Level", "Subject", "Problem"}, More: int(r.IncidentCount) - len(r.Incidents)}
	for _, in := range r.Incidents {
		lasted := "unresolved"
		if in.Ended != nil {
			lasted = span(uint32(max(0, in.Ended.AsTime().Sub(in.Began.AsTime()).Seconds())))
		}
		incidents.Rows = append(incidents.Rows, Row{[]string{instant(in.Began), lasted, in.Level, in.Subject, in.Text}, in.Ended == nil || in.Level == admin.HealthCritical})
	}
	jobs := Section{Title: "Jobs and plans", Head: []string{"Ended (UTC)", "Subject", "Result"}, More: int(r.JobCount) - len(r.Jobs)}
	for _, j := range r.Jobs {
		jobs.Rows = append(jobs.Rows, Row{[]string{instant(j.Time), j.Subject, j.Text}, j.Failed})
	}
	for _, s := range []Section{protection, rpo, tests, addressSection(r.Addresses), incidents, jobs} {
		if n := len(s.Rows); n > 0 {
			s.Rows, s.More = s.Rows[:min(n, maxRows)], s.More+max(0, n-maxRows)
			sections = append(sections, s)
		}
	}
	return sections
}

func addressSection(machines []*adminv1.MachineAddresses) Section {
	s := Section{Title: "Current addresses", Head: []string{"Group", "At the secondary site", "Notes"}}
	for _, m := range machines {
		var notes []string
		for _, c := range m.Conflicts {
			notes = append(notes, c.Problem+"; "+c.Hint)
		}
		s.Rows = append(s.Rows, Row{[]string{m.Group, admin.FormatAddresses(m.Addresses), strings.Join(append(notes, m.Warnings...), ". ")}, len(m.Conflicts) > 0})
	}
	return s
}

func protectionRow(g *adminv1.ReportGroup) Row {
	var lapses []string
	for _, l := range g.Lapses {
		lapses = append(lapses, fmt.Sprintf("%s (%s)", l.Reason, span(l.Seconds)))
	}
	for _, disk := range g.UnprotectedDisks {
		lapses = append(lapses, "VM disk "+disk)
	}
	return Row{[]string{g.Name, g.Host, span(g.ObservedSeconds), share(g.ProtectedSeconds, g.ObservedSeconds), strings.Join(lapses, ", ")}, len(g.Lapses) > 0}
}

func rpoRow(g *adminv1.ReportGroup) Row {
	target := timeline.FormatSpan(time.Duration(g.RpoTargetSeconds * float64(time.Second)))
	if g.RpoTargetIsDefault {
		target += " (default)"
	}
	if g.RpoMeasuredSeconds == 0 {
		return Row{Cells: []string{g.Name, target, "unknown", "", "", ""}}
	}
	worst, missed := span(uint32(g.WorstLagSeconds)), ""
	if g.WorstLagSeconds < 10 {
		worst = fmt.Sprintf("%.1fs", g.WorstLagSeconds)
	}
	if g.RpoMissedSeconds > 0 {
		missed = span(g.RpoMissedSeconds)
	}
	return Row{[]string{g.Name, target, worst, share(g.RpoMeasuredSeconds-g.RpoMissedSeconds, g.RpoMeasuredSeconds), missed, span(g.RpoMeasuredSeconds)}, missed != ""}
}

func testsRow(g *adminv1.ReportGroup) Row {
	verified := "never"
	if g.Verified != nil {
		verified = instant(g.Verified)
	}
	if g.Differed {
		verified += "; the sites differed"
	}
	var checks []string
	for i, n := range []uint32{g.ChecksPassed, g.ChecksFailed, g.ChecksNotRun} {
		if n > 0 {
			checks = append(checks, fmt.Sprint(n, " ", [...]string{"passed", "failed", "could not run"}[i]))
		}
	}
	return Row{[]string{g.Name, verified, strings.Join(checks, ", "), fmt.Sprint(g.TestFailovers)}, g.Differed || g.ChecksFailed > 0}
}

func one(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// share rounds down, so that only the whole is shown as 100%.
func share(part, whole uint32) string {
	if whole == 0 {
		return ""
	}
	percent := math.Floor(10000*float64(part)/float64(whole)) / 100
	if percent == 0 && part > 0 {
		return "under 0.01%"
	}
	return strconv.FormatFloat(percent, 'f', -1, 64) + "%"
}

// span writes a duration with its two largest units, such as 3d4h or 5m20s.
func span(seconds uint32) string {
	switch s := seconds; {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm%ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh%dm", s/3600, s%3600/60)
	default:
		return fmt.Sprintf("%dd%dh", s/86400, s%86400/3600)
	}
}

func instant(t *timestamppb.Timestamp) string { return t.AsTime().Format("2006-01-02 15:04") }
