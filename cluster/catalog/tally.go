package catalog

import (
	"math/bits"

	"github.com/redoubt-dr/redoubt"
)

// tally counts what one (group, epoch) has, so that nobody walks a million
// segments to know it. It follows from the records and is in no snapshot.
type tally struct {
	degraded uint64            // segments without all of their shards
	bare     uint64            // of these, with no shard to lose
	lost     uint64            // with too few shards to be read
	bytes    uint64            // of all shards that are durable
	left     uint64            // segments of which something is left; the others count nowhere
	uses     map[uint32]uint64 // segments by place
	mirrored map[uint8]uint64  // readable segments with one data shard, by their number of parity shards
}

// Held is what lies on one node, by the manifests.
type Held struct {
	Shards uint64 `json:"shards"` // that the manifests give it a home for
	Bytes  uint64 `json:"bytes"`  // of these
}

// Redundancy says how well a group's history is stored, over all epochs.
type Redundancy struct {
	Segments uint64 // and packs, but for those of which nothing is left
	Degraded uint64 // of these, without all of their shards
	Bare     uint64 // of these, with no shard to lose
	Bytes    uint64 // of all shards on all nodes
	Lost     uint64 // of Degraded, with too few shards to be read
	Uncopied uint64 // of Segments, from a smaller site and still waiting for copies on the new nodes
}

// Lost reports whether too few of the segment's shards are whole, so that some or all of it may be unreadable.
// Those of a node that is only away count as left.
func (s *Segment) Lost() bool { return !s.Gone() && bits.OnesCount64(s.Stored) < int(s.K) }

// subtotal is what records of one place add up to.
type subtotal struct {
	place                         uint32
	records, degraded, bare, lost uint64
	bytes                         uint64 // of durable shards
	each                          uint64 // of all records' shards, one of each
}

// subtotals are few: most segments of a stretch of history lie alike.
type subtotals []subtotal

// add counts the record for n segments.
func (t *subtotals) add(s *state, r *record, n uint64) {
	if r.size == 0 {
		return
	}
	at := len(*t) - 1
	for at >= 0 && (*t)[at].place != r.place {
		at--
	}
	if at < 0 {
		at = len(*t)
		*t = append(*t, subtotal{place: r.place})
	}
	o, p := &(*t)[at], &s.places.list[r.place]
	stored := uint64(bits.OnesCount32(r.stored))
	o.records += n
	if stored < uint64(len(p.nodes)) {
		o.degraded += n
	}
	if stored <= uint64(p.k) && p.m > 0 {
		o.bare += n
	}
	if stored < uint64(p.k) {
		o.lost += n
	}
	o.bytes += n * stored * uint64(r.shardSize)
	o.each += n * uint64(r.shardSize)
}

// count adds the record to the tallies (by 1), or takes it out of them (by -1).
// Every record passes here when it changes and goes, and when it comes, but for
// those of a snapshot, which come by many.
func (s *state) count(h *history, r *record, by int) {
	var one [1]subtotal
	t := subtotals(one[:0])
	t.add(s, r, 1)
	for i := range t {
		s.tell(h, &t[i], uint64(by)) // -1 wraps, and so subtracts
	}
}

func (s *state) countAll(h *history, t subtotals) {
	for i := range t {
		s.tell(h, &t[i], 1)
	}
}

func (s *state) tell(h *history, t *subtotal, sign uint64) {
	h.tally.left += sign * t.records
	h.tally.degraded += sign * t.degraded
	h.tally.bare += sign * t.bare
	h.tally.lost += sign * t.lost
	h.tally.bytes += sign * t.bytes
	if h.tally.uses == nil {
		h.tally.uses = map[uint32]uint64{}
	}
	if h.tally.uses[t.place] += sign * t.records; h.tally.uses[t.place] == 0 {
		delete(h.tally.uses, t.place)
	}
	p := &s.places.list[t.place]
	if p.k == 1 {
		if h.tally.mirrored == nil {
			h.tally.mirrored = map[uint8]uint64{}
		}
		if h.tally.mirrored[p.m] += sign * (t.records - t.lost); h.tally.mirrored[p.m] == 0 {
			delete(h.tally.mirrored, p.m)
		}
	}
	for _, id := range p.nodes {
		held := s.held[id]
		if held == nil {
			held = &Held{}
			s.held[id] = held
		}
		held.Shards += sign * t.records
		held.Bytes += sign * t.each
	}
}

// append adds a record at the end of h.
func (s *state) append(h *history, r record) {
	h.add(r, s.gen)
	s.count(h, &r, 1)
}

// edit changes record i of h.
func (s *state) edit(h *history, i uint64, change func(*record)) {
	r := h.own(i, s.gen)
	s.count(h, r, -1)
	change(r)
	s.count(h, r, 1)
}

// heldBy returns what the manifests say lies on the node.
func (s *state) heldBy(id redoubt.NodeID) Held {
	if h := s.held[id]; h != nil {
		return *h
	}
	return Held{}
}

// Redundancy returns how well the group is stored; zero for an unknown one. It
// costs the same however long the history is.
func (c *Catalog) Redundancy(id redoubt.GroupID) (r Redundancy) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return r
	}
	_, parity := c.s.code(g)
	for _, e := range g.StoredEpochs() {
		h := c.s.history(id, e)
		r.Segments += h.tally.left
		r.Degraded += h.tally.degraded
		r.Bare += h.tally.bare
		r.Lost += h.tally.lost
		r.Bytes += h.tally.bytes
		r.Uncopied += h.tally.uncopied(parity)
	}
	if c.s.storingNodes() == 1 { // The shards of removed nodes have nowhere to go.
		r.Degraded, r.Bare = r.Lost, min(r.Bare, r.Lost)
	}
	return r
}

// CountLost counts the lost segments in ranges of an epoch's ordinals, which include both ends, and
// those of them that count as Bare in Redundancy.
func (c *Catalog) CountLost(id redoubt.GroupID, e redoubt.Epoch, ranges [][2]uint64) (lost, bare uint64) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	h, single := c.s.history(id, e), c.s.storingNodes() == 1
	for _, span := range ranges {
		for i := range h.left(span[0], min(span[1], h.len())+1) {
			if lost == h.tally.lost {
				break
			}
			r := h.at(i)
			if p := &c.s.places.list[r.place]; bits.OnesCount32(r.stored) < int(p.k) {
				lost++
				if p.m > 0 || single {
					bare++
				}
			}
		}
	}
	return lost, bare
}

// LostSegments returns the group's lost segments and packs.
func (c *Catalog) LostSegments(id redoubt.GroupID) (out []Segment) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return nil
	}
	for _, e := range g.StoredEpochs() {
		h, found := c.s.history(id, e), uint64(0)
		for i := range h.left(0, h.len()) {
			if found == h.tally.lost {
				break
			}
			if r := h.at(i); bits.OnesCount32(r.stored) < int(c.s.places.list[r.place].k) {
				out, found = append(out, c.s.segment(e, i, r)), found+1
			}
		}
	}
	return out
}

// Held returns what the manifests say lies on the node.
func (c *Catalog) Held(id redoubt.NodeID) Held {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.heldBy(id)
}
