package systest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

func callOf[Q, R any](method func(context.Context, *Q) (*R, error), q *Q) func(context.Context) error {
	return func(ctx context.Context) error { _, err := method(ctx, q); return err }
}

func TestCallsThatNeedApprovalAreHeld(t *testing.T) {
	b := bareBed(t)
	t1, host := b.site.Targets[0], b.site.Source
	b.enrol(t1, "site", "init")
	run := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, t1, nil, args...)) }
	as := func(name string, args ...string) (string, error) {
		return b.site.Run(b.ctx, append(args, "--server", t1.Addr, "--identity", filepath.Join(b.dir, name))...)
	}
	ok := func(_ string, err error) { b.Helper(); b.must(err) }
	for _, name := range []string{"alice", "bob"} {
		ok(as(name, "join", b.token(t1, "--role", "operator", "--name", name)))
	}
	b.enrol(host, "join", b.token(t1, "--name", host.Name))
	image := filepath.Join(b.dir, "image")
	b.must(site.MakeRaw(image, 4<<20, 1))
	b.must(b.site.Call(b.ctx, host, nil, "protect", image, "--group", groupName))
	b.inStateAt(t1, "Protected")
	file := func(name, text string) string {
		path := filepath.Join(b.dir, name)
		b.must(os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	web := inbox.Web(t, inbox.Options{})
	run("alert", "setup", "--webhook", file("url", web.Addr), "--hold", "1s")
	run("host", "label", host.Name, "env=prod")
	run("policy", "put", file("vault", "name: vault\nmatch: {hosts: {env: prod}}\narchive: {every: 1d, keep: 30d}\n"))
	run("retention", "lock", groupName, "1d", "--yes")
	run("host", "revoke", "operator/carol")
	b.must(os.Mkdir(b.dir+"/archive", 0o700))
	run("archive", "setup", "--bucket", b.dir+"/archive")
	ok(as("alice", "safeguards", "set", "--approvers", "alice,bob"))
	ok(as("bob", "approve", b.heldRequests(t1)[0].Id))
	b.requestsEnd(t1, "SetSafeguards done")
	run("safeguards", "set", "--approvers", "alice,bob") // Root vouches for them, so they can skip delays.

	// A policy that protects more needs no approval. One that protects less does, and still raises its alert.
	ok(as("alice", "policy", "put", file("vault", "name: vault\nmatch: {hosts: {env: prod}}\narchive: {every: 1d, keep: 60d}\n")))
	blind := []string{"policy", "put", file("blind", fmt.Sprintf("name: blind\ndetection_off: [%s]\n", groupName))}
	ok(as("alice", blind...))
	request := b.heldRequests(t1)[0]
	if request.Summary != "turn off the detection of mass encryption in group "+groupName || request.ApprovalsMissing != 1 {
		t.Fatalf("the request is %v", request)
	}
	ok(as("bob", "approve", request.Id, "--skip-delay"))
	ok(as("alice", "approve", request.Id, "--skip-delay"))
	b.requestsEnd(t1, "AcceptPolicy done")
	b.eventually("the alert", func() bool {
		return slices.ContainsFunc(web.Accepted(), func(m inbox.Message) bool { return strings.Contains(m.Body, "protection-reduced") })
	})

	c, err := admin.Dial("unix:"+t1.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	calls := map[string]func(context.Context) error{
		"AddNode":         callOf(c.AddNode, &adminv1.AddNodeRequest{Name: "t2"}),
		"RemoveNode":      callOf(c.RemoveNode, &adminv1.RemoveNodeRequest{Name: "t1"}),
		"ReplaceNode":     callOf(c.ReplaceNode, &adminv1.ReplaceNodeRequest{Old: "t1", With: "t2"}),
		"ApproveHost":     callOf(c.ApproveHost, &adminv1.ApproveHostRequest{Name: "carol"}),
		"RotateAuthority": callOf(c.RotateAuthority, &adminv1.RotateAuthorityRequest{}),
		"AcceptLoss":      callOf(c.AcceptLoss, &adminv1.AcceptLossRequest{Group: groupName}),
		"ConfirmClock":    callOf(c.ConfirmClock, &adminv1.ConfirmClockRequest{Group: groupName}),
		"UnlockRetention": callOf(c.UnlockRetention, &adminv1.UnlockRetentionRequest{Group: groupName}),
		"SetLockSettings": callOf(c.SetLockSettings, &adminv1.SetLockSettingsRequest{Max: "1d"}),
		"InitKeys":        callOf(c.InitKeys, &adminv1.InitKeysRequest{Recovery: &adminv1.NewRecoveryKey{}}),
		"RotateKeys":      callOf(c.RotateKeys, &adminv1.RotateKeysRequest{Lost: true}),
		"ShareDisk":       callOf(c.ShareDisk, &adminv1.ShareDiskRequest{Group: groupName, Disk: "image", Initiators: []string{siteInitiator}, Secret: "a-secret-of-16ch"}),
		"AcceptEvents":    callOf(c.AcceptEvents, &adminv1.AcceptEventsRequest{Reason: "a test"}),
	}
	for method, call := range calls {
		if err := call(b.ctx); err == nil || !strings.Contains(err.Error(), "waits for approval by two") {
			t.Errorf("%s: got %v, want a request", method, err)
		}
	}
	if held := b.heldRequests(t1); len(held) != len(calls) || strings.Contains(fmt.Sprint(held), "a-secret") {
		t.Errorf("%d calls left the requests %v", len(calls), held)
	}
	b.failsWith("waits for approval by two")("", callOf(c.SetArchive, &adminv1.SetArchiveRequest{Url: b.dir + "/archive", Rate: 1 << 20})(b.ctx))

	// These wait for the delay too, so they succeed.
	removal, err := c.RemoveArchive(b.ctx, &adminv1.RemoveArchiveRequest{})
	b.must(err)
	move, err := c.SetArchive(b.ctx, &adminv1.SetArchiveRequest{Url: b.dir})
	b.must(err)
	if removal.Held.GetApprovalsMissing() != 2 || move.Held.GetApprovalsMissing() != 2 || !strings.Contains(move.Held.Summary, "where nothing is locked") {
		t.Errorf("the archive's removal is held as %v, and its move as %v", removal.Held, move.Held)
	}
}

func TestABranchIsDroppedAfterTheDelay(t *testing.T) {
	b := newBedWith(t, site.Options{}, oracle.DefaultMix(), tinyDisk)
	n := b.site.Targets[0]
	run := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, n, nil, args...)) }
	hostBranches := func() []*adminv1.Branch {
		r := &adminv1.ListBranchesResponse{}
		b.must(b.site.Call(b.ctx, b.site.Source, r, "branch", "list", groupName))
		return slices.DeleteFunc(r.Branches, func(x *adminv1.Branch) bool { return x.KeptBy == "history" })
	}
	b.safe()
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
	b.change(20)
	run("failover", "unplanned", groupName)
	run("failover", "commit", groupName)
	run("reverse", groupName, "--wait")
	branches := hostBranches()
	if len(branches) != 1 {
		t.Fatalf("the host has the branches %v", branches)
	}
	run("safeguards", "set", "--delay", "2s")
	run("branch", "remove", groupName, branches[0].Id)
	b.requestsEnd(n, "DropBranch done")
	if left := hostBranches(); len(left) > 0 {
		t.Errorf("the host still has the branches %v", left)
	}
}

func TestHintsNameThePendingRequest(t *testing.T) {
	b := oneNodeBed(t)
	n := b.site.Targets[0]
	run := func(args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, n, nil, args...)) }
	b.safe()
	run("safeguards", "set", "--delay", "7d")
	run("group", "unprotect", groupName, "--delete-points")
	b.healthSays(n, "unprotected", "already requested: request "+b.heldRequests(n)[0].Id)
	run("request", "cancel", "--all")
	b.healthSays(n, "unprotected", "this site delays deletions")
}

func TestSafeguardsDoNotLockTheOwnerOut(t *testing.T) {
	b := bareBed(t)
	t1, host := b.site.Targets[0], b.site.Source
	b.enrol(t1, "site", "init")
	for _, n := range b.site.Targets[1:] {
		b.enrol(n, "join", b.token(t1, "--role", "target", "--name", n.Name))
	}
	root := func(args ...string) (string, error) {
		return b.site.Run(b.ctx, append(args, "--socket", t1.AdminSocket())...)
	}
	as := func(name string, args ...string) (string, error) {
		return b.site.Run(b.ctx, append(args, "--server", t1.Addr, "--identity", filepath.Join(b.dir, name))...)
	}
	ok := func(out string, err error) string { b.Helper(); b.must(err); return out }
	pending := func() string { return b.heldRequests(t1)[0].Id }
	for _, name := range []string{"alice", "bob", "carol", "dave"} {
		ok(as(name, "join", b.token(t1, "--role", "operator", "--name", name)))
	}
	b.enrol(host, "join", b.token(t1, "--name", host.Name))
	image := filepath.Join(b.dir, "image")
	b.must(site.MakeRaw(image, 1<<20, 1))
	b.must(b.site.Call(b.ctx, host, nil, "protect", image, "--group", groupName))
	b.inStateAt(t1, "Protected")
	ok(as("alice", "safeguards", "set", "--approvers", "alice,bob,carol"))
	ok(as("bob", "approve", pending()))
	b.requestsEnd(t1, "SetSafeguards done")

	ok(as("dave", "host", "rename", "bob", "robert"))
	for _, command := range []string{"host revoke bob", "host revoke operator/robert", "host remove carol", "host revoke t3", "console sign-out bob"} {
		b.failsWith("waits for approval by two")(as("dave", strings.Fields(command)...))
	}
	ok(as("bob", "host", "revoke", "dave"))
	b.requestsEnd(t1, "RevokeHost cancelled", "RemoveHost cancelled", "RevokeHost cancelled", "SignOutOfConsole cancelled")

	// Two approvers revoke the third, who cannot prevent it.
	b.failsWith("as root on a node")(as("alice", "host", "revoke", "carol"))
	b.failsWith("its own access")(as("carol", "request", "cancel", pending()))
	ok(as("carol", "request", "cancel", "--all"))
	ok(as("bob", "approve", pending()))
	b.requestsEnd(t1, "RevokeHost done")
	b.eventually("the revocation", func() bool { _, err := as("carol", "host", "list"); return err != nil })

	// They skip a delay, but not a lock.
	skip := func(want string) {
		b.Helper()
		ok(as("alice", "approve", pending(), "--skip-delay"))
		ok(as("bob", "approve", pending(), "--skip-delay"))
		b.requestsEnd(t1, want)
	}
	ok(as("alice", "retention", "set", groupName, "every=10m,1h=1d"))
	b.failsWith("appointed over the network")(as("alice", "approve", pending(), "--skip-delay"))
	ok(root("request", "cancel", "--all"))
	ok(root("safeguards", "set", "--approvers", "alice,bob")) // Root vouches for them.
	ok(as("alice", "approve", pending()))
	ok(as("bob", "approve", pending()))
	b.requestsEnd(t1, "SetSafeguards done")
	ok(as("alice", "retention", "set", groupName, "every=10m,1h=1d"))
	skip("SetRetention done")
	ok(as("alice", "group", "unprotect", groupName, "--delete-points"))
	ok(root("retention", "lock", groupName, "1d"))
	skip("UnprotectGroup failed")
	ok(root("failover", "test", groupName))

	// Root revokes at once, and every later message names the way out.
	warning := ok(root("--json", "host", "revoke", "bob"))
	b.failsWith("--approvers-lost")(root("site", "rotate"))
	for _, text := range []string{warning, ok(as("alice", "approve", pending()))} {
		if !strings.Contains(text, "--approvers-lost") {
			t.Errorf("the output does not say what to do: %s", text)
		}
	}
}
