package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// testSite has the real catalog, event log and dispatcher, without Raft. In a synctest bubble, its
// servers must come from outside: the clock then stands still during each delivery.
type testSite struct {
	*catalog.Local
	t      *testing.T
	health *events.Tracker
	view   map[string]events.Observation

	mu       sync.Mutex
	log      bytes.Buffer
	recorded []events.Event

	rounds atomic.Uint64
}

// repeat is shorter than the default, because every simulated second costs time.
const repeat = time.Hour

func newTestSite(t *testing.T, channels ...*request) *testSite {
	s := &testSite{Local: catalog.NewLocal(), t: t, view: map[string]events.Observation{}}
	s.health = events.NewTracker(s, "t1")
	_, err := SetTiming(t.Context(), s, &adminv1.SetAlertTimingRequest{Repeat: durationpb.New(repeat)})
	must(t, err)
	for _, r := range channels {
		_, err := PutChannel(t.Context(), s, r, PutOptions{})
		must(t, err)
	}
	return s
}

func (s *testSite) IsLeader() bool { return true }

func (s *testSite) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	docs, err := decide(s.Catalog())
	if err == nil && len(docs) > 0 {
		_, err = s.Propose(ctx, catalog.PutDocuments{Documents: docs})
	}
	return err
}

// lead runs the dispatcher, as a new leader does, until stop is called.
func (s *testSite) lead() (stop func()) {
	o := Options{Transport: newTransport(), Logger: slog.New(slog.NewTextHandler(&s.log, nil)), Record: func(e events.Event) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recorded = append(s.recorded, e)
	}}
	o.HealthRounds = s.rounds.Load
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { RunSite(ctx, o, s) })
	stop = func() { cancel(); running.Wait() }
	s.t.Cleanup(stop)
	return stop
}

func (s *testSite) set(object string, reasons ...events.Reason) {
	s.view[object] = events.Observation{Reasons: reasons}
}

// pass lets the event log record the health that was set, and then lets time pass.
func (s *testSite) pass(d time.Duration) {
	must(s.t, s.health.Health(s.t.Context(), time.Now(), s.view))
	time.Sleep(5 * time.Second)
	must(s.t, s.health.Health(s.t.Context(), time.Now(), s.view))
	s.rounds.Add(1)
	time.Sleep(d - 5*time.Second)
	synctest.Wait()
}

func (s *testSite) queue(m *message) {
	must(s.t, s.Amend(s.t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
		set, err := loadSettings(c)
		must(s.t, err)
		return editOutbox(c, func(o *outbox) { o.add(set.Channels, m) })
	}))
}

func numbered(i int) *message {
	return &message{ID: fmt.Sprint("msg_", i), Type: typeFiring, Time: time.Now(), Subject: fmt.Sprint("number ", i)}
}

var (
	silent = events.Reason{Level: events.Warning, Code: "silent", Text: "no contact", Hint: "check the link"}
	lag    = events.Reason{Level: events.Critical, Code: "lag", Text: "far behind"}
)

type posted struct {
	Type string
	Data struct {
		Subject, Text string
		Incidents     []item
	}
}

func postedTo(t *testing.T, in *inbox.Inbox) (all []posted) {
	for _, m := range in.Accepted() {
		var p posted
		must(t, json.Unmarshal([]byte(m.Body), &p))
		all = append(all, p)
	}
	return all
}

func wantSubjects(t *testing.T, in *inbox.Inbox, prefixes ...string) {
	t.Helper()
	var got []string
	for _, p := range postedTo(t, in) {
		got = append(got, strings.TrimPrefix(p.Data.Subject, "[Redoubt] "))
	}
	if !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
		t.Fatalf("got the messages %q, want %q", got, prefixes)
	}
}

// The groups lose contact over five minutes, become Critical over five more, and recover as slowly.
func TestAnOutageOfAThousandGroupsSendsAtMostFiveMessages(t *testing.T) {
	const groups, steps = 1000, 5
	web := inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		for _, reasons := range [][]events.Reason{{silent}, {lag, silent}, nil} {
			stop, before := s.lead(), len(web.Accepted())
			for step := range steps {
				for g := step; g < groups; g += steps {
					s.set(fmt.Sprint("group/g", g), reasons...)
				}
				if s.pass(time.Minute); reasons != nil && len(web.Accepted()) == before {
					t.Fatal("the first message waits for the whole storm")
				}
			}
			time.Sleep(10 * time.Minute)
			stop()
		}
		if n := len(s.Catalog().Documents(incidentTable.Kind)) + len(s.Catalog().Documents(messageTable.Kind)); n > 0 {
			t.Errorf("%d documents are left", n)
		}
	})
	messages, history := postedTo(t, web), map[string]string{}
	for _, p := range messages {
		for _, it := range p.Data.Incidents {
			history[it.Object+" "+it.ID] += p.Type + " " + it.Level + ", "
		}
		if len(p.Data.Text) > 2000 {
			t.Errorf("a text of %d bytes is no summary", len(p.Data.Text))
		}
	}
	if len(messages) > 5 || len(history) != groups {
		t.Errorf("%d messages about %d incidents", len(messages), len(history))
	}
	for incident, got := range history {
		if got != "alert.firing Warning, alert.firing Critical, alert.resolved Critical, " {
			t.Fatalf("%s: %s", incident, got)
		}
	}
}

func TestTheLifeOfAnIncident(t *testing.T) {
	all, pager := inbox.Web(t, inbox.Options{}), inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: all.Addr}, &request{Name: "pager", Url: pager.Addr, Level: "critical"})
		stop := s.lead()
		s.set("group/brief", silent)
		s.pass(10 * time.Second)
		s.set("group/brief")
		s.set("group/db", silent)
		s.pass(repeat + time.Minute)
		wantSubjects(t, all, "Warning: group/db", "Still Warning: group/db")
		wantSubjects(t, pager)

		stop() // The rest of the incident happens while nobody sends.
		s.set("group/db", lag, silent)
		s.pass(time.Minute)
		s.set("group/db")
		s.pass(time.Minute)
		s.lead()
		s.pass(repeat + time.Minute)
	})
	wantSubjects(t, all, "Warning", "Still Warning", "Critical: group/db", "Resolved: group/db")
	wantSubjects(t, pager, "Critical: group/db", "Resolved: group/db")
	for _, p := range postedTo(t, all) {
		if got, want := p.Data.Incidents[0].ID, postedTo(t, all)[0].Data.Incidents[0].ID; got != want {
			t.Errorf("%s has the incident %s, want %s", p.Type, got, want)
		}
	}
}

func TestAFailedJobIsAnnouncedOnce(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		s.lead()
		s.pass(time.Minute)
		must(t, s.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
			return events.Append(c, []events.Event{
				{Time: time.Now(), Kind: events.KindJob, Action: "reverse", Object: "group/web", Outcome: events.OK},
				{Time: time.Now(), Kind: events.KindJob, Action: "failback", Object: "group/db", Outcome: events.Failed, Text: "no room"}})
		}))
		s.pass(repeat + time.Minute)
	})
	wantSubjects(t, web, "Critical: group/db: the failback failed: no room")
}

func TestEventsWithACodeAreAnnouncedOnce(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Url: web.Addr})
		s.lead()
		s.pass(time.Minute)
		kept := events.Event{Time: time.Now(), Kind: events.KindLock, Object: "group/db", Outcome: events.Denied, Codes: []string{events.CodeLockViolated}, Text: "data is kept"}
		fromHost := events.Event{Time: time.Now(), Kind: events.KindAction, Object: "group/web", Outcome: events.Denied, Codes: kept.Codes}
		upload := events.Event{Time: time.Now(), Kind: events.KindArchive, Object: "group/mail", Outcome: events.Failed}
		must(t, s.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
			return events.Append(c, []events.Event{kept, fromHost, kept, upload})
		}))
		s.pass(5 * time.Minute)
	})
	wantSubjects(t, web, "Critical: group/db: data is kept")
}

func TestOverflowIsNeverSilent(t *testing.T) {
	const extra = 3
	broken, other := inbox.Web(t, inbox.Options{}), inbox.Web(t, inbox.Options{})
	broken.Set(inbox.Fail)
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, &request{Name: "broken", Url: broken.Addr + "/" + secret, Password: secret})
		want := []string{"3 messages were dropped"}
		for i := range maxWaiting + extra {
			if s.queue(numbered(i)); i >= extra {
				want = append(want, fmt.Sprint("number ", i))
			}
		}
		_, err := PutChannel(t.Context(), s, &request{Url: other.Addr}, PutOptions{})
		must(t, err)
		stop := s.lead()
		s.pass(time.Minute)
		for object, reasons := range FailingChannels(s.Catalog()) {
			s.set(object, events.Reason{Level: reasons[0].Level, Code: reasons[0].Code, Text: reasons[0].Text})
		}
		s.pass(time.Minute)
		wantSubjects(t, other, "Warning: channel/broken: the alert channel broken fails")
		wantText(t, postedTo(t, other)[0].Data.Text, "3 messages were dropped")
		list, err := View{s.Catalog()}.List()
		must(t, err)

		broken.Set(inbox.Accept)
		s.pass(time.Minute)
		stop()
		wantSubjects(t, broken, want...)
		visible := fmt.Sprint(list, s.recorded, s.log.String(), other.Accepted())
		if wantText(t, visible, "its 3 oldest messages were dropped", `"dropped"`, "works again", "cannot deliver an alert"); strings.Contains(visible, secret) {
			t.Errorf("a secret is visible in %s", visible)
		}
		if left := (View{s.Catalog()}).Health(); len(left) > 0 {
			t.Errorf("after the deliveries: %v", left)
		}
	})
}

func TestAChannelThatHangsDelaysNoOther(t *testing.T) {
	hanging, web := inbox.Mail(t, inbox.Options{}), inbox.Web(t, inbox.Options{})
	hanging.Set(inbox.Hang)
	s := newTestSite(t, mailTo(hanging, "ops@example.org"), &request{Url: web.Addr})
	s.queue(numbered(1))
	s.queue(numbered(2))
	s.lead()
	for len(web.Accepted()) < 2 || len(hanging.Attempts()) == 0 {
		time.Sleep(time.Millisecond)
	}
	list, err := View{s.Catalog()}.List()
	if must(t, err); list.Channels[0].Error != "" {
		t.Errorf("the other channel waited for this: %s", list.Channels[0].Error)
	}
}

func TestOneBadMessageBlocksNoOther(t *testing.T) {
	mail := inbox.Mail(t, inbox.Options{MaxBytes: 1000})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, mailTo(mail, "ops@example.org"))
		remove := func(kind, name string) {
			d := s.Catalog().Document(kind, name)
			d.Body = nil
			_, err := s.Propose(t.Context(), catalog.PutDocuments{Documents: []catalog.Document{d}})
			must(t, err)
		}
		remove(outboxTable.Kind, single)
		s.queue(&message{ID: "msg_large", Type: typeReport, Text: strings.Repeat("row\n", 1000)})
		s.queue(numbered(1))
		s.queue(numbered(2))
		remove(messageTable.Kind, "msg_1")
		s.lead()
		s.pass(time.Minute)
		if got := mail.Accepted(); len(got) != 3 || got[0].ID != "msg_1" || got[1].ID != "msg_2" {
			t.Errorf("want two alerts, and a notice about the report; got %v", got)
		}
	})
}

func TestARefusedRecipientKeepsMailFromNobodyElse(t *testing.T) {
	mail := inbox.Mail(t, inbox.Options{})
	synctest.Test(t, func(t *testing.T) {
		s := newTestSite(t, mailTo(mail, "gone@example.org", "ops@example.org"))
		s.queue(numbered(1))
		s.lead()
		s.pass(time.Minute)
		wantText(t, fmt.Sprint(only(t, mail).To, View{s.Catalog()}.Health()), "[ops@example.org]", "550")
		_, err := PutChannel(t.Context(), s, mailTo(mail, "ops@example.org"), PutOptions{})
		must(t, err)
		if left := (View{s.Catalog()}).Health(); len(left) > 0 {
			t.Errorf("after the channel was fixed: %v", left)
		}
	})
}
