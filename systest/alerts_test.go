package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	webhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// alertBed is a site that sends its alerts to a mail server and a web server.
type alertBed struct {
	*bed
	mail, web *inbox.Inbox
	began     time.Time
}

// postedAlert is the body of a webhook.
type postedAlert struct {
	Type string
	Data struct {
		ID, Sender string
		Incidents  []struct {
			ID, Object string
			Codes      []string
			Once       bool
		}
	}
}

func (b *alertBed) decode(m inbox.Message) (p postedAlert) {
	b.must(json.Unmarshal([]byte(m.Body), &p))
	return p
}

func (b *alertBed) await(what string, check func() error) {
	b.Helper()
	said := ""
	for deadline := time.Now().Add(2 * patience); ; time.Sleep(250 * time.Millisecond) {
		err := check()
		if err == nil {
			b.Logf("%4.1fs: %s", time.Since(b.began).Seconds(), what)
			return
		}
		if err.Error() != said {
			said = err.Error()
			b.Logf("%4.1fs: waiting: %s", time.Since(b.began).Seconds(), said)
		}
		if time.Now().After(deadline) {
			for _, m := range b.web.Attempts() {
				b.Logf("accepted %t: %+v", m.Accepted, b.decode(m))
			}
			b.Fatalf("waiting for %s: %v", what, err)
		}
	}
}

// awaitAttempt waits until sender has offered both servers a message with this type, object and code.
func (b *alertBed) awaitAttempt(sender *site.Node, typ, object, code string) {
	b.Helper()
	b.await(fmt.Sprint(typ, " about ", object, " from ", sender.Name), func() error {
		for _, m := range b.web.Attempts() {
			p := b.decode(m)
			mailed := slices.ContainsFunc(b.mail.Attempts(), func(x inbox.Message) bool { return x.ID == m.ID && strings.Contains(x.Body, "Sent by "+sender.Name) })
			for _, in := range p.Data.Incidents {
				if mailed && p.Type == typ && p.Data.Sender == sender.Name && in.Object == object && slices.Contains(in.Codes, code) {
					return nil
				}
			}
		}
		return errors.New("there was no such attempt")
	})
}

// awaitState waits until the objects have an incident in this state, or none if it is empty.
func (b *alertBed) awaitState(n *site.Node, state string, objects ...string) {
	b.Helper()
	b.await(fmt.Sprintf("the state %q of %v", state, objects), func() error {
		var list adminv1.ListAlertsResponse
		b.must(b.site.Call(b.ctx, n, &list, "alert", "incidents"))
		states := map[string]string{}
		for _, in := range list.Incidents {
			states[in.Object] = in.State
		}
		if slices.ContainsFunc(objects, func(o string) bool { return states[o] != state }) {
			return fmt.Errorf("the incidents are %v", list.Incidents)
		}
		return nil
	})
}

// leaderOf waits until one of the nodes leads, and returns it and the others.
func (b *alertBed) leaderOf(nodes []*site.Node) (*site.Node, []*site.Node) {
	b.Helper()
	i := -1
	b.wait(nodes[0], "a leader", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if i = slices.IndexFunc(nodes, func(n *site.Node) bool { return n.Name == leader(st) }); i < 0 {
			return errors.New("there is none")
		}
		return nil
	})
	return nodes[i], slices.Delete(slices.Clone(nodes), i, i+1)
}

// complete checks that every message that was ever tried has arrived, that both servers have every
// start and end, and that every incident has ended, under the ID with which it began.
func (b *alertBed) complete() error {
	has := func(in *inbox.Inbox, id string) bool {
		return slices.ContainsFunc(in.Accepted(), func(m inbox.Message) bool { return m.ID == id })
	}
	for _, in := range []*inbox.Inbox{b.mail, b.web} {
		for _, m := range in.Attempts() {
			if !has(in, m.ID) {
				return fmt.Errorf("%s has not reached %s", m.ID, in.Addr)
			}
		}
	}
	open, seen := map[string]bool{}, map[string]bool{}
	for _, m := range b.web.Accepted() {
		if seen[m.ID] {
			continue
		}
		seen[m.ID] = true
		p := b.decode(m)
		for _, in := range p.Data.Incidents {
			key := in.Object + " " + in.ID
			switch {
			case p.Type != "alert.firing" && !open[key]:
				b.Fatalf("%s about %s, which is not open", p.Type, key)
			case p.Type != "alert.reminder" && !strings.HasPrefix(in.Object, "channel/") && !has(b.mail, m.ID):
				return fmt.Errorf("%s about %s was not mailed", p.Type, key)
			case p.Type == "alert.resolved" || in.Once:
				delete(open, key)
			default:
				open[key] = true
			}
		}
	}
	if len(open) > 0 {
		return fmt.Errorf("these incidents have no end: %v", open)
	}
	return nil
}

// One node after the other is killed while it sends, and the receivers fail, hang and return.
func TestAlertsSurviveKillsAndBadReceivers(t *testing.T) {
	const secret = "MARKER-secret"
	b := &alertBed{began: time.Now(), web: inbox.Web(t, inbox.Options{}), mail: inbox.Mail(t, inbox.Options{TLS: "starttls", User: "me", Password: secret})}
	b.bed = newBedOf(t, site.Options{Checks: scripts(t, map[string]string{"bad": "exit 3", "good": ""})})
	host := b.site.Source
	first, rest := b.leaderOf(b.site.Targets)
	file := func(name, text string) string {
		b.must(os.WriteFile(filepath.Join(b.dir, name), []byte(text+"\r\n"), 0o600))
		return filepath.Join(b.dir, name)
	}
	var hook adminv1.PutAlertChannelResponse
	b.must(b.site.Call(b.ctx, rest[0], &hook, "alert", "setup", "--webhook", file("url", b.web.Addr+"/"+secret), "--hold", "1s", "--repeat", "1s"))
	b.must(b.site.Call(b.ctx, rest[0], nil, "alert", "setup", "--email", "ops@example.org", "--smtp", b.mail.Addr, "--hosts", host.Name,
		"--user", "me", "--password-file", file("password", secret), "--ca-file", file("mail-ca.pem", b.mail.CA)))
	b.must(b.site.Call(b.ctx, rest[1], nil, "alert", "test"))

	// Incidents begin and end while both receivers hang. One is about a third channel, which fails.
	broken := inbox.Web(t, inbox.Options{})
	broken.Set(inbox.Fail)
	b.must(b.site.Call(b.ctx, first, nil, "alert", "setup", "--name", "broken", "--webhook", file("url", broken.Addr+"/"+secret), "--hosts", "none"))
	b.mail.Set(inbox.Hang)
	b.web.Set(inbox.Hang)
	if b.site.Call(b.ctx, rest[0], nil, "check", "run", groupName, "--script", "bad") == nil {
		t.Fatal("the bad check passed")
	}
	b.awaitAttempt(first, "alert.firing", "group/"+groupName, "check-failed")
	b.awaitState(first, "firing", "group/"+groupName, "channel/broken")
	b.must(b.site.Call(b.ctx, rest[0], nil, "check", "run", groupName, "--script", "good"))
	b.must(b.site.Call(b.ctx, rest[0], nil, "alert", "remove", "broken"))
	b.awaitState(first, "", "group/"+groupName, "channel/broken")

	// The leader dies in the middle of a delivery. The next one repeats it, and sends the rest.
	first.Kill()
	b.mail.Set(inbox.Fail)
	b.web.Set(inbox.Fail)
	second, rest := b.leaderOf(rest)
	b.awaitAttempt(second, "alert.firing", "group/"+groupName, "check-failed")
	b.mail.Set(inbox.Accept)
	b.web.Set(inbox.Accept)
	b.awaitAttempt(second, "alert.resolved", "group/"+groupName, "check-failed")
	b.awaitAttempt(second, "alert.resolved", "channel/broken", "alert-failing")
	b.await("the channels on the host", func() error { return b.site.Call(b.ctx, host, nil, "alert", "test", "email") })

	// The last node has no quorum, and dies before its alert is accepted. Then the host is alone.
	b.mail.Set(inbox.Fail)
	b.web.Set(inbox.Fail)
	last := rest[0]
	second.Kill()
	b.awaitAttempt(last, "alert.firing", "node/"+last.Name, "no-majority")
	last.Kill()
	b.mail.Set(inbox.Accept)
	b.web.Set(inbox.Accept)
	b.awaitAttempt(host, "alert.reminder", "host/"+host.Name, "site-unreachable")

	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.await("the end of every incident", b.complete)

	verifier, err := webhooks.NewWebhook(hook.Key)
	b.must(err)
	for _, m := range b.web.Attempts() {
		b.must(verifier.VerifyIgnoringTimestamp([]byte(m.Body), m.Header)) // A slow machine may exceed the tolerance.
	}
	b.keepsSecrets(secret, strings.TrimPrefix(hook.Key, "whsec_"))
}

// keepsSecrets searches the logs, the events and the listings for the secrets.
func (b *alertBed) keepsSecrets(secrets ...string) {
	search := func(where string, text []byte, err error) {
		b.must(err)
		if slices.ContainsFunc(secrets, func(s string) bool { return strings.Contains(string(text), s) }) {
			b.Errorf("%s has a secret", where)
		}
	}
	for _, n := range b.site.Nodes() {
		text, err := os.ReadFile(n.LogPath())
		search("the log of "+n.Name, text, err)
	}
	for command, n := range map[string]*site.Node{"events --limit 1000": b.site.Targets[0], "alert list": b.site.Targets[0], "alert deliveries": b.site.Source} {
		args := append([]string{"--json", "--socket", n.AdminSocket()}, strings.Fields(command)...)
		text, err := exec.CommandContext(b.ctx, filepath.Join(binDir, "redoubt"), args...).Output()
		if search(command, text, err); strings.HasPrefix(command, "events") && !strings.Contains(string(text), "PutAlertChannel") {
			b.Errorf("the events lack the setup of the channels: %s", text)
		}
	}
}
