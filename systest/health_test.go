package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// healthIs waits until the group has the level at the node, for the reason if one
// is named.
func (b *bed) healthIs(n *site.Node, level, code string) {
	b.Helper()
	b.wait(n, fmt.Sprintf("health %s %s at %s", level, code, n.Name), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		h := g.GetHealth()
		for _, r := range h.GetReasons() {
			if r.Code == code && r.Level == level {
				return nil
			}
		}
		if code == "" && h.GetLevel() == level {
			return nil
		}
		return fmt.Errorf("%v", h)
	})
}

// Nobody writes, and two of three targets die: a failover is impossible, and both
// sites say so.
func TestHealthWithoutAMajority(t *testing.T) {
	b := newBed(t)
	b.settled()
	left, _, err := b.site.Status(b.ctx, b.site.Targets[0])
	b.must(err)
	for _, n := range append([]*site.Node{b.site.Source}, b.site.Targets...) {
		b.healthIs(n, "Normal", "")
	}
	alive := b.site.Targets[0] // the one that has the source's stream, so that nothing breaks there
	for _, g := range left.Groups {
		for _, n := range b.site.Targets {
			if n.Name == g.Owner {
				alive = n
			}
		}
	}
	for _, n := range b.site.Targets {
		if n != alive {
			n.Kill()
		}
	}
	b.healthIs(alive, "Critical", "no-majority")
	b.healthIs(b.site.Source, "Critical", "no-majority")
	err = b.site.Call(b.ctx, alive, nil, "--timeout", "3s", "failover", "unplanned", groupName)
	if err == nil || !strings.Contains(err.Error(), "has had no leader for") {
		t.Errorf("a failover without a majority: %v; want the reason", err)
	}
	// The same for a source that finds no stream: it is told with the refusal.
	alive.Kill()
	b.must(alive.Start())
	b.healthIs(b.site.Source, "Critical", "no-majority")
	for _, n := range b.site.Targets {
		if n != alive {
			b.must(n.Start())
		}
	}
	b.healthIs(alive, "Normal", "")
	b.healthIs(b.site.Source, "Normal", "")
}

// A second host whose configuration was copied has a group of the same name: the
// secondary takes nothing from it, and it says so. The first one goes on.
func TestHealthOfARefusedHost(t *testing.T) {
	b := newBed(t)
	b.settled()
	other, err := site.New(b.ctx, site.Options{BinDir: binDir, Dir: filepath.Join(b.dir, "o"), Targets: 1, Group: groupName, Disks: []site.Disk{b.image("other", 24<<20)}})
	b.must(err)
	t.Cleanup(other.Close)
	s2 := other.Source
	b.must(b.site.Issue(b.ctx, "source", "s2", filepath.Join(s2.Dir, "id2")))
	config, err := os.ReadFile(s2.Config())
	b.must(err)
	b.must(os.WriteFile(s2.Config(), []byte(strings.NewReplacer("name: s1\n", "name: s2\n", "/id\n", "/id2\n", other.Targets[0].Addr, b.site.Targets[0].Addr).Replace(string(config))), 0o600))
	b.must(s2.Start())
	b.healthIs(s2, "Critical", "refused")
	b.inStateAt(s2, "Refused")
	b.healthIs(b.site.Source, "Normal", "")
}

// Whoever watches the source alone learns that its points are bad, or were not looked
// at, and that this is over.
func TestHealthOfChecksAtBothSites(t *testing.T) {
	b := newBedOf(t, site.Options{Checks: scripts(t, map[string]string{"blind": "exit 75", "bad": "exit 3", "good": "exit 0"})})
	b.settled()
	n := b.site.Targets[0]
	for _, c := range []struct{ script, level, code string }{
		{"blind", "Warning", "check-not-run"}, {"bad", "Critical", "check-failed"}, {"good", "Normal", ""},
	} {
		if err := b.site.Call(b.ctx, n, nil, "check", "run", groupName, "--script", c.script, "--no-hash"); (err == nil) != (c.code == "") {
			t.Fatalf("check %s: %v", c.script, err)
		}
		b.healthIs(n, c.level, c.code)
		b.healthIs(b.site.Source, c.level, c.code)
	}
}
