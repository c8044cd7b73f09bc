package catalog

import (
	"maps"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// What compaction has removed takes no memory. An epoch drops its first chunks, and one record
// stands for all their segments. The chunks of packs hold only the records of those that exist.

// lastCompacted returns the last LSN of the compacted segments, or 0.
func (h *history) lastCompacted() redoubt.LSN {
	if h.compacted == 0 {
		return 0
	}
	return h.at(h.compacted - 1).last
}

// compact notes that the segments below an ordinal are gone. nowhere is the place without nodes.
func (h *history) compact(to uint64, nowhere uint32) {
	h.compacted = to
	drop, base := len(h.chunks), to
	if to < h.len() {
		drop = int((to - h.base) / chunkLen)
		base = h.base + uint64(drop)*chunkLen
	}
	if drop == 0 {
		return
	}
	first, last := h.at(0), h.at(base-1)
	h.absent = record{first: first.first, last: last.last, firstTime: first.firstTime, lastTime: last.lastTime, place: nowhere}
	h.chunks, h.base = slices.Clone(h.chunks[drop:]), base
}

// keepLastWrites adds those of a job, and forgets those whose points have gone.
func (h *history) keepLastWrites(added []LastWrite, t timeline.Track) {
	all := slices.Concat(h.lastWrites, added)
	h.lastWrites = all[:0]
	for i, w := range all {
		for len(t.Points) > 0 && t.Points[0].LSN < w.LSN {
			t.Points = t.Points[1:]
		}
		next := timeline.Track{Horizon: t.Horizon, Points: t.Points[:min(1, len(t.Points))]}
		if i == len(all)-1 || next.Next(w.LSN) < all[i+1].LSN {
			h.lastWrites = append(h.lastWrites, w)
		}
	}
}

// LastCompactedWrites returns the last records of a stretch's compacted points, in order. The
// caller must not change them.
func (c *Catalog) LastCompactedWrites(id redoubt.GroupID, st redoubt.Stretch) []LastWrite {
	c.mu.RLock()
	defer c.mu.RUnlock()
	ws := c.s.history(id, st.Epoch).lastWrites
	ws = ws[sort.Search(len(ws), func(i int) bool { return ws[i].LSN > st.From }):]
	return ws[:sort.Search(len(ws), func(i int) bool { return ws[i].LSN > st.To })]
}

// betweenPoints narrows the segment that stands for the dropped ones to the writes up to the first
// kept point for which reached is true. The times of these points are all that is known there.
func betweenPoints(sg *Segment, t *timeline.Track, reached func(timeline.Kept) bool) {
	i := sort.Search(len(t.Points), func(i int) bool { return reached(t.Points[i]) || t.Points[i].LSN >= sg.Last })
	if i < len(t.Points) && t.Points[i].LSN < sg.Last {
		sg.Last, sg.LastTime = t.Points[i].LSN, t.Points[i].Time
	}
	if i > 0 {
		sg.First, sg.FirstTime = t.Points[i-1].LSN+1, min(t.Points[i-1].Time+1, sg.LastTime)
	}
}

func (s *state) newPackHistory() *history {
	return &history{sparse: true, absent: record{place: s.places.intern(0, 0, nil)}}
}

// packAt is at for packs.
func (h *history) packAt(i uint64) *record {
	c := &h.chunks[i/chunkLen]
	if j, ok := slices.BinarySearch(c.starts, uint16(i%chunkLen)); ok {
		return &c.recs[j]
	}
	return &h.absent
}

// growPacks raises the number of ordinals that have been used.
func (h *history) growPacks(n, gen uint64) {
	for h.packs = n; uint64(len(h.chunks))*chunkLen < n; {
		h.chunks = append(h.chunks, chunk{gen: gen})
	}
}

// addPack is add for packs.
func (h *history) addPack(r record, gen uint64) {
	h.growPacks(h.packs+1, gen)
	c := &h.chunks[len(h.chunks)-1]
	c.recs, c.starts = append(c.recs, r), append(c.starts, uint16((h.packs-1)%chunkLen))
}

// removePack copies the chunk, which frozen copies may share.
func (h *history) removePack(i, gen uint64) {
	c := &h.chunks[i/chunkLen]
	j, _ := slices.BinarySearch(c.starts, uint16(i%chunkLen))
	*c = chunk{recs: slices.Concat(c.recs[:j], c.recs[j+1:]), starts: slices.Concat(c.starts[:j], c.starts[j+1:]), gen: gen}
}

// firstPack is firstLeft for packs.
func (h *history) firstPack(from, to uint64) uint64 {
	for from < min(to, h.packs) {
		c, begin := &h.chunks[from/chunkLen], from-from%chunkLen
		if j, _ := slices.BinarySearch(c.starts, uint16(from-begin)); j < len(c.starts) {
			return min(begin+uint64(c.starts[j]), to)
		}
		from = min(begin+chunkLen, h.packs)
	}
	return min(from, to)
}

// compacted precedes the segments of an epoch.
func (w *snapshotWriter) compacted(k epochKey, h *history) {
	if h.compacted == 0 {
		return
	}
	w.ofGroup(recCompacted, k.group, func(cd *coder) {
		cd.epoch(&k.epoch)
		cd.uvar(&h.compacted)
		cd.uvar(&h.base)
		cd.b = appendRecord(cd.b, &h.absent)
		cd.lastWrites(&h.lastWrites)
	})
}

func (s *state) loadCompacted(cd *coder) {
	key, h := epochKey{read(cd.groupID), read(cd.epoch)}, &history{}
	cd.uvar(&h.compacted)
	cd.uvar(&h.base)
	cd.readRecord(&h.absent)
	cd.lastWrites(&h.lastWrites)
	g, known := s.groups[key.group]
	if known {
		_, known = g.Lineage.Find(key.epoch)
	}
	wellFormed := h.base <= h.compacted && h.compacted <= maxOrdinal && h.absent.size == 0 && int(h.absent.place) < len(s.places.list)
	if !known || !wellFormed || s.epochs[key] != nil {
		cd.bad("a record of compacted segments is invalid or belongs to an unknown epoch")
		return
	}
	s.epochs[key] = h
}

// maxOrdinal bounds what a snapshot can make its reader allocate. A busy group takes centuries to reach it.
const maxOrdinal = 1 << 36

// packs writes the counts, and then the packs in the order of their ordinals.
func (w *snapshotWriter) packs(s *state, g *Group) {
	ps, ok := s.packs[g.ID]
	if !ok {
		return
	}
	h := s.history(g.ID, g.PackEpoch())
	w.ofGroup(recCompaction, g.ID, func(cd *coder) {
		cd.uvar(&ps.Segments)
		cd.uvar(&ps.Jobs)
		cd.uvar(&h.packs)
	})
	for part := range slices.Chunk(ps.sorted(), chunkLen) {
		w.ofGroup(recPacks, g.ID, func(cd *coder) {
			cd.writeCount(len(part))
			for i := range part {
				cd.pack(&part[i])
				cd.b = appendRecord(cd.b, h.at(part[i].Ordinal))
			}
		})
	}
}

func (s *state) loadCompaction(cd *coder) {
	id, ps := read(cd.groupID), &packSet{by: map[packBucket][]Pack{}}
	cd.uvar(&ps.Segments)
	cd.uvar(&ps.Jobs)
	count := read(cd.uvar)
	if !isFirstRecord(s, s.packs, id) || count > maxOrdinal || count > ps.Jobs*MaxBatch {
		cd.bad("a compaction record is invalid or belongs to an unknown group")
		return
	}
	h := s.newPackHistory()
	h.growPacks(count, s.gen)
	s.packs[id], s.epochs[epochKey{id, s.groups[id].PackEpoch()}] = ps, h
}

func (s *state) loadPacks(cd *coder) {
	id := read(cd.groupID)
	ps, ok := s.packs[id]
	if !ok {
		cd.bad("a record of packs belongs to an unknown group")
		return
	}
	h := s.history(id, s.groups[id].PackEpoch())
	for range cd.readCount(chunkLen, "number of packs") {
		p, r := read(cd.pack), read(cd.readRecord)
		if !p.valid() || p.Ordinal >= h.packs || r.size == 0 || int(r.place) >= len(s.places.list) {
			cd.bad("a pack record is invalid")
			return
		}
		c, at := &h.chunks[p.Ordinal/chunkLen], uint16(p.Ordinal%chunkLen)
		if n := len(c.starts); n > 0 && c.starts[n-1] >= at {
			cd.bad("the pack records are out of order")
			return
		}
		c.recs, c.starts = append(c.recs, r), append(c.starts, at)
		ps.by[p.bucket()] = append(ps.by[p.bucket()], p) // Nothing shares the slices yet.
		s.count(h, &r, 1)
	}
}

// freezePacks copies the sets for a snapshot.
func (s *state) freezePacks() map[redoubt.GroupID]*packSet {
	out := make(map[redoubt.GroupID]*packSet, len(s.packs))
	for id, ps := range s.packs {
		out[id] = &packSet{ps.Compaction, maps.Clone(ps.by)}
	}
	return out
}
