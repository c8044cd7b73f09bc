package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
)

// pendingIDs returns the IDs of the pending requests at t1.
func (b *agentBed) pendingIDs() (ids []string) {
	out, _ := b.try("t1", "--json request list")
	var list struct{ Requests []struct{ ID string } }
	b.must(json.Unmarshal([]byte(out), &list))
	for _, r := range list.Requests {
		ids = append(ids, r.ID)
	}
	return ids
}

// asOperator runs a command at t1 with the certificate of an operator.
func (b *agentBed) asOperator(name, command string) (string, int) {
	if _, err := os.Stat(b.path(name)); err != nil {
		b.must(pki.Issue(b.path("ca"), b.path(name), pki.Identity{Role: pki.RoleOperator, Name: name}, nil, 100*time.Hour))
	}
	var out bytes.Buffer
	code := runInSimulator(b.Context(), b.net.Attach(name).Dial, strings.Fields(command+" --server https://t1:7700 --identity "+b.path(name)), &out)
	b.Logf("%s$ redoubt %s\n%s", name, command, &out)
	return out.String(), code
}

func TestASiteFileCancelsWhatContradictsIt(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		apply := func(text string) string { return "site apply " + b.file("site.yaml", "version: 1\n"+text+"\n...\n") }
		pending := func(want int) []string {
			b.Helper()
			ids := b.pendingIDs()
			if len(ids) != want {
				b.Fatalf("the requests are %v, want %d", ids, want)
			}
			return ids
		}
		const good, bad = "groups: [{name: g, retention: 'every=1h,1d=365d'}]\nsafeguards: {delay: 20s}", "groups: [{name: g, retention: 'every=1h,1d=36d'}]\nsafeguards: {delay: 9s}"
		b.run("t1", apply(good)+" --shorten")
		b.expect(false, "t1", apply(bad)+" --shorten", "! the retention of group g would be shortened", "2 waiting")
		first := pending(2)
		b.expect(false, "t1", apply(bad)+" --shorten --dry-run", first[0], first[1], "2 waiting")
		b.expect(false, "t1", apply(bad)+" --shorten", first[0], first[1])
		b.run("t1", apply("links: []")+" --prune")
		b.expect(true, "t1", apply(good)+" --dry-run", "planned: cancel request "+first[0], "planned: cancel request "+first[1])
		pending(2)
		b.expect(true, "t1", apply(good), "applied: cancel request "+first[0])
		pending(0)

		// One run sets up everything before it names the approvers.
		const forwarding = "events: {forward: 'udp://s1:%d'}\nsafeguards: {delay: 21s, approvers: [bob, alice]}"
		b.expect(false, "t1", apply(fmt.Sprintf(forwarding, 1)), "applied: add event forwarding", "applied: change delay of deletions", "waiting: change safeguards")
		id := pending(1)[0]
		b.expect(false, "t1", apply(fmt.Sprintf(forwarding, 1)), id)
		b.asOperator("alice", "approve "+id)
		b.asOperator("bob", "approve "+id)
		time.Sleep(40 * time.Second)
		b.expect(true, "t1", "site export", "forward: udp://s1:1", "delay: 21s approvers: - operator/alice - operator/bob")
		exported, _ := b.try("t1", "site export")
		b.expect(true, "t1", "--json site apply --prune "+b.file("export.yaml", exported), `"changed": false`)

		// The node compares the requests that do not show their call.
		b.expect(false, "t1", apply(fmt.Sprintf(forwarding, 2)), "waiting: change event forwarding")
		id = pending(1)[0]
		b.expect(false, "t1", apply(fmt.Sprintf(forwarding, 2)), "request "+id+" ")
		if again := pending(1)[0]; again != id {
			b.Fatalf("request %s has replaced %s", again, id)
		}
		b.expect(false, "t1", apply(fmt.Sprintf(forwarding, 3)), "cancel request "+id)
		b.expect(true, "t1", apply(fmt.Sprintf(forwarding, 1)), "cancel request "+pending(1)[0])
		pending(0)
	})
}

func TestASiteFileIsJudgedByItsEffect(t *testing.T) {
	withDeletionBed(t, func(b deletionBed) {
		apply := func(label, high, low string) string {
			text := fmt.Sprintf("version: 1\nhosts: [{name: s1, labels: {env: prod}}]\nsafeguards: {delay: 20s}\npolicies:\n"+
				"- {name: high, priority: 1, match: {hosts: {%s: prod}}, rpo: 30s%s}\n- {name: low%s}\n", label, high, low)
			return "site apply " + b.file("site.yaml", text)
		}
		const retention, removal = ", retention: every=400d", "remove the RPO target of 30s from group g"
		b.run("t1", apply("env", retention, "")+" --shorten")
		b.expect(true, "t1", apply("env", "", retention), "2 applied")
		b.expect(true, "t1", apply("evn", "", retention)+" --dry-run", removal)
		b.expect(false, "t1", apply("evn", "", retention), removal, "1 waiting")
		b.expect(true, "t1", "policy explain g", "held: currently 30s")
		b.expect(true, "t1", "status", "policy high no longer matches any group")
		b.run("t1", "request cancel --all")
		b.expect(false, "t1", apply("evn", "", retention), "redoubt policy accept g")
		b.run("t1", "policy accept g")
		b.expect(true, "t1", apply("env", "", retention), "cancelled request")

		b.expect(false, "t1", apply("evn", "", retention), "1 waiting")
		time.Sleep(30 * time.Second)
		b.expect(true, "t1", "events --kind policy", "remove the RPO target")
	})
}

func TestOnlyRootChangesVCenterInASiteFile(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		c := b.sim.Connection
		text := fmt.Sprintf("version: 1\nvcenter: {address: %q, user: %q, fingerprint: %q, password: {file: password}}\n", c.Address, c.User, strings.ToLower(c.Fingerprint))
		apply := "site apply " + b.file("site.yaml", text)
		b.succeeds(apply+" --check", "is valid")
		b.fails(apply, "create this file")
		if out, code := b.asOperator("alice", apply); code == 0 || !strings.Contains(out, "as root on a node") {
			b.Errorf("an operator connected the site: %s", out)
		}
		b.file("password", vcentertest.Password)
		b.succeeds(apply, "applied: add vCenter")
		b.succeeds(apply, "1 unchanged")
		b.succeeds("site export", c.Fingerprint, "secrets/vcenter.password", "!"+vcentertest.Password[:5])
		b.file("password", "another")
		b.succeeds(apply+" --dry-run", "a secret changes")
		b.must(os.Remove(b.path("password")))
		if out, code := b.asOperator("alice", apply); code != 0 {
			b.Errorf("an operator cannot apply the unchanged file: %s", out)
		}
		b.succeeds("site apply --prune "+b.file("site.yaml", "version: 1\nvcenter: {}\n..."), "applied: remove vCenter")
	})
}
