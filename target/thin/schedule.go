package thin

import (
	"cmp"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// The rules are in DESIGN.md.
const (
	mergeAt        = 0.45 // of a region's base, the weight of its later packs
	mergeExpiredAt = 0.2  // the same for those that no point is older than
	mergeWhenFull  = 0.05 // replaces mergeExpiredAt while a node is full
	maxCurrent     = 24   // packs of a region
)

// job is one step of compaction. It replaces either segments or packs.
type job struct {
	segments   catalog.Work
	packs      []catalog.Pack
	distribute bool
	lost       bool // its one pack cannot be read in full
	urgent     bool // more segments would only add to it, so they wait
}

// schedule is the jobs that are due among a group's packs. No pack is in two of them.
type schedule struct {
	expired []job // each for one pack, which is usually just deleted
	lost    []job
	urgent  []job
	other   []job

	later     []*catalog.Pack // the current packs that may have overwritten data in others
	expiredAt float64         // mergeExpiredAt or mergeWhenFull
}

type diskRegion struct {
	disk redoubt.DiskID
	redoubt.Extent
}

// newSchedule looks at the descriptions of the packs. lost holds the ordinals of those that cannot be read.
func newSchedule(all [][]catalog.Pack, lost map[uint64]bool, size regionSize, l *lines, full bool) (s schedule) {
	if s.expiredAt = mergeExpiredAt; full {
		s.expiredAt = mergeWhenFull
	}
	current := map[diskRegion][]*catalog.Pack{}
	for _, packs := range all {
		for i := range packs {
			switch p := &packs[i]; {
			case lost[p.Ordinal]:
				s.lost = append(s.lost, job{packs: []catalog.Pack{*p}, lost: true})
			case outdated(p, l):
				s.expired = append(s.expired, job{packs: []catalog.Pack{*p}})
			case p.NeededBy == 0:
				r := diskRegion{p.Disk, size.around(p.Extent)}
				current[r] = append(current[r], p)
			}
		}
	}
	for _, jobs := range [][]job{s.expired, s.lost} {
		slices.SortFunc(jobs, func(a, b job) int { return cmp.Compare(a.packs[0].Ordinal, b.packs[0].Ordinal) })
	}
	// Small regions come first, so that data has somewhere to go.
	order := func(a, b diskRegion) int {
		return cmp.Or(cmp.Compare(a.Len, b.Len), cmp.Compare(a.disk, b.disk), cmp.Compare(a.Off, b.Off))
	}
	for _, r := range slices.SortedFunc(maps.Keys(current), order) {
		slices.SortFunc(current[r], func(a, b *catalog.Pack) int {
			return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Ordinal, b.Ordinal))
		})
		s.region(r.Len, current[r], size, l)
	}
	return s
}

// outdated reports whether a pack must be looked at by itself: the point that it was kept for has
// gone, or a change of the trunk has made its description wrong.
func outdated(p *catalog.Pack, l *lines) bool {
	onTrunk := l.onTrunk(p.Line)
	switch {
	case p.NeededBy != 0 && !l.of(p.Line).need(p.First, p.Until):
		return true // NeededBy may be for another part of the same output.
	case p.First > onTrunk:
		return p.NeededBy == 0 || !l.of(p.Line).has(p.NeededBy)
	case max(p.Last, p.Until) > onTrunk:
		return true
	}
	return p.NeededBy != 0 && (p.Until == 0 || !l.of(l.trunk()).has(p.NeededBy))
}

// region adds the job for a region's current packs, oldest first, if one is due.
func (s *schedule) region(length uint64, packs []*catalog.Pack, size regionSize, l *lines) {
	var base, later []*catalog.Pack
	var baseWeight, laterWeight, expiredWeight, expiredHides float64
	for _, p := range packs {
		switch w := float64(p.Weight) + float64(p.Hides); {
		case length == uint64(size) && !slices.ContainsFunc(base, func(b *catalog.Pack) bool { return b.Extent.Overlaps(p.Extent) }):
			base, baseWeight = append(base, p), baseWeight+float64(p.Weight)
		default:
			if later, laterWeight = append(later, p), laterWeight+w; !l.of(l.trunk()).need(1, p.Last) {
				expiredWeight, expiredHides = expiredWeight+w, expiredHides+float64(p.Hides)
			}
		}
	}
	s.later = append(s.later, later...)
	switch {
	case length > uint64(size) && laterWeight >= float64(size):
		s.urgent = append(s.urgent, job{packs: copies(upTo(later, size)), distribute: true, urgent: true})
	case length > uint64(size) && expiredHides >= float64(size.smallPack()): // No more writes may come after a discard.
		s.other = append(s.other, job{packs: copies(upTo(later, size)), distribute: true})
	case len(base) > 0 && (laterWeight >= mergeAt*baseWeight || expiredWeight >= s.expiredAt*baseWeight):
		if j := (job{packs: copies(base, upTo(later, size/2)), urgent: laterWeight >= float64(size)}); j.urgent {
			s.urgent = append(s.urgent, j)
		} else {
			s.other = append(s.other, j)
		}
	case len(base)+len(later) > maxCurrent:
		all := slices.Concat(base, later)
		slices.SortStableFunc(all, func(a, b *catalog.Pack) int { return cmp.Compare(a.Weight, b.Weight) })
		s.other = append(s.other, job{packs: copies(upTo(all[:len(all)-maxCurrent/3], size))})
	}
}

// upTo returns the first packs that reach a weight together, or all of them.
func upTo(packs []*catalog.Pack, weight regionSize) []*catalog.Pack {
	n := 0
	for sum := uint64(0); n < min(len(packs), catalog.MaxBatch/2) && sum < uint64(weight); n++ {
		sum += uint64(packs[n].Weight)
	}
	return packs[:n]
}

// copies returns the packs in the order of their ordinals, as catalog.Compact wants them.
func copies(lists ...[]*catalog.Pack) (out []catalog.Pack) {
	for _, p := range slices.Concat(lists...) {
		out = append(out, *p)
	}
	out = out[:min(len(out), catalog.MaxBatch)]
	slices.SortFunc(out, func(a, b catalog.Pack) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return out
}
