package blockdev

import (
	"os"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
)

// skipper is a Backing that can get the journal's writes from elsewhere, so that long sequential
// ones need not be copied to it.
type skipper interface {
	// Skip makes e, which is whole pages, read as it does after the record upTo, or as after a later
	// one. It reports false if it cannot; e must then be written. Sync covers it like a write.
	Skip(e redoubt.Extent, upTo redoubt.LSN) bool
	// WillSkip reports whether Skip would refuse upTo now, but is expected to accept it soon.
	WillSkip(upTo redoubt.LSN) bool
}

// leastSkip is the bytes of the shortest range that is skipped. Scattered writes are likely to be read soon.
const leastSkip = 1 << 20

// awaitsSkip reports whether the oldest stride is to stay in the backlog until it can be skipped.
func (g *Group) awaitsSkip() bool {
	g.mu.Lock()
	rs, _ := g.backlog.oldest(g.room.stride)
	patient := !g.pace.stopped && g.applied >= g.wanted && !g.backlogIsDue(g.j.Held(g.applied, g.head))
	g.mu.Unlock()
	return patient && slices.ContainsFunc(g.volumes(), func(v *Volume) bool {
		d := v.disk
		return d.skipper != nil && len(d.skippable(piecesOf(rs))) > 0 && d.skipper.WillSkip(rs[len(rs)-1].lsn)
	})
}

// skip lets the backings skip what they can of deferred pieces, oldest first, and returns the others.
func (g *Group) skip(ps []piece) []piece {
	rest := ps
	for _, v := range g.volumes() {
		d := v.disk
		if d.skipper == nil {
			continue
		}
		for _, e := range d.skippable(ps) {
			if d.skipper.Skip(e, ps[len(ps)-1].rec.lsn) {
				d.touched.Store(true)
				rest = slices.DeleteFunc(slices.Clone(rest), func(p piece) bool { return p.rec.disk == d && p.off >= e.Off && p.end <= e.End() })
			}
		}
	}
	return rest
}

// skippable returns the long ranges that the disk's pieces among ps fill with whole pages of data.
func (d *disk) skippable(ps []piece) (es []redoubt.Extent) {
	for _, p := range ps {
		if p.rec.disk == d && !p.zeros() && (p.off|p.end)%uint64(os.Getpagesize()) == 0 {
			es = append(es, redoubt.Extent{Off: p.off, Len: p.end - p.off})
		}
	}
	return slices.DeleteFunc(extents.Union(es), func(e redoubt.Extent) bool { return e.Len < leastSkip })
}
