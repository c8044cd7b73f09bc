package source

// A capture.LiveCut may return data from after its instant. Such blocks stay pending, so the cut does
// not become a recovery point. Comparisons treat them as blocks that are being written.
//
// Unreadable blocks are not journaled, so the secondary site keeps its content for them. Verification skips them.

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

var errInexact = fmt.Errorf("blocks were written while they were being read: %w", redoubt.ErrUnavailable)

// inexact calls fn for the inexact reads of any cut. The caller holds turn.
func (c *capturer) inexact(cut capture.Cut, fn func(redoubt.DiskID, redoubt.Extent)) {
	live, ok := cut.(capture.LiveCut)
	if !ok {
		return
	}
	live.Inexact(func(disk string, e redoubt.Extent) {
		for id, w := range c.work {
			if w.Disk.Name == disk {
				fn(id, e)
			}
		}
	})
}

// unreadable calls fn for the unreadable blocks of any cut. The caller holds turn.
func (c *capturer) unreadable(cut capture.Cut, fn func(redoubt.DiskID, redoubt.Extent)) {
	for id, w := range c.work {
		if view, ok := cut.Disk(w.Disk.Name).(capture.DamagedView); ok {
			view.Unreadable(redoubt.Extent{Len: w.Disk.Size}, func(e redoubt.Extent) { fn(id, e) })
		}
	}
}

// checkProof leaves ranges with unreadable blocks out of a planned failover's proof. It returns errInexact
// if any read of the cut was inexact.
func (c *capturer) checkProof(cut capture.Cut, s *stopped) (err error) {
	all := len(s.Proof)
	c.unreadable(cut, func(id redoubt.DiskID, e redoubt.Extent) {
		s.Proof = slices.DeleteFunc(s.Proof, func(x ship.DiskExtent) bool { return x.Disk == id && !x.Extent.Intersect(e).Empty() })
	})
	if len(s.Proof) < all {
		s.Sum, err = ship.HashExtents(s.Proof, c.disks.ReadCurrent)
	}
	c.inexact(cut, func(redoubt.DiskID, redoubt.Extent) { err = errInexact })
	return err
}

// readableParts returns e, which has been read, without the unreadable blocks.
func readableParts(view capture.View, e redoubt.Extent) []redoubt.Extent {
	var bad []redoubt.Extent
	if damaged, ok := view.(capture.DamagedView); ok {
		damaged.Unreadable(e, func(block redoubt.Extent) { bad = append(bad, block) })
	}
	return extents.Without(e, extents.Union(bad))
}

// cutWrites are the journal's writes together with those that the reads of a cut have met.
type cutWrites struct {
	compare.Writes
	*reading
}

// Since implements compare.Writes.
func (w cutWrites) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	w.inexact(w.cut, fn)
	w.unreadable(w.cut, fn)
	return w.Writes.Since(lsn, fn)
}
