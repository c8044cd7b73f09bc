package systest

import (
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// A host without a route is verified, failed over, fenced and failed back.
func TestRelayCarriesFailovers(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	f.open(f.relays[0])
	prod := f.site.Targets[f.rng.IntN(3)]
	f.change(50)
	safe := f.safe()
	v := &adminv1.VerifyStatus{}
	f.must(f.site.Call(f.ctx, prod, v, "verify", groupName))
	if v := v.GetLast(); !v.GetCompared() || v.DifferingBlocks != 0 || v.Blocks != officeDisk.Size/4096 {
		t.Fatalf("verified: %v", v)
	}

	// What only the relay has is lost, and is on the receipt.
	f.wan.Set(lan.Way{Cut: true})
	f.change(40)
	f.deposited(f.relays[0])
	there := f.attach(2, f.failover(prod, safe))
	f.overwrite(there, 30)
	f.must(f.site.Call(f.ctx, prod, nil, "failover", "commit", groupName))
	f.wan.Set(lan.Way{})
	f.fenced()
	f.wayBack(prod, there, safe, f.exactReceipt(safe), &tally{})

	f.shipsTo(f.relays[0])
	l := f.write(f.relay)
	f.grow(50)
	f.must(f.site.Call(f.ctx, prod, nil, "failover", "planned", groupName, "--node", prod.Name))
	f.refused(l)
	f.anchorAt(f.site.Source, f.relay, false)
	_, g, err := f.site.Status(f.ctx, prod)
	f.must(err)
	f.judge(g.Disks, f.head())
}

// What a relay holds reaches the secondary although its host never returns.
func TestRelayOutlivesItsHost(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 1)
	relay, prod := f.relays[0], f.site.Targets[0]
	f.open(relay)
	f.wan.Set(lan.Way{Cut: true})
	f.change(20)
	f.restartSource() // a start of which the secondary never hears from the host
	f.outgrowJournal(relay)
	f.site.Source.Kill()
	relay.Kill()
	f.wan.Set(lan.Way{})
	f.must(relay.Start())
	f.wait(prod, "the last write of the host", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if redoubt.LSN(g.GetCommitted().GetLsn()) != f.head().LSN {
			return fmt.Errorf("committed is %v, not %s", g.GetCommitted(), f.head())
		}
		return nil
	})
	f.failover(prod, f.head())
}
