package report

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	// mailDelay lets all nodes store the last hour of a week before its report is written.
	mailDelay = 10 * time.Minute
	mailRows  = 50
)

// mailed is the newest week whose report was queued.
type mailed struct {
	Week time.Time `json:"week"`
}

var mailTable = document.Versioned[mailed]("report-mail")

// covers reports whether the week's report must not be queued again. A record from the far future
// was made by a wrong clock, and must not stop the reports until then.
func (m mailed) covers(week time.Time) bool {
	return !m.Week.Before(week) && m.Week.Sub(week) <= oneWeek
}

// mail queues the report of the last complete week. One Raft command queues it and records that
// it was queued, so this happens once, whichever nodes try.
func (r *Reporter) mail(ctx context.Context, now time.Time) error {
	week := WeekOf(now.Add(-mailDelay)).Add(-oneWeek)
	c := r.o.Cluster.Catalog()
	if last, err := mailTable.Value(c, "week"); err != nil || last.covers(week) {
		return err
	}
	if days := c.Documents(dayTable.Kind); len(days) == 0 || dateOfPart(days[0]) >= dateOf(week.Add(oneWeek)) {
		return nil // the site had not begun to measure
	}
	report, err := r.Build(ctx, week)
	if err != nil {
		return err
	}
	var page strings.Builder
	if err := WriteHTML(&page, report, mailRows); err != nil {
		return err
	}
	message := alert.Report{ID: dateOf(week), Subject: Title(report), Text: plainText(report), HTML: page.String()}
	return r.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if last, err := mailTable.Value(c, "week"); err != nil || last.covers(week) {
			return nil, err
		}
		queued, err := alert.QueueReport(c, message, now)
		if err != nil {
			return nil, err
		}
		record, err := mailTable.Put(c, "week", &mailed{week})
		return append(queued, record...), err
	})
}

func plainText(r *adminv1.GetReportResponse) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(r.Summary, "\n"))
	for _, s := range Sections(r, mailRows) {
		fmt.Fprintf(w, "\n%s\n%s\n", s.Title, strings.Join(s.Head, "\t"))
		for _, row := range s.Rows {
			fmt.Fprintln(w, strings.Join(row.Cells, "\t"))
		}
		if s.More > 0 {
			fmt.Fprintf(w, "%d more not shown; run redoubt report --week %s\n", s.More, dateOf(r.From.AsTime()))
		}
	}
	_ = w.Flush() // a strings.Builder does not fail
	return text.String()
}
