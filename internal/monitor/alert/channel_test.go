package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	webhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

type request = adminv1.PutAlertChannelRequest

const (
	secret = "hunter2-secret"
	// hostile means something to mail servers and clients, to Slack and to shells.
	hostile = "größe\r\nBcc: thief@example.org\r\n.\r\n=?utf-8?q?x?= <!channel> <b|c> & $(echo run) `echo run`\x00\x1b[2J"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTransport() *Transport {
	return &Transport{Site: func() string { return "dr" }, Sender: "t1", Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}}
}

// sendHostile sends a message about a problem with hostile text, and returns the channel's signing key.
func sendHostile(t *testing.T, tr *Transport, r *request) (key string, _ *failure) {
	t.Helper()
	ch, err := newChannel(r)
	must(t, err)
	key = ch.generateKey()
	in := incident{ID: "7", Object: "group/db", Problem: *critical("lag", hostile, "wait")}
	return key, tr.send(t.Context(), &ch, messageAbout(typeFiring, time.Now(), []item{in.item()}).render(&ch))
}

func only(t *testing.T, in *inbox.Inbox) inbox.Message {
	t.Helper()
	got := in.Accepted()
	if len(got) != 1 {
		t.Fatalf("%d messages arrived, want 1", len(got))
	}
	return got[0]
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in %q", want, got)
		}
	}
}

func wantFailure(t *testing.T, f *failure, want string) {
	t.Helper()
	if f == nil {
		t.Fatalf("the delivery succeeded, want %q", want)
	}
	if wantText(t, f.cause+"; "+f.hint, want); strings.Contains(f.cause+f.hint, secret) {
		t.Errorf("the error has the secret: %s; %s", f.cause, f.hint)
	}
}

func mailTo(in *inbox.Inbox, recipients ...string) *request {
	return &request{Recipients: recipients, Smtp: in.Addr}
}

func TestMailArrivesWithItsTextAsText(t *testing.T) {
	for _, mode := range []string{"", tlsStart, tlsImplicit} {
		in := inbox.Mail(t, inbox.Options{TLS: mode, User: "me", Password: secret})
		r := mailTo(in, `"Müller, Jo" <jo@example.org>, ops@example.org`)
		r.User, r.Password, r.Ca, r.Tls = "me", secret, in.CA, map[string]string{"": tlsNone, tlsImplicit: tlsImplicit}[mode]
		if _, f := sendHostile(t, newTransport(), r); f != nil {
			t.Fatalf("TLS mode %q: %v", mode, f)
		}
		m := only(t, in)
		if m.TLS != (mode != "") || !slices.Equal(m.To, []string{"jo@example.org", "ops@example.org"}) || m.Header.Get("Bcc") != "" {
			t.Errorf("TLS mode %q: got %+v", mode, m)
		}
		wantText(t, m.Hello, ".")
		subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
		must(t, err)
		wantText(t, subject, "[Redoubt] Critical: group/db: größe  Bcc:", "= ?utf-8?q?x?=")
		body, err := io.ReadAll(quotedprintable.NewReader(strings.NewReader(m.Body)))
		must(t, err)
		wantText(t, string(body), "größe", "Hint: wait", "Incident 7", "Sent by t1")
	}
}

func TestMailFailuresNameTheirCause(t *testing.T) {
	plain, encrypted := inbox.Mail(t, inbox.Options{}), inbox.Mail(t, inbox.Options{TLS: tlsStart, User: "me", Password: "another"})
	for want, r := range map[string]*request{
		"does not offer STARTTLS": {Smtp: plain.Addr, User: "me", Password: secret},
		"does not expect TLS":     {Smtp: plain.Addr, Tls: tlsImplicit},
		"--ca-file":               {Smtp: encrypted.Addr, Tls: tlsStart},
		"does not support OAuth":  {Smtp: inbox.Mail(t, inbox.Options{Mechanism: "XOAUTH2"}).Addr, Tls: tlsNone, User: "me", Password: secret},
		"cannot log in":           {Smtp: encrypted.Addr, Ca: encrypted.CA, User: "me", Password: secret},
		"log in with --user":      {Smtp: encrypted.Addr, Ca: encrypted.CA},
	} {
		r.Recipients = []string{"ops@example.org"}
		_, f := sendHostile(t, newTransport(), r)
		wantFailure(t, f, want)
	}
	if n := len(plain.Attempts()) + len(encrypted.Attempts()); n > 0 {
		t.Errorf("%d messages were sent", n)
	}
}

func TestWebhookFormats(t *testing.T) {
	for _, format := range []string{formatJSON, formatSlack, formatTeams, formatDiscord, formatNtfy} {
		in := inbox.Web(t, inbox.Options{TLS: "tls"})
		key, f := sendHostile(t, newTransport(), &request{Url: in.Addr + "/topic", Format: format, Ca: in.CA, Password: secret})
		if f != nil {
			t.Fatalf("%s: %v", format, f)
		}
		m := only(t, in)
		verifier, err := webhooks.NewWebhook(key)
		must(t, err)
		must(t, verifier.Verify([]byte(m.Body), m.Header))
		wantText(t, m.Header.Get("Authorization"), "Bearer "+secret)
		var body struct {
			Type, Text string
			Mrkdwn     *bool
			Data       struct{ Incidents []item }
		}
		switch format {
		case formatJSON:
			must(t, json.Unmarshal([]byte(m.Body), &body))
			if body.Type != typeFiring || len(body.Data.Incidents) != 1 || body.Data.Incidents[0].ID != "7" {
				t.Errorf("the receiver got %s", m.Body)
			}
		case formatSlack:
			must(t, json.Unmarshal([]byte(m.Body), &body))
			if wantText(t, body.Text, "&lt;!channel&gt;"); strings.ContainsAny(body.Text, "<>") || body.Mrkdwn == nil || *body.Mrkdwn {
				t.Errorf("Slack would find markup in %s", m.Body)
			}
		case formatTeams:
			wantText(t, m.Body, `{"attachments":[{"content":{`, `"type":"AdaptiveCard"`, `"text":"Hint: wait","type":"TextRun"`, `"type":"message"`)
		case formatDiscord:
			wantText(t, m.Body, `"allowed_mentions":{"parse":[]}`, `"content":"[Redoubt] Critical`)
		case formatNtfy:
			title, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Title"))
			must(t, err)
			wantText(t, title+"|"+m.Header.Get("Priority")+"|"+m.Body, "group/db: größe  Bcc:", "|urgent|Critical (lag): group/db")
		}
	}
}

func TestWebhookFailuresHideTheURLAndThePassword(t *testing.T) {
	in := inbox.Web(t, inbox.Options{TLS: "tls"})
	in.Set(inbox.Fail)
	for want, ca := range map[string]string{"HTTP status 503": in.CA, "--ca-file": ""} {
		_, f := sendHostile(t, newTransport(), &request{Url: in.Addr + "/" + secret + "?token=" + secret, Password: secret, Ca: ca})
		wantFailure(t, f, want)
	}
}

func TestADeliveryThatHangsIsGivenUp(t *testing.T) {
	web, mail := inbox.Web(t, inbox.Options{}), inbox.Mail(t, inbox.Options{})
	web.Set(inbox.Hang)
	mail.Set(inbox.Hang)
	tr := newTransport()
	tr.timeout, tr.Scripts = 50*time.Millisecond, scriptDir(t, "hangs", "exec sleep 600")
	for _, r := range []*request{{Url: web.Addr}, mailTo(mail, "ops@example.org"), {Script: "hangs"}} {
		_, f := sendHostile(t, tr, r)
		wantFailure(t, f, "did not finish within 50ms")
	}
}

func scriptDir(t *testing.T, name, body string) hook.Dir {
	dir := t.TempDir()
	must(t, errors.Join(os.Chmod(dir, 0o700), os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700)))
	return hook.Dir(dir)
}

func TestACommandGetsTheMessageAsData(t *testing.T) {
	tr := newTransport()
	tr.Scripts = scriptDir(t, "page", `{ echo "$# $REDOUBT_ALERT_TYPE $REDOUBT_ALERT_LEVEL"; printenv REDOUBT_ALERT_SUBJECT; cat; } >"$0.out"`)
	if _, f := sendHostile(t, tr, &request{Script: "page"}); f != nil {
		t.Fatal(f)
	}
	out, err := os.ReadFile(filepath.Join(string(tr.Scripts), "page.out"))
	must(t, err)
	lines := strings.Split(string(out), "\n")
	if len(lines) != 3 || lines[0] != "0 alert.firing Critical" || !json.Valid([]byte(lines[2])) {
		t.Fatalf("the script got %q", out)
	}
	wantText(t, lines[1], "$(echo run) `echo run`")
}

func TestACommandIsOnlyASafeScriptOfTheDirectory(t *testing.T) {
	outside := filepath.Join(string(scriptDir(t, "other", `touch "$0.ran"`)), "other")
	tr := newTransport()
	tr.Scripts = scriptDir(t, "writable", "")
	dir := string(tr.Scripts)
	must(t, errors.Join(os.Chmod(filepath.Join(dir, "writable"), 0o777), os.Symlink(outside, filepath.Join(dir, "link"))))
	relative, err := filepath.Rel(dir, outside)
	must(t, err)
	// A host gets its channels over the network, so the names are checked again when they are used.
	for name, want := range map[string]string{outside: "a name has", relative: "a name has", "writable -x": "a name has",
		"link": "symbolic link", "writable": "other users", "missing": "not found"} {
		wantFailure(t, tr.send(t.Context(), &channel{Kind: kindCommand, Script: name}, newMessage(typeTest, time.Now())), want)
	}
	if _, err := os.Stat(outside + ".ran"); err == nil {
		t.Error("a script outside the directory ran")
	}
	wantText(t, newTransport().ScriptWarning("page"), "t1 has no script directory")
}

func TestBadChannelsAreRefused(t *testing.T) {
	ops := []string{"ops@example.org"}
	for i, r := range []*request{
		{}, {Script: "../page"}, {Script: "page", Password: secret}, {Script: "page", Level: "loud"}, {Script: "page", Url: "https://example.org"},
		{Recipients: ops}, {Recipients: []string{"ops"}, Smtp: "example.org"}, {Recipients: []string{"ops@example.org\r\nBcc: x@example.org"}, Smtp: "example.org"},
		{Recipients: ops, Smtp: "smtp://me:" + secret + "@example.org"}, {Recipients: ops, Smtp: "example.org", Tls: tlsNone, User: "me", Password: secret},
		{HeartbeatUrl: secret}, {HeartbeatUrl: "https://example.org", Hosts: "all"}, {HeartbeatUrl: "https://example.org", Url: "https://example.org"},
		{Url: "ftp://example.org/" + secret}, {Url: "https://exa mple.org/" + secret}, {Url: "https://" + secret + "@example.org"},
		{Url: "https://example.org", Key: secret}, {Url: "https://example.org", Password: secret + "\nX: y"}, {Url: "https://example.org", Ca: "none"},
	} {
		if _, err := newChannel(r); !errors.Is(err, redoubt.ErrInvalid) || strings.Contains(err.Error()+redoubt.Hint(err), secret) {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

func TestHostsGetPasswordsOnlyOnRequest(t *testing.T) {
	for r, want := range map[*request]bool{
		{Url: "https://example.org"}: true, {Url: "https://me:" + secret + "@example.org"}: false, {Script: "page"}: false, {HeartbeatUrl: "https://example.org"}: false,
		{Url: "https://example.org", Hosts: "s10"}: false, {Url: "https://example.org", Password: secret, Hosts: "s2, s1"}: true,
	} {
		ch, err := newChannel(r)
		if must(t, err); ch.sharedWith("s1") != want {
			t.Errorf("%+v: shared is %t", ch, !want)
		}
	}
}

func TestHelloName(t *testing.T) {
	const hosts = "127.0.0.1 localhost.localdomain t3\n127.0.1.1\tt1.example.org t1 # t2\n"
	for _, c := range [][3]string{
		{"a.example.org", "192.0.2.1:9", "a.example.org"}, {"t1", "192.0.2.1:9", "t1.example.org"}, {"t2", "192.0.2.1:9", "[192.0.2.1]"},
		{"t3", "[fe80::1%eth0]:9", "[IPv6:fe80::1]"}, {"a_b.example.org", "[::ffff:192.0.2.1]:9", "[192.0.2.1]"},
	} {
		if got := helloName(c[0], hosts, c[1]); got != c[2] {
			t.Errorf("%s at %s greets as %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestRetryAfterValues(t *testing.T) {
	for value, want := range map[string]time.Duration{"": 0, "-1": 0, "soon": 0, "90": 90 * time.Second, "99999999999999999999": maxRetryAfter,
		"Sun, 06 Nov 1994 09:00:00 GMT": time.Hour, "Sun Nov  6 08:01:00 1994": time.Minute, "Sun, 06 Nov 1994 07:00:00 GMT": 0} {
		if got := retryAfter(http.Header{"Retry-After": {value}, "Date": {"Sun, 06 Nov 1994 08:00:00 GMT"}}, time.Now()); got != want {
			t.Errorf("%q: %s, want %s", value, got, want)
		}
	}
}

func TestMessagesFitDiscord(t *testing.T) {
	for path, field := range map[string]string{"\n  \n": "content", "/slack": "text"} {
		ch, err := newChannel(&request{Url: "https://discord.com/api/webhooks/1/token" + path})
		must(t, err)
		body, _, err := newTransport().encode(&ch, &message{Subject: "long", Text: strings.Repeat("a<b ", 2000)}, true)
		var got map[string]any
		must(t, errors.Join(err, json.Unmarshal(body, &got)))
		if text, _ := got[field].(string); text == "" || len(text) > 2000 {
			t.Errorf("%s has %d bytes", field, len(text))
		}
	}
}
