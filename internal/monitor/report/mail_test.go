package report

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert"
)

func TestEachWeekIsMailedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock starts on Saturday, 2000-01-01
		s := newSite(t)
		channel := &adminv1.PutAlertChannelRequest{Recipients: []string{"ops@example.org"}, Smtp: "mail.example.org", Sender: "redoubt@example.org"}
		if _, err := alert.PutChannel(t.Context(), s, channel, alert.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		t1, t2 := s.reporter("t1"), s.reporter("t2")
		want := func(when string, weeks ...string) {
			t.Helper()
			var bodies []string
			for _, d := range s.Catalog().Documents("alert-message") {
				bodies = append(bodies, string(d.Body))
			}
			missing := slices.ContainsFunc(weeks, func(week string) bool { return !strings.Contains(strings.Join(bodies, ""), week) })
			if missing || len(bodies) != len(weeks) || s.writes[mailTable.Kind] != len(weeks) {
				t.Fatalf("%s: %d messages and %d records, want the weeks %q", when, len(bodies), s.writes[mailTable.Kind], weeks)
			}
		}
		s.run(70*time.Minute, 1, t1, t2)
		time.Sleep(2*oneDay - 70*time.Minute)
		s.run(5*time.Minute, 1, t1, t2)
		want("before the last hour is stored")
		s.run(10*time.Minute, 1, t1, t2)
		want("on Monday", "1999-12-27 to 2000-01-02")
		s.leader.Store("t2")
		s.run(5*time.Minute, 1, t1, t2, s.reporter("t2"))
		want("with another leader", "1999-12-27 to 2000-01-02")
		time.Sleep(9 * oneDay)
		s.run(5*time.Minute, 1, t2)
		want("after the site was down on Monday", "1999-12-27 to 2000-01-02", "2000-01-03 to 2000-01-09")
	})
}
