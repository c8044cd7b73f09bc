package systest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// A host with little room leaves its writes to two relays. The loss of one costs nothing; that of
// both the points between, and no resynchronisation.
func TestRelaysAreTrusted(t *testing.T) {
	f := layOffice(t, smallJournal("block"), 1)
	f.must(f.site.UseRelays(f.relays...))
	f.groupSays("safe_at: relay")
	f.groupSays("relay_copies: 2")
	f.open(f.relays...)
	lose := func(relays ...*site.Node) {
		f.wan.Set(lan.Way{Cut: true})
		f.outgrowJournal(f.relays...)
		if way := f.sourceGroup().GetWay(); way.GetEntrusted().GetWrites() == 0 {
			t.Fatalf("the status names nothing that would be lost with the relays: %v", way)
		}
		for _, n := range relays {
			f.wipe(n)
		}
		f.wan.Set(lan.Way{})
	}
	first := f.safe()
	lose(f.relays[0])
	f.unbroken(first.LSN, 8)

	last := f.head()
	lose(f.relays...)
	f.afterGap()
	f.gapOnly(f.site.Targets[0], last)
	f.judgePoint(f.site.Targets[0], last)
}

// afterGap waits for the end of a gap, and judges the newest point, which is of the first epoch.
func (b *bed) afterGap() {
	b.Helper()
	b.committed(b.head().LSN)
	b.caughtUp()
	b.judgePoint(b.site.Targets[1], b.head())
}

// Behind a full relay each group does what its on_full says, and keeps the points that the relay took.
func TestRelayFullAndOnFull(t *testing.T) {
	o := smallJournal("track")
	o.FullWait = "2s"
	f := layOffice(t, o, 2)
	relay, tracks, blocks := f.relays[0], f.hosts[0], f.hosts[1]
	blocks.reconfigure("on_full: track", "on_full: block")
	blocks.groupSays("safe_at: relay")
	f.must(f.site.ConfigureRelay(relay, smallRoom))
	f.open(relay)
	first, held := blocks.safe(), tracks.safe()
	f.wan.Set(lan.Way{Cut: true})
	for !tracks.fills(relay) {
		held = tracks.head()
	}
	tracks.bulk(48)
	c, rng, buf := blocks.clients()[1], rand.NewChaCha8(seedKey(f.seed)), make([]byte, 256<<10)
	f.until(func() bool {
		rng.Read(buf)
		return errors.Is(c.Write(buf, 0, false), syscall.ENOSPC)
	})
	f.wan.Set(lan.Way{})
	blocks.unbroken(first.LSN, 5)
	tracks.afterGap()
	tracks.gapOnly(f.site.Targets[0], held)
	tracks.judgePoint(f.site.Targets[0], held)
}

// Where the policy allows it, a link that is behind carries each block once.
func TestRelayLeavesOutOverwrittenBlocks(t *testing.T) {
	f := layOffice(t, site.Options{}, 1)
	f.groupSays("link: {coalesce_after: 2s}")
	f.open(f.relays[0])
	last, before := f.safe(), f.onLink()
	f.wan.Set(lan.Way{Rate: 512 << 10})
	const written = 96 << 20
	f.bulk(written >> 18)
	f.wait(f.site.Targets[0], "a gap", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if len(f.pointsOf(f.site.Targets[0]).Gaps) == 0 {
			return fmt.Errorf("committed is %v", g.GetCommitted())
		}
		return nil
	})
	f.wan.Set(lan.Way{Rate: 2 << 20}) // on a busy machine, many writes come after the gap and are sent whole
	f.afterGap()
	f.judgePoint(f.site.Targets[0], last)
	if sent := f.onLink() - before; sent > written/2 {
		t.Fatalf("%d bytes on the link for %d that were written", sent, written)
	}
}
