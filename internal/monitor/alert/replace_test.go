package alert

import (
	"testing"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// editQueue changes the state of a channel as deliveries would.
func (s *testSite) editQueue(name string, change func(*queue)) {
	must(s.t, s.Amend(s.t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
		return editOutbox(c, func(o *outbox) {
			q := o.Queues[name]
			change(&q)
			o.Queues[name] = q
		})
	}))
}

func proven(q *queue) { q.Proven = true }

// replace sets up a channel as a site with a delay does, and returns the name of the predecessor.
func (s *testSite) replace(r *request, keys Keys) string {
	s.t.Helper()
	out, err := PutChannel(s.t.Context(), s, r, PutOptions{Keys: keys, KeepReplaced: true})
	must(s.t, err)
	return out.KeptAs
}

func (s *testSite) standings() map[string]Standing {
	all, err := Standings(s.Catalog())
	must(s.t, err)
	return all
}

func TestAReplacementThatTellsLessKeepsTheOldChannel(t *testing.T) {
	mail := func(change func(*request)) *request {
		r := &request{Name: "a", Recipients: []string{"a@example.org,b@example.org"}, Smtp: "localhost", User: "u", Password: secret, Hosts: "s1"}
		change(r)
		return r
	}
	for what, c := range map[string]struct {
		change func(*request)
		keeps  bool
	}{
		"nothing":          {func(*request) {}, false},
		"more recipients":  {func(r *request) { r.Recipients = append(r.Recipients, "c@example.org") }, false},
		"more hosts":       {func(r *request) { r.Hosts = "all" }, false},
		"no reports":       {func(r *request) { r.Reports = new(false) }, false},
		"fewer recipients": {func(r *request) { r.Recipients = []string{"a@example.org"} }, true},
		"fewer hosts":      {func(r *request) { r.Hosts = "" }, true},
		"a higher level":   {func(r *request) { r.Level = "critical" }, true},
		"another server":   {func(r *request) { r.Smtp = "localhost:26" }, true},
		"another password": {func(r *request) { r.Password = "wrong" }, true},
		"another kind":     {func(r *request) { *r = request{Name: "a", HeartbeatUrl: "https://example.org"} }, true},
	} {
		s, keys := sealingSite(t)
		s.replace(mail(c.change), keys)
		if kept := s.replace(mail(func(*request) {}), keys); kept != "" {
			t.Errorf("%s: a channel that never delivered is kept as %s", what, kept)
		}
		s.editQueue("a", proven)
		if kept := s.replace(mail(c.change), keys); (kept == "a-old") != c.keeps {
			t.Errorf("%s: the old channel is kept as %q", what, kept)
		}
		must(t, keepTidy(t.Context(), s, keys))
		if all := s.standings(); c.keeps && !all["a-old"].Delivered || !c.keeps && !all["a"].Delivered {
			t.Errorf("%s: the channel that people rely on could now be removed at once: %v", what, all)
		}
	}
}

func TestAPredecessorGoesEarlyOnlyIfNoOneLosesAnything(t *testing.T) {
	const url = "https://example.org/hook"
	s, keys := sealingSite(t)
	expect := func(channels int, after string) {
		t.Helper()
		must(t, keepTidy(t.Context(), s, keys))
		if all := s.standings(); len(all) != channels {
			t.Fatalf("after %s, the channels are %v", after, all)
		}
	}
	refused := func(q *queue) { q.Error, q.Failing, q.Failures = "refused", true, 1 }
	s.replace(&request{Url: url, Password: "first"}, keys)
	s.editQueue("webhook", proven)
	s.replace(&request{Url: url, Password: "second"}, keys)
	s.editQueue("webhook", proven)
	expect(2, "a new token, while the old one works")
	s.editQueue("webhook-old", refused)
	if failing := FailingChannels(s.Catalog()); len(failing) > 0 {
		t.Errorf("health reports a replaced channel: %v", failing)
	}
	expect(1, "the end of the old token")

	s.replace(&request{Url: url + "2"}, keys)
	s.editQueue("webhook", proven)
	s.editQueue("webhook-old", refused)
	expect(2, "an outage of the old destination")
	if exported, err := Export(s.Catalog(), keys); err != nil || len(exported) != 1 {
		t.Errorf("%d channels are exported; error: %v", len(exported), err)
	}
	must(t, Reinstate(t.Context(), s, "webhook-old"))
	if len(FailingChannels(s.Catalog())) != 1 {
		t.Error("health ignores a channel whose removal was cancelled")
	}
}

func TestHostsGetOneChannelByDefault(t *testing.T) {
	hook := func(name string) *request { return &request{Name: name, Url: "https://example.org/" + name} }
	s := newTestSite(t, &request{Script: "page"}, hook("b"), hook("a"), hook("c"), hook("b"))
	expect := func(want string) {
		t.Helper()
		for name, ch := range s.standings() {
			if (ch.Channel.Hosts == allHosts) != (name == want) {
				t.Errorf("channel %s has the hosts %s, but they should get only %s", name, ch.Channel.Hosts, want)
			}
		}
	}
	expect("b")
	s.replace(&request{Name: "c", Keep: []string{keepURL}, Level: "critical"}, nil)
	expect("b")
	_, err := DeleteChannel(t.Context(), s, "b")
	must(t, err)
	expect("a")
	s.replace(&request{Name: "a", Url: "https://example.org/a", Password: secret}, nil)
	expect("c")
}

func TestAFailedTestCountsUntilOneSucceeds(t *testing.T) {
	web := inbox.Web(t, inbox.Options{})
	s := newTestSite(t, &request{Url: web.Addr})
	for i, mode := range []inbox.Mode{inbox.Accept, inbox.Fail, inbox.Accept} {
		web.Set(mode)
		_, err := TestSite(t.Context(), s, newTransport(), "")
		must(t, err)
		_, delivering, err := Delivering(s.Catalog())
		must(t, err)
		reasons, works := View{s.Catalog()}.Health(), mode == inbox.Accept
		if (delivering == 1) != works || (len(reasons) == 0) != works {
			t.Errorf("after test %d, %d channels deliver, and health reports %v", i, delivering, reasons)
		}
	}
}
