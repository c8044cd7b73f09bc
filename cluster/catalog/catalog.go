package catalog

import (
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Catalog is the node's own copy of what the cluster agreed on. It is read
// only and safe for concurrent use; it may lag behind the leader (see
// cluster.Node.Barrier). Returned values share slices with the catalog: do not change them.
type Catalog struct {
	mu      sync.RWMutex
	s       *state
	changed chan struct{}
}

// notify wakes those who wait for a change; the caller holds mu.
func (c *Catalog) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Changed returns a channel that is closed at the next change. Fetch it before
// reading, so that no change is missed in between.
func (c *Catalog) Changed() <-chan struct{} {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.changed
}

// Index is the Raft index of the last change that this copy contains.
func (c *Catalog) Index() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.index
}

// WriterRevision rises whenever a group is added or removed, or changes its epoch or writer. It is
// cheap to ask, and differs between nodes.
func (c *Catalog) WriterRevision() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.writers
}

// Group returns the group with this ID.
func (c *Catalog) Group(id redoubt.GroupID) (Group, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if g, ok := c.s.groups[id]; ok {
		return *g, true
	}
	return Group{}, false
}

// Groups returns all groups, by ID.
func (c *Catalog) Groups() []Group {
	c.mu.RLock()
	defer c.mu.RUnlock()
	out := make([]Group, 0, len(c.s.groups))
	for _, id := range slices.Sorted(maps.Keys(c.s.groups)) {
		out = append(out, *c.s.groups[id])
	}
	return out
}

// Node returns the node with this ID; it may be invited only, or removed.
func (c *Catalog) Node(id redoubt.NodeID) (NodeInfo, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	n, ok := c.s.nodes[id]
	return n, ok
}

// Nodes returns the members, by ID: nodes that have come and were not removed.
func (c *Catalog) Nodes() []NodeInfo {
	c.mu.RLock()
	defer c.mu.RUnlock()
	out := make([]NodeInfo, 0, len(c.s.nodes))
	for _, id := range c.s.nodeIDs() {
		if n := c.s.nodes[id]; n.State.Member() {
			out = append(out, n)
		}
	}
	return out
}

// SegmentCount is the number of segments of the epoch: the next ordinal.
func (c *Catalog) SegmentCount(id redoubt.GroupID, e redoubt.Epoch) uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.history(id, e).len()
}

// FirstLeft returns the first ordinal in [from, to) of the epoch of whose
// segment something is left, or to. Something is left of what is not committed
// yet, and of a group that is not there: this copy may be behind, as after a start
// without a leader. Nothing is of one that was forgotten, or is another one by its UUID.
// It costs the same for a thousand segments that are gone as for one.
func (c *Catalog) FirstLeft(id redoubt.GroupID, uuid string, e redoubt.Epoch, from, to uint64) uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	switch g, ok := c.s.groups[id]; {
	case !ok && c.s.forgotten[uuid] != 0:
		return to
	case !ok:
		return from
	case g.UUID != uuid:
		return to
	}
	return c.s.history(id, e).firstLeft(from, to)
}

// Segments returns up to limit segments of the epoch, from the ordinal on.
func (c *Catalog) Segments(id redoubt.GroupID, e redoubt.Epoch, from uint64, limit int) []Segment {
	c.mu.RLock()
	defer c.mu.RUnlock()
	h := c.s.history(id, e)
	n := h.len()
	if from >= n || limit <= 0 {
		return nil
	}
	end := from + min(uint64(limit), n-from)
	out := make([]Segment, 0, end-from)
	for i := from; i < end; i++ {
		out = append(out, c.s.segment(e, i, h.at(i)))
	}
	return out
}

// SegmentsLeft is Segments without those of which nothing is left. It costs nothing to skip them.
func (c *Catalog) SegmentsLeft(id redoubt.GroupID, e redoubt.Epoch, from uint64, limit int) (out []Segment) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	h := c.s.history(id, e)
	for i := range h.left(from, h.len()) {
		if len(out) >= limit {
			break
		}
		out = append(out, c.s.segment(e, i, h.at(i)))
	}
	return out
}

// EachLeft yields the segments or packs of an epoch of which something is left, from an ordinal on.
// The catalog is not locked meanwhile.
func (c *Catalog) EachLeft(id redoubt.GroupID, e redoubt.Epoch, from uint64) iter.Seq[*Segment] {
	return func(yield func(*Segment) bool) {
		const page = 256
		for segs := c.SegmentsLeft(id, e, from, page); len(segs) > 0; segs = c.SegmentsLeft(id, e, segs[len(segs)-1].Ordinal+1, page) {
			for i := range segs {
				if !yield(&segs[i]) {
					return
				}
			}
		}
	}
}

// FindSegment returns the segment of the epoch that holds lsn. Segments that are gone may be joined.
func (c *Catalog) FindSegment(id redoubt.GroupID, e redoubt.Epoch, lsn redoubt.LSN) (Segment, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.findSegment(id, e, lsn)
}

// FindTime returns the last segment of the epoch that begins at or before the
// Unix time in nanoseconds: it holds the largest LSN whose time is not later.
func (c *Catalog) FindTime(id redoubt.GroupID, e redoubt.Epoch, unixNano int64) (Segment, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	sg, ok := c.s.lookup(id, e, func(h *history) (uint64, bool) { return h.findTime(unixNano) }, func(k timeline.Kept) bool { return k.Time > unixNano })
	if ok && sg.FirstTime > unixNano { // A kept point has exactly that time.
		return c.s.findSegment(id, e, sg.First-1)
	}
	return sg, ok
}

// Head is the last committed LSN of an epoch, current or past: the one that
// its last segment ends with, or that the epoch was forked at.
func (c *Catalog) Head(id redoubt.GroupID, e redoubt.Epoch) (redoubt.LSN, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	g, ok := c.s.groups[id]
	if !ok {
		return 0, false
	}
	f, ok := g.Lineage.Find(e)
	if !ok {
		return 0, false
	}
	return c.s.head(id, f), true
}
