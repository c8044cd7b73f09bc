package systest

import (
	"bytes"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// A node is down for longer than the standby can keep the writes. Later it is down only briefly, and
// the serving node dies for good before that is repaired.
func TestProductionOutlastsMissingShards(t *testing.T) {
	b := newProductionBed(t, site.Options{})
	b.site.Source.Kill()
	b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
	status := func(n *site.Node) *adminv1.Group {
		return b.wait(n, "its status", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	}
	killThird := func() (standby, third *site.Node) {
		standby = b.awaitStandby()
		for _, n := range b.otherNodes() {
			if n != standby {
				third = n
			}
		}
		third.Kill()
		return standby, third
	}

	standby, third := killThird()
	c, data := b.connect(b.prod), bytes.Repeat([]byte("x"), 4<<20)
	for range 75 {
		b.must(c.WriteAt(data, 0))
		b.must(c.Sync())
	}
	b.healthSays(standby, "no-standby", "could not keep them")
	b.refusal(standby, "cannot be read without node "+b.prod.Name, "failover", "move", groupName)
	b.must(third.Start())
	b.until(func() bool { return !hasReason(status(standby), "no-standby") })

	standby, third = killThird()
	b.startWriters(b.prod)
	b.until(func() bool { return status(standby).GetRedundancy().GetDegradedSegments() > 2 })
	dead := b.prod
	dead.Kill()
	b.must(third.Start())
	b.checkWrites(b.awaitTakeover(standby), false)

	b.add(standby)
	b.refused(standby, "--accept-loss", "node", "remove", dead.Name, "--force")
	b.until(func() bool { // on a busy machine, other nodes may seem to be down for a moment
		return b.site.Call(b.ctx, standby, nil, "node", "remove", dead.Name, "--force", "--accept-loss") == nil
	})
	b.checkWrites(b.connect(third), false)
}
