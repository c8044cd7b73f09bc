package systest

import (
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// A dead node that served failed-over disks may have the only copy of their last writes, also after
// the disks were opened on another node.
func TestRemovingTheProductionNodeNeedsConsent(t *testing.T) {
	b := &abroad{bed: newBedWith(t, site.Options{Targets: 4}, oracle.DefaultMix(), tinyDisk)}
	b.prod, b.peer = b.site.Targets[0], b.site.Targets[1]
	dead := b.prod
	b.failover(dead, b.safe())
	b.must(b.site.Call(b.ctx, dead, nil, "failover", "commit", groupName))
	want := b.store(2)
	b.wait(b.peer, "all shards", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error { return fullyRedundant(g) })
	dead.Kill()
	b.seenDead(b.peer, dead)

	b.refused(b.peer, "--accept-loss", "node", "remove", dead.Name, "--force")
	b.goesOnAt(b.peer, want)
	b.refused(b.peer, "--accept-loss", "node", "remove", dead.Name, "--force")
	b.refused(b.peer, "--accept-loss", "node", "replace", dead.Name, b.peer.Name)
	b.until(func() bool { // on a busy machine, other nodes may seem to be down for a moment
		return b.site.Call(b.ctx, b.peer, nil, "node", "remove", dead.Name, "--force", "--accept-loss") == nil
	})
}

var tinyDisk = redoubt.Disk{ID: 1, Name: "a", Size: 2 << 20}

func fullyRedundant(g *adminv1.Group) error {
	if r := g.GetRedundancy(); r == nil || r.DegradedSegments > 0 {
		return fmt.Errorf("redundancy %v", r)
	}
	return nil
}
