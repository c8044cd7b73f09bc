package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Compaction replaces old segments with packs; target/thin/DESIGN.md describes it. The manifests of
// a group's packs are stored like the segments of one more epoch, so that repair and moves need not
// know the difference. This file has what the catalog knows of their content.

// packBit marks the epoch number under which packs are stored.
const packBit redoubt.Epoch = 1 << 62

// PackEpoch returns the epoch number of the group's packs. It changes when its points are deleted.
func (g *Group) PackEpoch() redoubt.Epoch { return g.Lineage[0].Epoch | packBit }

// IsPackEpoch reports whether e is the PackEpoch of a group.
func IsPackEpoch(e redoubt.Epoch) bool { return e&packBit != 0 }

// HistoryEpoch returns e, or for a PackEpoch the first epoch of the history that the packs belong to.
func HistoryEpoch(e redoubt.Epoch) redoubt.Epoch { return e &^ packBit }

// StoredEpochs returns the epochs of the lineage and then the PackEpoch: all that can have shards.
func (g *Group) StoredEpochs() []redoubt.Epoch {
	out := make([]redoubt.Epoch, 0, len(g.Lineage)+1)
	for _, f := range g.Lineage {
		out = append(out, f.Epoch)
	}
	return append(out, g.PackEpoch())
}

// Pack describes the content of a pack. Its LSNs lie on the history that leads to the epoch Line.
type Pack struct {
	Ordinal uint64         `json:"ordinal"`
	Line    redoubt.Epoch  `json:"line"`
	First   redoubt.LSN    `json:"first"`           // of its oldest write
	Last    redoubt.LSN    `json:"last"`            // of its newest write
	Until   redoubt.LSN    `json:"until,omitempty"` // by which all of it is overwritten; 0 if that is not known
	Extent  redoubt.Extent `json:"extent"`          // contains all of its writes
	Disk    redoubt.DiskID `json:"disk"`
	HasData bool           `json:"has_data"` // not only zeros

	// The rest only helps to choose what is compacted next.

	Weight uint32 `json:"weight"`          // about its bytes in memory
	Hides  uint32 `json:"hides,omitempty"` // about the bytes of other packs that its zeros cover
	// NeededBy is the point that is expected to need the pack longest. It is 0 for a current pack,
	// which is kept for the newest point.
	NeededBy redoubt.LSN `json:"needed_by,omitempty"`
}

// SeenAt reports whether the pack may have data of a point that shares its line up to an LSN.
func (p *Pack) SeenAt(l redoubt.LSN) bool { return p.First <= l && (p.Until == 0 || l < p.Until) }

// Compaction counts what has been compacted of a group.
type Compaction struct {
	Segments uint64 // of all epochs
	Jobs     uint64
}

// packSet holds a group's packs, by the smallest aligned range of a disk that contains them. The
// slices are never changed in place.
type packSet struct {
	Compaction
	by map[packBucket][]Pack
}

// packBucket is the range of 1<<shift bytes of a disk that has this number.
type packBucket struct {
	disk   redoubt.DiskID
	shift  uint8
	number uint64
}

var bucketShifts = [...]uint8{27, 32, 37, 42, 47} // the last exceeds MaxDiskSize

func (p *Pack) bucket() (b packBucket) {
	for _, shift := range bucketShifts {
		if b = (packBucket{p.Disk, shift, p.Extent.Off >> shift}); b.number == (p.Extent.End()-1)>>shift {
			break
		}
	}
	return b
}

func (ps *packSet) add(p *Pack) { ps.by[p.bucket()] = slices.Concat(ps.by[p.bucket()], []Pack{*p}) }

func (ps *packSet) remove(p *Pack) {
	b := p.bucket()
	i := slices.Index(ps.by[b], *p)
	if ps.by[b] = slices.Concat(ps.by[b][:i], ps.by[b][i+1:]); len(ps.by[b]) == 0 {
		delete(ps.by, b)
	}
}

// overlapping calls fn for the packs that overlap a range of a disk.
func (ps *packSet) overlapping(d redoubt.DiskID, x redoubt.Extent, fn func(*Pack)) {
	visit := func(packs []Pack) {
		for i := range packs {
			if p := &packs[i]; p.Disk == d && p.Extent.Overlaps(x) {
				fn(p)
			}
		}
	}
	if x.Len>>bucketShifts[0] > uint64(len(ps.by)) {
		for _, packs := range ps.by {
			visit(packs)
		}
		return
	}
	for _, shift := range bucketShifts {
		for n := x.Off >> shift; n<<shift < x.End(); n++ {
			visit(ps.by[packBucket{d, shift, n}])
		}
	}
}

func (ps *packSet) sorted() []Pack {
	all := slices.Concat(slices.Collect(maps.Values(ps.by))...)
	slices.SortFunc(all, func(a, b Pack) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return all
}

// packsOf returns a group's packs. The set is empty, and not stored, if nothing was compacted.
func (s *state) packsOf(id redoubt.GroupID) *packSet {
	if ps, ok := s.packs[id]; ok {
		return ps
	}
	return &packSet{}
}

// Compaction returns how much of the group has been compacted.
func (c *Catalog) Compaction(id redoubt.GroupID) Compaction {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.packsOf(id).Compaction
}

// Compacted returns how many of an epoch's segments were replaced with packs, and their last LSN.
func (c *Catalog) Compacted(id redoubt.GroupID, e redoubt.Epoch) (segments uint64, last redoubt.LSN) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	h := c.s.history(id, e)
	return h.compacted, h.lastCompacted()
}

// AllPacks returns a group's packs in no order, and in several slices. The caller must not change them.
func (c *Catalog) AllPacks(id redoubt.GroupID) [][]Pack {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Values(c.s.packsOf(id).by))
}

// SeenPack is a pack that may have data of a point.
type SeenPack struct {
	Pack
	Shared redoubt.LSN // the last that the point shares with the pack's line
}

// PacksAt returns the packs that may have data of a range at a position of the group g, and how much
// was compacted at that moment. ErrNotFound if compaction has not kept the position.
func (c *Catalog) PacksAt(g *Group, at redoubt.Position, d redoubt.DiskID, x redoubt.Extent) (out []SeenPack, done Compaction, err error) {
	const op = "read a recovery point of group"
	c.mu.RLock()
	defer c.mu.RUnlock()
	ps, now := c.s.packsOf(g.ID), c.s.groups[g.ID]
	if now == nil || now.UUID != g.UUID || now.PackEpoch() != g.PackEpoch() {
		return nil, done, fail(op, string(g.ID), fmt.Errorf("its recovery points were deleted: %w", redoubt.ErrNotFound), "")
	}
	if ps.Jobs == 0 {
		return nil, done, nil
	}
	if p := now.Written(at); p.LSN <= c.s.history(g.ID, p.Epoch).lastCompacted() && !c.s.compactionKeeps(now, p) {
		return nil, done, c.s.retained(op, now, p)
	}
	var last SeenPack // Most packs have the same line.
	ps.overlapping(d, x, func(p *Pack) {
		if p.Line != last.Line {
			last.Shared = now.Lineage.Shared(at, p.Line)
		}
		if last.Pack = *p; p.SeenAt(last.Shared) {
			out = append(out, last)
		}
	})
	return out, ps.Compaction, nil
}

// compactionKeeps reports whether the packs have all data of a position. The points of a pass that
// is only announced can still come back.
func (s *state) compactionKeeps(g *Group, p redoubt.Position) bool {
	r := s.retention(g.ID)
	announced := r.Plan != nil && r.Plan.Phase == PhaseAnnounced
	return r.Has(p) || p == g.Written(g.Committed) || announced && timeline.Tracks(r.Plan.Before).Has(p)
}

// branchPacks returns the ordinals of the packs that have no write of the group's current history.
func (s *state) branchPacks(g *Group) map[uint64]bool {
	out := map[uint64]bool{}
	for _, packs := range s.packsOf(g.ID).by {
		for i := range packs {
			if p := &packs[i]; p.First > g.Lineage.Shared(g.Committed, p.Line) {
				out[p.Ordinal] = true
			}
		}
	}
	return out
}
