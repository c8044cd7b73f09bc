package systest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/monitor/alert/inbox"
)

// itemsIn names the items of the checklist that are in a state, in alphabetical order.
func itemsIn(found []*adminv1.Finding, state string) string {
	var names []string
	for _, f := range found {
		if f.GetItem().GetState() == state {
			names = append(names, f.Item.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// awaitChecklist waits until these are the open and the dismissed items at each of the nodes.
func (b *bed) awaitChecklist(open, dismissed string, nodes ...*site.Node) {
	b.Helper()
	for _, n := range nodes {
		b.until(func() bool {
			r := &adminv1.DiagnoseResponse{}
			return b.site.Call(b.ctx, n, r, "site", "checklist") == nil && itemsIn(r.Findings, "open") == open && itemsIn(r.Findings, "dismissed") == dismissed
		})
	}
}

// completeChecklist follows the fixes of the open items of a site with three nodes and a group. It
// dismisses the key and the archive, and leaves the lock open.
func (b *bed) completeChecklist() {
	t1, t2, t3 := b.site.Targets[0], b.site.Targets[1], b.site.Targets[2]
	run := func(at *site.Node, args ...string) { b.Helper(); b.must(b.site.Call(b.ctx, at, nil, args...)) }
	dismiss := func(flag, item string, changed bool) {
		b.Helper()
		r := &adminv1.DismissChecklistItemResponse{}
		if b.must(b.site.Call(b.ctx, t2, r, "site", "checklist", flag, item)); r.Changed != changed {
			b.Errorf("%s %s reports changed=%t", flag, item, r.Changed)
		}
	}
	dismiss("--dismiss", "archive", true)
	dismiss("--dismiss", "archive", false)
	dismiss("--dismiss", "key", true)
	dismiss("--dismiss", "lock", true)
	dismiss("--restore", "lock", true)
	dismiss("--restore", "lock", false)
	b.failsWith("no such item")("", b.site.Call(b.ctx, t1, nil, "site", "checklist", "--dismiss", "locks"))
	b.failsWith("not a node")("", b.site.Call(b.ctx, b.site.Source, nil, "site", "checklist"))

	// The site has a channel whose test has failed, and neither of these tests proves anything.
	if b.site.Call(b.ctx, t3, nil, "failover", "test", groupName, "--at", "9:9") == nil {
		b.Error("a test failover to a point that does not exist succeeded")
	}
	run(t3, "failover", "test", groupName, "--allow-unreadable")
	b.awaitChecklist("alert lock test", "archive key", t3)

	url := filepath.Join(b.dir, "webhook")
	b.must(os.WriteFile(url, []byte(inbox.Web(b.T, inbox.Options{}).Addr), 0o600))
	run(t2, "alert", "setup", "--webhook", url)
	b.until(func() bool { // A node that has just lost its leader sends the test, but cannot record it.
		r := &adminv1.DiagnoseResponse{}
		run(t2, "alert", "test")
		return b.site.Call(b.ctx, t2, r, "site", "checklist") == nil && itemsIn(r.Findings, "open") == "lock test"
	})
	run(t3, "failover", "test", groupName)
	run(t3, "failover", "cleanup", groupName)
	b.awaitChecklist("lock", "archive key", t1, t2, t3)
	if found, _ := b.doctor(t1); itemsIn(found, "open") != "lock" || itemsIn(found, "dismissed") != "archive key" {
		b.Errorf("doctor disagrees with the checklist: %v", found)
	}
}

func TestOnlyASoundPointOfAProtectedGroupPassesATest(t *testing.T) {
	b := newLedgerBed(t, site.Options{})
	n := b.detectingNode()
	b.encryptLedger(0, 32)
	b.keptPoint()
	b.safe()
	b.examined()
	for _, step := range []struct {
		command []string
		passed  bool
	}{
		{[]string{"failover", "test", groupName}, false},
		{[]string{"failover", "test", groupName, "--at", "latest-clean"}, true},
		{[]string{"failover", "cleanup", groupName}, true},
		{[]string{"group", "unprotect", groupName}, false},
	} {
		r := &adminv1.DiagnoseResponse{}
		b.must(b.site.Call(b.ctx, n, nil, step.command...))
		b.must(b.site.Call(b.ctx, n, r, "site", "checklist"))
		if done := itemsIn(r.Findings, "done"); slices.Contains(strings.Fields(done), "test") != step.passed {
			t.Errorf("after %v, these items are done: %s", step.command, done)
		}
	}
}
