package blockdev

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/journal"
)

// verifyAtOpen is how much data of the oldest unapplied records an open verifies,
// in bytes. The rest is verified when it is read or destaged.
const verifyAtOpen = 256 << 20

// replay makes the journal's unapplied records the backlog. Nobody else uses the
// group yet.
func (g *Group) replay() error {
	g.applied = g.j.Applied()
	g.head, g.settled, g.written = g.applied, g.applied, g.applied
	head, verified := g.j.Head().LSN, 0
	g.chunks.release(head)
	if head == g.applied {
		return nil
	}
	if err := g.j.Sync(context.Background(), head); err != nil { // a journal that was just opened is durable
		return err
	}
	buf := slab.Get(redoubt.MaxWriteData)
	defer slab.Put(buf)
	var failed error
	err := g.j.Places(g.applied, func(w *redoubt.Write, at journal.Place) bool {
		if n := at.Len(); n > 0 && verified < verifyAtOpen {
			verified += n
			failed = g.j.ReadPlace(at, buf[:n])
		}
		if failed == nil {
			failed = g.recall(w, at)
		}
		return failed == nil
	})
	if err := cmp.Or(failed, err); err != nil {
		return err
	}
	if g.head < head {
		return &redoubt.Error{Op: "replay journal", Object: g.head.String(), Err: fmt.Errorf("the journal should have records up to LSN %d, but the last ones are missing: %w", head, redoubt.ErrCorrupt)}
	}
	g.log.Info("journal replayed", "applied", g.applied, "head", g.head, "bytes", g.backlog.bytes)
	return nil
}

// recall lays a record of an earlier life over its disk. Where even the references
// are too many for memory, the oldest are destaged first.
func (g *Group) recall(w *redoubt.Write, at journal.Place) error {
	// The parts of a copied extent share an LSN.
	if w.LSN != g.head+1 && (w.LSN != g.head || g.head == g.applied) {
		return &redoubt.Error{Op: "replay journal", Object: w.LSN.String(), Err: fmt.Errorf("the journal's next record does not have the expected LSN %d: %w", g.head+1, redoubt.ErrGap)}
	}
	if !slices.Contains(g.o.Gone, w.Disk) {
		if err := g.check(w, at.Len()); err != nil {
			return err
		}
	}
	for g.backlog.memory >= g.o.MemoryLimit/4*3 {
		if err := g.destage(); err != nil {
			return err
		}
	}
	if d := g.byID(w.Disk); d != nil && changes(w.Kind, at.Len()) && !w.Extent.Empty() {
		r := &record{disk: d, extent: w.Extent, lsn: w.LSN, at: 1} // its age counts from the open
		if !w.Kind.Zeroes() {
			r.place = at
		}
		d.deferred.put(pieceOf(w, r))
		g.backlog.push(r)
	}
	g.head, g.settled = w.LSN, w.LSN
	g.account()
	return nil
}
