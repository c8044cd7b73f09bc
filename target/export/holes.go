package export

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// sparseDisks lets a comparison skip the ranges of production that no file holds: those that are holes in
// the underlying point, and were not written since. It knows nothing of writes that have not been drained.
type sparseDisks struct {
	compare.Disks
	in *Instance
}

// NextData implements compare.Disks.
func (s sparseDisks) NextData(id redoubt.DiskID, from uint64) (redoubt.Extent, bool) {
	if o := s.in.overlay(id); o != nil {
		return o.nextData(from)
	}
	return s.Disks.NextData(id, from)
}

// nextData returns the next range, at or after from, that was written or that has data in the base.
func (o *Overlay) nextData(from uint64) (redoubt.Extent, bool) {
	for {
		base, version := o.currentBase()
		if e, ok := o.nextDataOver(base.(hydrationBase), from); o.version.Load() == version {
			return e, ok
		}
	}
}

func (o *Overlay) nextDataOver(base hydrationBase, from uint64) (redoubt.Extent, bool) {
	if from >= o.Size() {
		return redoubt.Extent{}, false
	}
	rest := redoubt.Extent{Off: from, Len: o.Size() - from}
	next, ok, err := base.NextData(from)
	if err != nil { // the reads report it if it lasts
		return rest, true
	}
	if !ok {
		next = redoubt.Extent{Off: o.Size()}
	}
	if next.Off > from {
		if r, found := o.find(written, blocksOf(from, next.Off-from)); found {
			next = redoubt.Extent{Off: r.first * overlayBlock, Len: (r.end - r.first) * overlayBlock}
		}
	}
	next = next.Intersect(rest)
	return next, !next.Empty()
}
