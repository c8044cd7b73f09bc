package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// A site may have fewer nodes than a group's K+M. It then stores new segments with a narrower
// code, which gives up data shards before parity shards (see narrowed). The code depends on the
// active members, not on which of them are up, so an outage never narrows it.
//
// A segment that has fewer than M parity shards therefore has one data shard, and each of its
// shards is a full copy. When the site grows, it gets further copies until it survives the loss of
// M nodes. Its existing shards stay as they are:
//
//  1. A node finds the segments that it should copy (CopiesTo). Nothing is planned in the catalog.
//  2. It stores each copy as the segment's next shard. Nothing deletes a shard whose number lies
//     beyond the manifest, unless the segment is pruned.
//  3. AddCopies appends the node to the manifest.
//
// After a crash, step 1 finds the same segments again. If two nodes copy the same segment, the
// first to reach step 3 wins, and the other deletes its copy.

// smallSite is the number of nodes up to which a site accepts groups of any redundancy.
const smallSite = 2

// narrowed returns the code that replaces k+m on a site with this many nodes.
func narrowed(k, m, nodes int) (int, int) {
	nodes = max(nodes, 1)
	m = min(m, nodes-1)
	return min(k, nodes-m), m
}

func (s *state) code(g *Group) (k, m int) { return narrowed(g.K, g.M, s.inState(NodeActive, "")) }

// Code returns the numbers of data and parity shards for new segments of a group that asks for k
// and m. They are k and m if the site has enough nodes.
func (c *Catalog) Code(k, m int) (data, parity int) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return narrowed(k, m, c.s.inState(NodeActive, ""))
}

// CreateSmallGroup is CreateGroup, or with Renew RenewGroup, for a site that has fewer than K+M
// nodes. Result: the Group. ErrUnavailable if no node is active.
type CreateSmallGroup struct {
	Group CreateGroup
	Renew bool
}

func (c CreateSmallGroup) kind() kind   { return kindCreateSmallGroup }
func (c CreateSmallGroup) check() error { return c.Group.check() }

func (c *CreateSmallGroup) code(cd *coder) {
	c.Group.code(cd)
	cd.bool(&c.Renew)
}

func (c CreateSmallGroup) apply(s *state) (any, error) {
	if c.Renew {
		return RenewGroup(c.Group).renew(s, 1)
	}
	return c.Group.create(s, 1)
}

// Creation returns the command that creates a group, or with renew gives it the name of one whose
// points are deleted. voters is the number of Raft's voters, which includes the first nodes of a
// site before they have registered.
func (c *Catalog) Creation(create CreateGroup, renew bool, voters int) Command {
	c.mu.RLock()
	defer c.mu.RUnlock()
	nodes := max(c.s.inState(NodeActive, ""), voters)
	switch {
	case nodes <= smallSite && nodes < create.K+create.M:
		return CreateSmallGroup{Group: create, Renew: renew}
	case renew:
		return RenewGroup(create)
	}
	return create
}

// AddCopies makes Node the home of one more parity shard of segments that have one data shard.
// Node has stored these shards. Those that no longer fit the catalog are left out. Result: nil.
type AddCopies struct {
	Node   redoubt.NodeID
	Shards []ShardOf
}

func (c AddCopies) kind() kind      { return kindAddCopies }
func (c *AddCopies) code(cd *coder) { (*FinishMoves)(c).code(cd) }

func (c AddCopies) check() error {
	if len(c.Shards) == 0 || len(c.Shards) > MaxBatch {
		return invalid("record copies on node", string(c.Node), fmt.Sprintf("%d shards", len(c.Shards)))
	}
	return redoubt.ValidName("node", string(c.Node))
}

func (c AddCopies) apply(s *state) (any, error) {
	for _, added := range c.Shards {
		k := added.key()
		r, p, ok := s.shard(shardKey{k.epochKey, k.ordinal, 0})
		isNext := ok && r.crc == added.CRC && p.k == 1 && int(k.shard) == len(p.nodes)
		if !isNext || len(p.nodes) >= MaxShards || !s.mayCopy(k, r, c.Node) {
			s.away(c.Node)
			continue
		}
		at := s.places.intern(1, p.m+1, append(slices.Clone(p.nodes), c.Node))
		s.edit(s.epochs[k.epochKey], k.ordinal, func(r *record) {
			r.place = at
			r.stored |= 1 << k.shard
		})
	}
	return nil, nil
}

// mayCopy reports whether a node can take the additional shard k of a segment.
func (s *state) mayCopy(k shardKey, r *record, id redoubt.NodeID) bool {
	n, known := s.nodes[id]
	return known && n.State == NodeActive && !s.onNode(k, r, id)
}

// uncopied counts the readable segments of a history that have one data shard and fewer than
// parity further copies.
func (t *tally) uncopied(parity int) (n uint64) {
	for m, segments := range t.mirrored {
		if int(m) < parity {
			n += segments
		}
	}
	return n
}

// uncopied returns the epochs that have segments with fewer copies than the site has nodes for.
func (s *state) uncopied() (epochs []epochKey) {
	nodes := s.inState(NodeActive, "")
	for key, h := range s.epochs {
		if len(h.tally.mirrored) == 0 {
			continue
		}
		if g := s.groups[key.group]; g != nil && h.tally.uncopied(min(g.M, nodes-1)) > 0 {
			epochs = append(epochs, key)
		}
	}
	return epochs
}

// CopyCursor is the segment at which a search for missing copies continues. The zero value is the
// beginning.
type CopyCursor struct {
	Group   redoubt.GroupID
	Epoch   redoubt.Epoch
	Ordinal uint64
}

// copyScan is how many segments one call of CopiesTo examines, because it holds the catalog's lock.
const copyScan = 4096

// CopiesTo returns up to limit shards that a node should add to segments, from a cursor on. The
// number of each is the first beyond its Segment's nodes. more is false once the search has reached
// the end. live tells which nodes can store shards.
func (c *Catalog) CopiesTo(id redoubt.NodeID, from CopyCursor, limit int, live func(redoubt.NodeID) bool) (out []Incoming, next CopyCursor, more bool) {
	live = c.askAll(live)
	c.mu.RLock()
	defer c.mu.RUnlock()
	s := c.s
	order := func(a, b epochKey) int { return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.epoch, b.epoch)) }
	begin := epochKey{from.Group, from.Epoch}
	left := slices.DeleteFunc(s.uncopied(), func(key epochKey) bool { return order(key, begin) < 0 })
	if len(left) == 0 {
		return nil, CopyCursor{}, false
	}
	key, i := slices.MinFunc(left, order), uint64(0)
	if key == begin {
		i = from.Ordinal
	}
	g, h := s.groups[key.group], s.epochs[key]
	_, parity := s.code(g)
	candidates := slices.DeleteFunc(s.nodeIDs(), func(id redoubt.NodeID) bool { return !live(id) })
	i = h.firstLeft(i, h.len())
	for end := min(h.len(), i+copyScan); i < end && len(out) < limit; i++ {
		r := h.at(i)
		p := &s.places.list[r.place]
		k := shardKey{key, i, uint8(len(p.nodes))}
		if p.k == 1 && int(p.m) < parity && r.stored != 0 && s.copyHome(k, r, candidates) == id {
			out = append(out, Incoming{ShardRef: k.ref(), UUID: g.UUID, Segment: s.segment(key.epoch, i, r)})
		}
	}
	if i >= h.len() {
		return out, CopyCursor{Group: key.group, Epoch: key.epoch + 1}, true
	}
	return out, CopyCursor{Group: key.group, Epoch: key.epoch, Ordinal: i}, true
}

// copyHome chooses the node for the additional shard k, or "" if there is none. Nodes take turns,
// and those outside the segment's failure domains are preferred.
func (s *state) copyHome(k shardKey, r *record, candidates []redoubt.NodeID) redoubt.NodeID {
	var all, apart []redoubt.NodeID
	for _, id := range candidates {
		if !s.mayCopy(k, r, id) {
			continue
		}
		all = append(all, id)
		sameDomain := func(holder redoubt.NodeID) bool { return s.nodes[holder].domain() == s.nodes[id].domain() }
		if !slices.ContainsFunc(s.places.list[r.place].nodes, sameDomain) {
			apart = append(apart, id)
		}
	}
	if len(apart) > 0 {
		all = apart
	}
	if len(all) == 0 {
		return ""
	}
	return all[k.ordinal%uint64(len(all))]
}
