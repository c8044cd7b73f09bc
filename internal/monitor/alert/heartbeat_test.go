package alert

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

func TestTheHeartbeatStopsWhenAlertsWould(t *testing.T) {
	monitor, web := inbox.Web(t, inbox.Options{}), inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{HeartbeatUrl: monitor.Addr})
		s.lead()
		beats := func(when string, want int, pass func(time.Duration)) {
			t.Helper()
			pass(time.Minute)
			before := len(monitor.Accepted())
			pass(70 * time.Second)
			pass(70 * time.Second)
			if got := len(monitor.Accepted()) - before; (got > 0) != (want > 0) || got > want {
				t.Errorf("%s: %d heartbeats, want %d", when, got, want)
			}
		}
		beats("without a channel", 0, s.pass)
		_, err := PutChannel(t.Context(), s, &request{Url: web.Addr}, PutOptions{})
		must(t, err)
		beats("with a channel", 2, s.pass)
		wantSubjects(t, web)
		beats("while health is not evaluated", 0, time.Sleep)
		web.Set(inbox.Fail)
		s.set("group/db", lag)
		beats("while the channel fails", 0, s.pass)
		wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), "no heartbeat is sent, because the channel webhook fails")
		web.Set(inbox.Accept)
		beats("during an announced incident", 2, s.pass)
		monitor.Set(inbox.Fail)
		s.pass(70 * time.Second)
		wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), "heartbeat fails: the receiver responded")
		monitor.Set(inbox.Accept)
		_, err = s.Propose(t.Context(), catalog.PutDocuments{Documents: []catalog.Document{{Kind: incidentTable.Kind, Name: "damaged", Body: []byte("{}")}}})
		must(t, err)
		beats("while incidents cannot be read", 0, s.pass)
	})
	if got := monitor.Accepted()[0].Method; got != http.MethodGet {
		t.Errorf("the method is %s", got)
	}
}
