package systest

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// eventually is like until, for a condition that runs a command.
func (b *bed) eventually(what string, ok func() bool) {
	b.Helper()
	for deadline := time.Now().Add(patience); !ok(); time.Sleep(300 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.Fatalf("waited in vain for %s", what)
		}
	}
}

func (b *bed) heldRequests(n *site.Node, args ...string) []*adminv1.HeldRequest {
	b.Helper()
	r := &adminv1.ListRequestsResponse{}
	b.eventually("the list of requests", func() bool { return b.site.Call(b.ctx, n, r, append([]string{"request", "list"}, args...)...) == nil })
	return r.Requests
}

// requestsEnd waits until no request is pending, and checks how the newest ones have ended.
func (b *bed) requestsEnd(n *site.Node, want ...string) {
	b.Helper()
	b.eventually("the end of all requests", func() bool { return len(b.heldRequests(n)) == 0 })
	all := b.heldRequests(n, "--all")
	var got []string
	for _, r := range all[max(len(all)-len(want), 0):] {
		got = append(got, r.Method+" "+r.State)
	}
	if !slices.Equal(got, want) {
		b.Fatalf("the requests ended as %q, want %q: %v", got, want, all)
	}
}

func TestDeletionsWaitAndCanBeUndone(t *testing.T) {
	b := newBed(t)
	n := b.site.Targets[0]
	run := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, n, nil, args...)) }
	retention := func() *adminv1.GetRetentionResponse {
		r := &adminv1.GetRetentionResponse{}
		b.must(b.site.Call(b.ctx, n, r, "retention", "show", groupName))
		return r
	}
	putPolicy := func(keep string) {
		path := filepath.Join(b.dir, "policy.yaml")
		b.must(os.WriteFile(path, []byte("name: p\nretention: "+keep+"\n"), 0o600))
		run("policy", "put", path, "--shorten")
	}
	const long, short, shortest = "every=1h,1h=90d,bookmarks=90d", "every=10m,bookmarks=1d", "every=5s,bookmarks=0s"
	b.change(50)
	b.safe()

	tooLong, preview := filepath.Join(b.dir, "lock.yaml"), &adminv1.PreviewPolicyResponse{}
	b.must(os.WriteFile(tooLong, []byte("name: p\nretention_lock: 91d\n"), 0o600))
	b.must(b.site.Call(b.ctx, n, preview, "policy", "dry-run", tooLong))
	if !strings.Contains(strings.Join(preview.Warnings, "\n"), "at most 90d") {
		t.Errorf("a lock above the site's maximum has the warnings %q", preview.Warnings)
	}

	// With a short delay, everything happens in the end.
	run("safeguards", "set", "--delay", "2s")
	putPolicy(long)
	putPolicy(short)
	run("retention", "pin", groupName, "nightly")
	run("retention", "unpin", groupName, "nightly")
	b.requestsEnd(n, "AcceptPolicy done", "UnpinPoint done")
	b.eventually("the shorter policy", func() bool { return retention().Policy == short })
	run("retention", "set", groupName, shortest)
	b.requestsEnd(n, "SetRetention done")
	if r := retention(); r.Policy != shortest || len(r.Pins) != 0 {
		t.Fatalf("the retention is %v", r)
	}
	run("policy", "delete", "p", "--shorten")
	run("group", "unprotect", groupName, "--delete-points")
	b.eventually("group forget", func() bool { return b.site.Call(b.ctx, n, nil, "group", "forget", groupName) == nil })
	b.eventually("the end of the group", func() bool { return b.site.Call(b.ctx, n, nil, "status", groupName) != nil })
	b.inStateAt(b.site.Source, "Unprotected")
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "protect", groupName))
	b.inStateAt(n, "Protected")
	restart := func(key string) {
		for _, node := range b.site.Targets {
			node.Kill()
			config, err := os.ReadFile(node.Config())
			b.must(errors.Join(err, os.WriteFile(node.Config(), append(config, key...), 0o600)))
		}
		for _, node := range b.site.Targets {
			b.must(node.Start())
		}
		b.heldRequests(n)
	}
	restart("") // Otherwise the next retention pass may be a minute away.
	b.eventually("the first retention pass", func() bool { return retention().Clock != nil })

	// With a long delay, no command and no configuration deletes anything.
	web := inbox.Web(t, inbox.Options{})
	b.must(os.WriteFile(b.dir+"/url", []byte(web.Addr+"/hook"), 0o600))
	run("alert", "setup", "--webhook", b.dir+"/url", "--hold", "1s")
	run("safeguards", "set", "--delay", "1h")
	run("retention", "pin", groupName, "nightly")
	before := retention()
	run("retention", "unpin", groupName, "nightly")
	run("safeguards", "set", "--delay", "0s")
	restart("  retention: " + shortest + "\n")
	b.eventually("a request for the new default", func() bool { return len(b.heldRequests(n)) >= 3 })
	putPolicy(before.Policy)
	putPolicy(shortest)
	run("policy", "accept", groupName)
	run("retention", "set", groupName, shortest)
	deletion := &adminv1.UnprotectGroupResponse{}
	b.must(b.site.Call(b.ctx, n, deletion, "group", "unprotect", groupName, "--delete-points"))
	run("group", "forget", groupName)
	if deletion.GetOutcome().GetState() != "Unprotected" || len(deletion.Warnings) != 1 || !strings.Contains(deletion.Warnings[0], "request cancel "+deletion.GetHeld().GetId()) {
		t.Errorf("the response is %v", deletion)
	}
	b.eventually("the alert", func() bool {
		return slices.ContainsFunc(web.Accepted(), func(m inbox.Message) bool { return strings.Contains(m.Body, deletion.Held.Id) })
	})
	st := &adminv1.GetStatusResponse{}
	b.must(b.site.Call(b.ctx, n, st, "status"))
	if !slices.ContainsFunc(st.Node.Health.Notices, func(r *adminv1.HealthReason) bool { return r.Code == "deletion-pending" }) {
		t.Errorf("the status has the notices %v", st.Node.Health.Notices)
	}
	if now := retention(); now.Policy != before.Policy || len(now.Pins) != 1 || now.Pins[0].Position.GetLsn() != before.Pins[0].Position.GetLsn() {
		t.Fatalf("the retention has changed from %v to %v", before, now)
	}

	// Protecting the group again cancels its deletion, and one command undoes the rest.
	run("group", "protect", groupName)
	b.eventually("the cancelled deletion", func() bool {
		return !slices.ContainsFunc(b.heldRequests(n), func(r *adminv1.HeldRequest) bool { return r.Method == "UnprotectGroup" || r.Method == "ForgetGroup" })
	})
	run("request", "cancel", "--all")
	b.requestsEnd(n, "AcceptPolicy cancelled", "SetRetention cancelled", "UnprotectGroup cancelled", "ForgetGroup cancelled")
	if now := retention(); now.Policy != before.Policy || len(now.Pins) != 1 || now.Pins[0].Name != "nightly" {
		t.Fatalf("after the cancellation, the retention is %v", now)
	}
	b.inStateAt(n, "Protected")
	b.equalSites(n)
}

var requestID = regexp.MustCompile(`request ([0-9a-f]{10}) of`)

func TestASecondPersonMustApprove(t *testing.T) {
	b := bareBed(t)
	t1, host := b.site.Targets[0], b.site.Source
	b.enrol(t1, "site", "init")
	type person func(args ...string) (string, error)
	root := person(func(args ...string) (string, error) {
		return b.site.Run(b.ctx, append(args, "--socket", t1.AdminSocket())...)
	})
	as := func(name string) person {
		return func(args ...string) (string, error) {
			return b.site.Run(b.ctx, append(args, "--server", t1.Addr, "--identity", filepath.Join(b.dir, name))...)
		}
	}
	ok := func(out string, err error) string { b.Helper(); b.must(err); return strings.TrimSpace(out) }
	waits := func(_ string, err error) string {
		b.Helper()
		b.failsWith("waits for approval")("", err)
		return requestID.FindStringSubmatch(err.Error())[1]
	}
	newest := func() string {
		all := b.heldRequests(t1, "--all")
		return all[len(all)-1].Id
	}
	shows := func(want string) {
		b.Helper()
		b.eventually(want, func() bool { return strings.Contains(ok(root("safeguards", "show")), want) })
	}
	alice, alice2, bob, carol := as("alice"), as("alice2"), as("bob"), as("carol")
	ok(alice("join", b.token(t1, "--role", "operator", "--name", "alice")))
	ok(bob("join", b.token(t1, "--role", "operator", "--name", "bob")))
	ok(carol("join", b.token(t1, "--role", "keeper", "--name", "carol")))
	ok(alice2("join", ok(alice("token", "create", "--role", "operator", "--name", "alice2"))))
	spare := ok(alice("token", "create", "--role", "operator", "--approved"))
	shows("delay      7d")
	ok(root("safeguards", "set", "--delay", "0s")) // The site has no recovery points yet.

	// Turning approvals on takes two real people.
	b.failsWith("2 to 20 approvers")(alice("safeguards", "set", "--approvers", "alice"))
	b.failsWith("on the list twice")(alice("safeguards", "set", "--approvers", "alice,keeper/Alice"))
	b.failsWith("may not be a separate person")(alice("safeguards", "set", "--approvers", "alice,alice2"))
	if out := ok(alice("--json", "safeguards", "set", "--approvers", "alice,bob,carol")); !strings.Contains(out, "operator/carol has not joined") || strings.Contains(out, "bob has not joined") {
		t.Errorf("a keeper was named as an operator, and the response is %s", out)
	}
	for _, change := range []string{"--approvers=alice,bob", "--no-approvers"} {
		if out := ok(bob("--json", "safeguards", "set", change)); !strings.Contains(out, "this cancelled request") {
			t.Errorf("the response to %s does not mention the cancelled request: %s", change, out)
		}
	}
	ok(alice("safeguards", "set", "--approvers", "alice,bob,keeper/carol"))
	shows("approvers  none")
	ok(bob("approve", newest()))
	b.requestsEnd(t1, "SetSafeguards done")
	b.failsWith("does not know the token")(as("spare")("join", spare, "--name", "spare"))

	// Alice cannot be her own second person.
	create := []string{"token", "create", "--role", "operator", "--name", "dave"}
	id := waits(alice(create...))
	b.failsWith("another person must approve")(alice("approve", id))
	b.failsWith("not an approver")(alice2("approve", id))
	b.failsWith("do not identify a person")(root("approve", id))
	for _, disguise := range []person{alice2, root} {
		other := waits(disguise(create...))
		ok(alice("approve", other))
		waits(disguise(create...))
	}
	b.failsWith("cannot be skipped over the network")(alice("safeguards", "set", "--approvers-lost"))

	// An approval is for one call by one person.
	ok(carol("approve", id))
	waits(alice("token", "create", "--role", "operator", "--name", "eve"))
	waits(bob(create...))
	ok(as("dave")("join", ok(alice(create...))))
	waits(alice(create...))

	// Secrets are neither shown nor stored.
	web := inbox.Web(t, inbox.Options{})
	b.must(os.WriteFile(b.dir+"/url", []byte(web.Addr+"/hunter2"), 0o600))
	ok(root("request", "cancel", "--all"))
	setUp := []string{"alert", "setup", "--webhook", b.dir + "/url", "--hold", "1s"}
	ok(bob("approve", waits(alice(setUp...))))
	b.requestsEnd(t1, "SetAlertTiming done")
	ok(alice(setUp...))
	id = waits(alice("alert", "setup", "--webhook", b.dir+"/url", "--name", "second"))
	if text := ok(bob("request", "show", id)) + ok(bob("events")); strings.Contains(text, "hunter2") || !strings.Contains(text, "url=(hidden)") {
		t.Errorf("the request is shown as %s", text)
	}
	id = waits(alice("alert", "remove", "webhook"))
	ok(bob("approve", id))
	b.eventually("the removal of the channel", func() bool { return !strings.Contains(ok(root("alert", "list")), "webhook") })

	// Hosts join and fail over without anybody's approval, but their points stay.
	b.enrol(host, "join", ok(alice("token", "create", "--name", host.Name)), "--allow-remote-protect")
	image := filepath.Join(b.dir, "image")
	b.must(site.MakeRaw(image, 4<<20, 1))
	b.must(b.site.Call(b.ctx, host, nil, "protect", image, "--group", groupName, "--label", "tier=gold"))
	b.inStateAt(t1, "Protected")
	ok(alice("protect", image, "--group", groupName, "--label", "tier=gold", "--host", host.Name))
	b.must(os.WriteFile(b.dir+"/gold", []byte("{name: gold, match: {groups: {tier: gold}}, rpo: 30s}"), 0o600))
	ok(alice("policy", "put", b.dir+"/gold"))
	relabel := []string{"group", "set", groupName, "--label", "tier=none", "--host", host.Name}
	b.eventually("the preview of the labels", func() bool {
		return strings.Contains(ok(alice(append(relabel, "--dry-run")...)), "remove the RPO target of 30s from group "+groupName)
	})
	ok(alice(relabel...))
	b.eventually("the held target", func() bool {
		return strings.Contains(ok(alice("policy", "explain", groupName)), "held: currently 30s") && strings.Contains(ok(alice("status")), "policy gold no longer matches")
	})
	ok(alice("policy", "accept", groupName))
	ok(alice("policy", "remove", "gold"))
	for _, step := range [][]string{{"failover", "test"}, {"failover", "cleanup"}, {"failover", "unplanned"}, {"failover", "commit"}, {"reverse", "--wait"}, {"failback"}} {
		ok(alice(append(step, groupName)...))
	}
	ok(root("request", "cancel", "--all"))
	ok(alice("retention", "pin", groupName, "nightly"))
	ok(alice2("retention", "unpin", groupName, "nightly"))
	ok(alice2("group", "unprotect", groupName, "--delete-points"))
	ok(root("host", "revoke", "alice2"))
	b.requestsEnd(t1, "UnpinPoint cancelled", "UnprotectGroup cancelled")
	b.eventually("the pin that the revoked operator removed", func() bool { return strings.Contains(ok(root("retention", "show", groupName)), "nightly") })
	ok(alice("group", "unprotect", groupName, "--delete-points"))
	id = newest()
	ok(alice("group", "forget", groupName))
	ok(alice("host", "remove", host.Name))
	ok(bob("failover", "test", groupName))
	ok(bob("failover", "cleanup", groupName))
	ok(bob("approve", id))
	b.requestsEnd(t1, "UnprotectGroup done", "ForgetGroup done", "RemoveHost done")

	// Root on a node can do without the approvers, but only after a week.
	ok(root("safeguards", "set", "--approvers-lost"))
	ok(root("safeguards", "set", "--delay", "0s")) // This changes nothing, and must not restart the week.
	if r := b.heldRequests(t1); len(r) != 1 || r[0].ApprovalsMissing != 0 || r[0].Due.AsTime().Sub(r[0].Created.AsTime()) < 167*time.Hour {
		t.Errorf("the requests are %v", r)
	}
	shows("approvers  keeper/carol, operator/alice, operator/bob")
}
