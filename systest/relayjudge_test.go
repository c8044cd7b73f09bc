package systest

import (
	"fmt"
	"math/rand/v2"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// bulk writes n blocks of 256 KiB that neither shrink nor repeat.
func (b *bed) bulk(n int) {
	b.Helper()
	c, rng, buf := b.clients()[1], rand.NewChaCha8(seedKey(b.rng.Uint64())), make([]byte, 256<<10)
	for range n {
		rng.Read(buf)
		b.must(c.Write(buf, rng.Uint64()%(c.Size()>>18)<<18, false))
	}
}

// spool waits until a relay's spool of the group is as ok wants it.
func (b *bed) spool(relay *site.Node, what string, ok func(*adminv1.Spool) bool) {
	b.Helper()
	b.wait(relay, fmt.Sprintf("%s to %s of %s", relay.Name, what, b.site.Group), func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, r := range st.Relays {
			for _, s := range r.Spools {
				if s.Group == b.site.Group && ok(s) {
					return nil
				}
			}
		}
		return fmt.Errorf("%v", st.Relays)
	})
}

// deposited waits until the relays have had every write so far.
func (b *bed) deposited(relays ...*site.Node) {
	b.Helper()
	head := b.lsn()
	for _, n := range relays {
		b.spool(n, fmt.Sprint("hold LSN ", head), func(s *adminv1.Spool) bool { return s.HeldLsn >= head })
	}
}

// outgrowJournal writes more than a small journal holds, no faster than the relays take it.
func (b *bed) outgrowJournal(relays ...*site.Node) {
	b.Helper()
	for range 5 {
		b.bulk(8)
		b.deposited(relays...)
	}
}

// smallJournal is less than outgrowJournal writes.
func smallJournal(onFull string) site.Options {
	return site.Options{JournalMax: "8MiB", Segment: "1MiB", OnFull: onFull}
}

// shipsTo waits until the first leg of the group's way ends at the relay.
func (b *bed) shipsTo(relay *site.Node) {
	b.Helper()
	b.wait(b.site.Source, "the way through "+relay.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if legs := g.GetWay().GetLegs(); len(legs) != 2 || legs[0].To != relay.Name || !legs[0].Connected {
			return fmt.Errorf("%v", g.GetWay())
		}
		return nil
	})
}

// unbroken holds that every write has arrived, without a gap, a copy or a new epoch, and judges
// the points from an LSN on: the last one, and at most so many others. It returns how many.
func (b *bed) unbroken(from redoubt.LSN, most int) int {
	b.Helper()
	head := b.safe() // a copy would have taken LSNs
	g := b.inStateAt(b.site.Targets[0], "Protected")
	if gaps := b.pointsOf(b.site.Targets[0]).Gaps; g.Epoch != 1 || len(gaps) > 0 {
		b.Fatalf("%s: epoch %d, gaps %v", g.Id, g.Epoch, gaps)
	}
	judged := 0
	for l := from; l <= head.LSN; l++ {
		if l == head.LSN || b.rng.IntN(int(head.LSN-l)) < most-judged {
			b.judgePoint(b.site.Targets[judged%len(b.site.Targets)], redoubt.Position{Epoch: 1, LSN: l})
			judged++
		}
	}
	return judged
}
