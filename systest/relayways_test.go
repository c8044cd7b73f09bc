package systest

import (
	"fmt"
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// Without a link a disk grows, a bookmark is set, another disk is added and the group is paused,
// while the journal lets all of that go.
func TestRelayCarriesChangesOfAGroup(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 1)
	relay, src, tgt := f.relays[0], f.site.Source, f.site.Targets[0]
	f.open(relay)
	f.shipsTo(relay)
	outgrow := func(off uint64) {
		for range 5 {
			f.put(f.source("a"), noise(f.bed, 2<<20), off)
			f.deposited(relay)
		}
	}
	f.wan.Set(lan.Way{Cut: true})
	outgrow(0)
	f.must(os.Truncate(f.site.Disks[0].Path, int64(2*officeDisk.Size)))
	f.atHost("disk", "grow", groupName, "a")
	outgrow(officeDisk.Size)
	f.atHost("bookmark", groupName, "grown")
	grown := f.hash(f.source("a"))
	f.again(f.site.Disks[0], f.image("c", 2<<20))
	f.serving()
	outgrow(officeDisk.Size)
	f.must(f.site.Call(f.ctx, tgt, nil, "group", "pause", groupName))
	f.wan.Set(lan.Way{})
	f.inStateAt(src, "Paused")
	f.must(f.site.Call(f.ctx, tgt, nil, "group", "resume", groupName))
	f.disksAre(tgt, "a", "c")
	f.opens(tgt, f.shoot(src))
	if gaps := f.pointsOf(tgt).Gaps; len(gaps) > 0 || f.exports(tgt, "a", "--at", "bookmark:grown") != grown {
		t.Fatalf("the bookmark has other content, or there are gaps: %v", gaps)
	}
}

// A relay that alone has writes is waited for, but not for ever.
func TestASilentRelayIsWaitedFor(t *testing.T) {
	f := layOffice(t, smallJournal("track"), 1)
	relay := f.relays[0]
	f.open(relay)
	f.shipsTo(relay)
	last := f.safe()
	f.wan.Set(lan.Way{Cut: true})
	f.outgrowJournal(relay)
	relay.Kill()
	f.route(0, true)
	f.wan.Set(lan.Way{})
	// The kernel may still deliver the first few writes from the dead relay's socket.
	waiting := f.wait(f.site.Targets[0], "the host's word", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetHead().GetLsn() < uint64(f.head().LSN) || g.GetCommitted().GetLsn() >= uint64(f.head().LSN) || g.GetState() != "Protected" {
			return fmt.Errorf("%s, head %v, committed %v", g.GetState(), g.GetHead(), g.GetCommitted())
		}
		return nil
	})
	if gaps := f.pointsOf(f.site.Targets[0]).Gaps; len(gaps) > 0 {
		t.Fatalf("the relay was not waited for: %v", gaps)
	}
	f.judgePoint(f.site.Targets[0], redoubt.Position{Epoch: 1, LSN: redoubt.LSN(waiting.GetCommitted().GetLsn())})
	f.groupSays("relay_wait: 1s")
	f.restartSource()
	f.afterGap()
	f.gapOnly(f.site.Targets[0], last)

	f.must(relay.Start()) // what it has is void
	f.shipsTo(relay)
	f.change(20)
	f.equalSites(f.site.Targets[0])
}

// A relay takes deltas and has no way to the secondary, while its host has one.
func TestAStuckRelayIsPassedOver(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	f.route(0, true)
	f.open(f.relays[0])
	f.shipsTo(f.relays[0])
	first := f.safe()
	f.route(len(f.hosts), false) // the relay's
	f.change(20)
	f.unbroken(first.LSN, 3)
}
