package systest

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

// The last release shares a disk on the host, in a test failover and, after a failover in the mixed site, on a node.
// No upgrade changes one of these shares or logs its initiator out. A failover and a failback give the share a new
// identity, as always, and use the settings that the release has stored.
func TestUpgradeKeepsShares(t *testing.T) {
	const siteSecret = "a-secret-of-16ch"
	bin := installRelease(t, lastRelease(t))
	b := newStandInBed(t, site.Options{BinDir: bin})
	u := &upgrade{b.bed, bin}
	host, t1, t2, t3 := b.site.Source, b.site.Targets[0], b.site.Targets[1], b.site.Targets[2]

	secretFile := filepath.Join(b.dir, "secret")
	b.must(os.WriteFile(secretFile, []byte(siteSecret+"\n"), 0o600))
	shareAtSite := "disk share GROUP a --json --initiator " + siteInitiator + " --secret-file " + secretFile
	b.ok(t2, shareAtSite, `"changed":true`, `"state":"stored"`)
	b.ok(t2, "disk share GROUP a --test --initiator "+testInitiator)
	b.ok(host, "disk share GROUP a --write-through --portal 127.0.0.1:3261 --initiator "+homeInitiator)
	home := b.fresh(host, homeInitiator)
	if _, err := os.Stat(filepath.Join(b.groupDir(), "shares")); err != nil || home.Initiators[0].Secret == "" {
		t.Fatalf("the release has not stored the share %v with a secret: %v", home, err)
	}
	b.ok(t1, "failover test GROUP", "Connect-IscsiTarget")
	test := b.agents[t1].shares()[0]

	u.install("redoubtd")
	b.keepsShare(u, t1, test)
	b.login(t1, test, false) // The release's command cannot accept that it cuts the initiator off.
	b.until(func() bool { return b.site.Call(b.ctx, t1, nil, "failover", "cleanup", groupName) == nil })
	b.keepsShare(u, host, home)
	b.shows(host, home.Target, 1)

	b.ok(t1, "failover planned GROUP --yes --node "+t2.Name)
	away := b.fresh(t2, siteInitiator)
	if away.Initiators[0].Secret != siteSecret {
		t.Fatal("the failover has not used the site's secret")
	}
	b.keepsShare(u, t2, away)
	u.reload(t3)
	u.whole(t3)
	u.install("redoubt")
	b.shows(t3, away.Target, 1)
	b.ok(t3, shareAtSite, `"changed":false`)

	b.ok(t2, "failback GROUP --all-steps --yes")
	back := b.fresh(host, homeInitiator)
	home.Target, home.Serial, home.Export = back.Target, back.Serial, back.Export
	if !reflect.DeepEqual(back, home) {
		t.Fatalf("after the failback the host has the share %v, want %v and the same secret", back, home)
	}
	b.loggedOutInTime()
}

// keepsShare logs an initiator in to the only share of a daemon, and upgrades that daemon.
// The new version must ask its agent for the same share, and never for its removal.
func (b *standInBed) keepsShare(u *upgrade, n *site.Node, want agent.Share) {
	b.Helper()
	a := b.agents[n]
	calls := func() (count int) {
		a.locked(func() { count = a.calls })
		return count
	}
	b.login(n, want, true)
	u.reload(n)
	before := calls()
	b.until(func() bool { return calls() > before || len(a.shares()) == 0 })
	if got := a.shares(); !reflect.DeepEqual(got, []agent.Share{want}) {
		b.Fatalf("after its upgrade %s has the shares %v, want %v and the same secret", n.Name, got, want)
	}
	a.locked(func() {
		if l := a.luns[want.Target]; l == nil || !l.loggedIn {
			b.Fatalf("the upgrade of %s has logged the initiator out", n.Name)
		}
	})
	if n != b.site.Source {
		b.whole(n)
	}
}
