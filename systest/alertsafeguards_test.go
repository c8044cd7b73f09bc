package systest

import (
	"bytes"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// One operator tries each way to silence a site or to end its archiving. Afterwards, no file of the node or the host has a secret.
func TestAlertsAndTheArchiveGoOnlyAfterTheDelay(t *testing.T) {
	const secret = "MARKER-secret"
	b := oneNodeBed(t)
	n := b.site.Targets[0]
	run := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, n, nil, args...)) }
	file := func(name, text string) string {
		b.must(os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600))
		return filepath.Join(b.dir, name)
	}
	folder := func(name string) string {
		b.must(os.Mkdir(filepath.Join(b.dir, name), 0o700))
		return filepath.Join(b.dir, name)
	}
	pending := func(want string) {
		b.Helper()
		var methods []string
		for _, r := range b.heldRequests(n) {
			methods = append(methods, r.Method)
		}
		if got := strings.Join(methods, " "); got != want {
			b.Fatalf("the pending requests are %q, want %q", got, want)
		}
	}
	told := func(in *inbox.Inbox, text string) {
		b.Helper()
		b.eventually("an alert with "+text, func() bool {
			return slices.ContainsFunc(in.Accepted(), func(m inbox.Message) bool { return strings.Contains(m.Body, text) })
		})
	}
	web, mail := inbox.Web(t, inbox.Options{}), inbox.Mail(t, inbox.Options{TLS: "starttls", User: "me", Password: secret})
	syslog, err := net.ListenPacket("udp", "127.0.0.1:0")
	b.must(err)
	defer syslog.Close()
	b.saveKey("key.txt", n, "init")
	b.safe()
	first, second := folder("first"), folder("second")
	run("archive", "setup", "--bucket", first)
	run("policy", "put", file("vault", "name: vault\narchive: {every: 1d, keep: 60d}\n"))
	run("safeguards", "set", "--delay", "1h")
	hook := []string{"alert", "setup", "--level", "critical", "--webhook", file("url", web.Addr+"/"+secret)}
	run(append(hook, "--hold", "0s")...)
	run("alert", "setup", "--name", "typo", "--webhook", file("other", web.Addr+"/other"), "--level", "critical")
	run("alert", "remove", "typo")
	run("alert", "setup", "--email", "ops@example.org", "--smtp", mail.Addr, "--user", "me", "--password-file", file("password", secret), "--ca-file", file("ca.pem", mail.CA))
	run("alert", "test")
	b.eventually("the host's test", func() bool { return b.site.Call(b.ctx, b.site.Source, nil, "alert", "test", "webhook") == nil })
	run("events", "forward", "udp://"+syslog.LocalAddr().String())
	pending("")

	run("alert", "remove", "webhook")
	run("alert", "setup", "--repeat", "0")
	run("archive", "remove")
	run("events", "forward", "off")
	pending("DeleteAlertChannel SetAlertTiming RemoveArchive ForwardEvents")
	told(web, "remove the alert channel webhook")
	run(hook...)
	run("alert", "setup", "--repeat", "4h")
	run("archive", "setup", "--bucket", first)
	run("events", "forward", "udp://"+syslog.LocalAddr().String())
	pending("")

	run("alert", "setup", "--level", "critical", "--webhook", file("other", inbox.Web(t, inbox.Options{}).Addr))
	told(web, "remove the replaced alert channel webhook-old")
	run("archive", "setup", "--bucket", first, "--max-keep", "1d")
	run("archive", "setup", "--bucket", second)
	move := b.heldRequests(n)[1].Id
	run("archive", "setup", "--bucket", second)
	if pending("DeleteAlertChannel SetArchive"); b.heldRequests(n)[1].Id != move {
		t.Error("repeating the move restarted its delay")
	}

	// The requests run by themselves once two approvers have skipped the delay.
	as := func(name string, args ...string) {
		b.Helper()
		_, err := b.site.Run(b.ctx, append(args, "--server", "https://"+n.Addr, "--identity", filepath.Join(b.dir, name))...)
		b.must(err)
	}
	waiting, approvers := b.heldRequests(n), []string{"alice", "bob"}
	for _, name := range approvers {
		b.must(b.site.Issue(b.ctx, "operator", name, filepath.Join(b.dir, name)))
	}
	as("alice", "safeguards", "set", "--approvers", "alice,bob")
	appointment := b.heldRequests(n)[2].Id
	as("bob", "approve", appointment)
	b.eventually("the approvers", func() bool { return len(b.heldRequests(n)) == len(waiting) })
	run("safeguards", "set", "--approvers", "alice,bob") // Root vouches for them, so they can skip delays.
	for _, r := range waiting {
		for _, name := range approvers {
			as(name, "approve", r.Id, "--skip-delay")
		}
	}
	b.requestsEnd(n, "SetArchive done", "SetSafeguards done")
	archive, alerts := &adminv1.GetArchiveResponse{}, &adminv1.ListAlertsResponse{}
	b.must(b.site.Call(b.ctx, n, archive, "archive", "status"))
	b.must(b.site.Call(b.ctx, n, alerts, "alert", "list"))
	if archive.Archive.GetUrl() != second || len(alerts.Channels) != 2 {
		t.Errorf("the site has the archive %v and the channels %v", archive.Archive, alerts.Channels)
	}

	for _, node := range b.site.Nodes() {
		node.Kill() // Its files stop changing.
		b.must(filepath.WalkDir(node.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			if bytes.Contains(content, []byte(secret)) {
				t.Errorf("%s has a secret", path)
			}
			return err
		}))
	}
}
