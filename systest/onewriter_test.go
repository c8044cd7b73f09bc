package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// Two programs have a disk open. Only the first one to write may do so, on the host and across the nodes.
func TestDiskHasOneWriter(t *testing.T) {
	b := newBed(t)
	onlyFirstWrites := func(first, second *qemuIO, reporter *site.Node) {
		t.Helper()
		if !first.writes() || second.writes() || !first.writes() {
			t.Fatal("the disk does not have exactly one writer")
		}
		b.wait(reporter, "a report of the second writer", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if !slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == "second-writer" }) {
				return fmt.Errorf("the health is %v", g.GetHealth())
			}
			return nil
		})
	}
	home := b.disk(b.site.Source, "a")
	onlyFirstWrites(b.qemuIO(home), b.qemuIO(home), b.site.Source)

	b.runOnFirstNode()
	nodes := b.site.Targets
	first, second, third := b.qemuIO(b.addressOn(nodes[1], "a")), b.qemuIO(b.addressOn(nodes[2], "a")), b.qemuIO(b.addressOn(nodes[0], "a"))
	onlyFirstWrites(first, second, nodes[1])
	b.moveDisksTo(nodes[2])
	onlyFirstWrites(first, second, nodes[0])

	// A policy declares the group shared while its host is down.
	b.site.Source.Kill()
	policy := filepath.Join(b.dir, "cluster.yaml")
	b.must(os.WriteFile(policy, []byte("name: cluster\nnbd: {shared: true}\n"), 0o600))
	b.must(b.site.Call(b.ctx, nodes[2], nil, "policy", "put", policy))
	if !third.writes() || !first.writes() {
		t.Error("a shared disk does not accept two writers")
	}
}
