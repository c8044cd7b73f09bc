package source

// A capture.LiveCut may return data from after its instant. Such blocks stay pending, so the cut does
// not become a recovery point. Comparisons treat them as blocks that are being written.

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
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

// checkExact returns errInexact if any read of the cut was inexact.
func (c *capturer) checkExact(cut capture.Cut) (err error) {
	c.inexact(cut, func(redoubt.DiskID, redoubt.Extent) { err = errInexact })
	return err
}

// cutWrites are the journal's writes together with those that the reads of a cut have met.
type cutWrites struct {
	compare.Writes
	*reading
}

// Since implements compare.Writes.
func (w cutWrites) Since(lsn redoubt.LSN, fn func(redoubt.DiskID, redoubt.Extent)) (redoubt.LSN, error) {
	w.inexact(w.cut, fn)
	return w.Writes.Since(lsn, fn)
}
