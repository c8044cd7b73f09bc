package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// The secondary is installed again while writes are entrusted: the blocks that these have
// changed are not all that it lacks.
func TestSiteIsLostWhileWritesAreEntrusted(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 1)
	relay, tgt := f.relays[0], f.site.Targets[0]
	f.open(relay)
	f.shipsTo(relay)
	f.safe()
	for _, n := range f.site.Targets {
		n.Kill()
		f.must(os.RemoveAll(filepath.Join(n.Dir, "data")))
	}
	for range 10 {
		f.put(f.source("a"), noise(f.bed, 1<<20), 0)
		f.deposited(relay)
	}
	if way := f.sourceGroup().GetWay(); way.GetEntrusted().GetWrites() == 0 {
		t.Fatalf("nothing is entrusted: %v", way)
	}
	f.startTargets()
	f.inStateAt(tgt, "Protected")
	f.inStateAt(f.site.Source, "Protected")
	f.equalSites(tgt)
}

// The relay has delivered all that a dead host had entrusted to it. When the host returns after the
// failover, it has lost nothing, and no gap to catch up.
func TestDeliveredWritesAreNotLost(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 1)
	relay, src, prod := f.relays[0], f.site.Source, f.site.Targets[0]
	f.open(relay)
	f.shipsTo(relay)
	f.wan.Set(lan.Way{Cut: true})
	f.outgrowJournal(relay)
	src.Kill()
	f.wan.Set(lan.Way{})
	last := f.head()
	f.wait(prod, "the last write of the host", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if redoubt.LSN(g.GetCommitted().GetLsn()) != last.LSN {
			return fmt.Errorf("committed is %v, not %s", g.GetCommitted(), last)
		}
		return nil
	})
	there := f.attach(2, f.failover(prod, last))
	f.overwrite(there, 10)
	f.must(f.site.Call(f.ctx, prod, nil, "failover", "commit", groupName))
	f.must(src.Start())
	f.fenced()
	if err := sameReceipt(f.wholeReceipt(src), last, nil); err != nil {
		t.Error(err)
	}
	f.must(f.site.Call(f.ctx, prod, nil, "reverse", groupName))
	f.backInSync(prod)
	if o := f.sourceGroup().GetOverflow(); o != nil {
		t.Errorf("the replica says that its journal has overflowed: %v", o)
	}
}
