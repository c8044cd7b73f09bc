package alert

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

func refuseFirst(code int) inbox.Options {
	return inbox.Options{Refuse: func(m inbox.Message) int { return map[string]int{"msg_1": code}[m.ID] }}
}

func TestARefusedMessageIsSetAsideVisibly(t *testing.T) {
	mail, web := inbox.Mail(t, refuseFirst(550)), inbox.Web(t, refuseFirst(400))
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, mailTo(mail, "ops@example.org"), &request{Url: web.Addr})
		s.queue(numbered(1))
		s.queue(numbered(2))
		stop := s.lead()
		s.pass(3 * time.Minute)
		stop()
		wantSubjects(t, web, "number 2", "A message was refused")
		if len(mail.Attempts()) != 3 || len(mail.Accepted()) != 2 || len(web.Attempts()) != 3 {
			t.Errorf("the attempts were %v and %v", mail.Attempts(), web.Attempts())
		}
		list, err := View{s.Catalog()}.List()
		must(t, err)
		wantText(t, fmt.Sprint(list.Deliveries), `"dropped"`, "message: 550", "status 400")
		wantText(t, fmt.Sprint(s.recorded), `"number 1" was set aside`)
	})
}

func TestADeferredMessageHoldsBackOnlyItsOwnEnd(t *testing.T) {
	web := inbox.Web(t, refuseFirst(500))
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		start, end := numbered(1), messageAbout(typeResolved, time.Now(), []item{{ID: "7", Object: "group/db"}})
		start.Items, start.Time = end.Items, time.Now().Add(-58*time.Minute)
		s.queue(start)
		s.queue(end)
		s.queue(numbered(2))
		s.lead()
		s.pass(time.Minute)
		wantSubjects(t, web, "number 2")
		wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), "status 500")
		s.pass(2 * time.Minute)
		wantSubjects(t, web, "number 2", "Resolved", "A message was refused")
	})
}

func TestAFullMailboxGetsItsMailLater(t *testing.T) {
	var emptied atomic.Bool
	mail := inbox.Mail(t, inbox.Options{RefuseRecipient: func(to string) int {
		if to == "full@example.org" && !emptied.Load() {
			return 452
		}
		return 0
	}})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, mailTo(mail, "Jo <full@example.org>", "ops@example.org"))
		stop := s.lead()
		for i, typ := range []string{typeFiring, typeReminder} {
			m := numbered(i)
			m.Type = typ
			s.queue(m)
			s.pass(10 * time.Second)
		}
		wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), "452")
		stop()
		emptied.Store(true)
		s.lead()
		s.pass(time.Minute)
		var got []string
		for _, m := range mail.Accepted() {
			got = append(got, fmt.Sprint(m.ID, m.To))
		}
		want := []string{"msg_0[ops@example.org]", "msg_1[ops@example.org]", "msg_0[full@example.org]", "msg_1[full@example.org]"}
		if left := (View{s.Catalog()}).Health(); !slices.Equal(got, want) || len(left) > 0 {
			t.Errorf("got %v, with the health %v", got, left)
		}
	})
}

func TestRetryAfterOutlastsTheLeader(t *testing.T) {
	web := inbox.Web(t, inbox.Options{RetryAfter: "300"})
	web.Set(inbox.Fail)
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		s.queue(numbered(1))
		stop := s.lead()
		s.pass(time.Minute)
		stop()
		web.Set(inbox.Accept)
		s.queue(numbered(2))
		s.lead()
		if s.pass(230 * time.Second); len(web.Attempts()) != 1 {
			t.Fatalf("%d attempts", len(web.Attempts()))
		}
		wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), "pause of 5m")
		s.pass(15 * time.Second)
		wantSubjects(t, web, "number 1", "number 2")
	})
}

func TestARefusingReceiverIsRetriedSlowly(t *testing.T) {
	for status, want := range map[int]string{400: "A message was refused", 403: "number 1", 410: "number 1", 429: "number 1"} {
		var code atomic.Int32
		code.Store(int32(status))
		web := inbox.Web(t, inbox.Options{Refuse: func(inbox.Message) int { return int(code.Load()) }})
		synctest.Test(t, func(t *testing.T) {
			s := newTestSite(t, &request{Url: web.Addr})
			s.queue(numbered(1))
			s.lead()
			if s.pass(5 * time.Minute); len(web.Attempts()) > 4 {
				t.Errorf("status %d: %d attempts", status, len(web.Attempts()))
			}
			wantText(t, fmt.Sprint(View{s.Catalog()}.Health()), fmt.Sprint("status ", status))
			code.Store(0)
			_, err := PutChannel(t.Context(), s, &request{Url: web.Addr}, PutOptions{})
			must(t, err)
			s.pass(5 * time.Second)
			wantSubjects(t, web, want)
		})
	}
}
