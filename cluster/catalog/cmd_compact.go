package catalog

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Compact replaces the oldest segments of an epoch, or some packs, with new packs. Result: nil.
//
// ErrFenced: the owner or the epoch has changed, a pass has begun, or another job came first.
// ErrState: the group is in a failover. ErrUnavailable: a node that is named has left the cluster.
type Compact struct {
	Group     redoubt.GroupID
	OwnerTerm uint64
	Epoch     redoubt.Epoch // the group's current one when the job was planned
	Plans     uint64        // Retention.Plans at that time
	Segments  Work          // empty if only packs are replaced
	Last      []LastWrite   // of the points in these segments, in order
	Remove    []Pack
	Add       []NewPack // with the next ordinals
	// GiveUp is the only content of the command after a failed job. These ordinals will never have
	// packs, so the nodes can free the shards that the job has stored.
	GiveUp Work
}

// LastWrite is the ship.Fingerprint of a point's last record, which packs do not keep.
type LastWrite struct {
	LSN  redoubt.LSN
	Time int64
	Sum  uint32
}

// maxLastWrites bounds a list of them. It exceeds the points that an epoch can keep.
const maxLastWrites = 1 << 24

func (cd *coder) lastWrites(ws *[]LastWrite) {
	list(cd, ws, maxLastWrites, "number of points", func(w *LastWrite) {
		cd.lsn(&w.LSN)
		cd.i64(&w.Time)
		cd.u32(&w.Sum)
	})
}

// NewPack is a pack with its manifest.
type NewPack struct {
	Pack    Pack
	Segment Segment
}

func (c Compact) kind() kind { return kindCompact }

func (c *Compact) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.uvar(&c.OwnerTerm)
	cd.epoch(&c.Epoch)
	cd.uvar(&c.Plans)
	cd.ordinals(&c.Segments)
	cd.ordinals(&c.GiveUp)
	cd.lastWrites(&c.Last)
	list(cd, &c.Remove, MaxBatch, "number of packs", cd.pack)
	list(cd, &c.Add, MaxBatch, "number of packs", func(n *NewPack) {
		cd.pack(&n.Pack)
		cd.segment(&n.Segment)
	})
}

func (cd *coder) pack(p *Pack) {
	cd.uvar(&p.Ordinal)
	cd.epoch(&p.Line)
	cd.lsn(&p.First)
	cd.lsn(&p.Last)
	cd.lsn(&p.Until)
	cd.extent(&p.Extent)
	cd.diskID(&p.Disk)
	cd.bool(&p.HasData)
	cd.u32(&p.Weight)
	cd.u32(&p.Hides)
	cd.lsn(&p.NeededBy)
}

// valid reports whether the description is possible, whatever the catalog holds.
func (p *Pack) valid() bool {
	lsnsOK := 0 < p.First && p.First <= p.Last && (p.Until == 0 || p.Until > p.Last)
	return lsnsOK && p.Disk != 0 && !p.Extent.Empty() && p.Extent.Within(redoubt.MaxDiskSize)
}

const opCompact = "compact the history of group"

// CompactLost is Compact for a job whose inputs cannot be read in full. Their lost writes are in
// packs of which no shard is stored.
type CompactLost Compact

func (c CompactLost) kind() kind                  { return kindCompactLost }
func (c *CompactLost) code(cd *coder)             { (*Compact)(c).code(cd) }
func (c CompactLost) apply(s *state) (any, error) { return Compact(c).apply(s) }

func (c CompactLost) check() error {
	c.Add = slices.Clone(c.Add)
	for i := range c.Add {
		if sg := &c.Add[i].Segment; sg.Stored == 0 {
			sg.Stored = 1<<len(sg.Nodes) - 1
		}
	}
	return Compact(c).check()
}

func (c Compact) check() error {
	bad := func(format string, a ...any) error {
		return invalid(opCompact, string(c.Group), fmt.Sprintf(format, a...))
	}
	if len(c.Add) > MaxBatch || len(c.Remove) > MaxBatch {
		return bad("a job has more than %d packs", MaxBatch)
	}
	replaces := c.Segments.From < c.Segments.To || len(c.Remove) > 0
	switch givenUp := c.GiveUp.To - c.GiveUp.From; {
	case givenUp > MaxBatch || givenUp > 0 && (replaces || len(c.Add) > 0):
		return bad("a failed job can only give up the ordinals of its packs")
	case givenUp == 0 && !replaces, c.Segments.From != c.Segments.To && len(c.Remove) > 0:
		return bad("a job must replace either segments or packs")
	}
	for i := 1; i < len(c.Remove); i++ {
		if c.Remove[i].Ordinal <= c.Remove[i-1].Ordinal {
			return bad("the replaced packs are out of order")
		}
	}
	for i := range c.Add {
		p, sg := &c.Add[i].Pack, &c.Add[i].Segment
		switch why := sg.fault(); {
		case why != "":
			return bad("pack %d: %s", p.Ordinal, why)
		case !p.valid() || p.Ordinal != sg.Ordinal || p.First != sg.First || p.Last != sg.Last:
			return bad("the description of pack %d is invalid", p.Ordinal)
		case bits.OnesCount64(sg.Stored) < len(sg.Nodes):
			return bad("pack %d lacks shards", p.Ordinal)
		}
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c Compact) apply(s *state) (any, error) {
	g, err := s.groupAt(opCompact, c.Group, c.Epoch)
	if err != nil {
		return nil, err
	}
	if err := c.allowed(s, g); err != nil {
		return nil, err
	}
	key := epochKey{g.ID, g.PackEpoch()}
	if s.packs[g.ID] == nil {
		s.packs[g.ID], s.epochs[key] = &packSet{by: map[packBucket][]Pack{}}, s.newPackHistory()
	}
	ps, packs, r := s.packs[g.ID], s.epochs[key], *s.retention(g.ID)
	var freed, used uint64
	drop := func(h *history, e redoubt.Epoch, ordinal uint64) {
		old := h.at(ordinal)
		freed += uint64(old.shardSize) * uint64(len(s.places.list[old.place].nodes))
		r.DroppedSegments++
		s.replaceSegment(g.ID, h, &Segment{Epoch: e, Ordinal: ordinal})
	}
	if w := c.Segments; w.From < w.To {
		h := s.history(g.ID, w.Epoch)
		for i := range h.left(w.From, w.To) {
			drop(h, w.Epoch, i)
		}
		h.compact(w.To, packs.absent.place)
		h.keepLastWrites(c.Last, r.Track(w.Epoch))
		ps.Segments += w.To - w.From
	}
	for i := range c.Remove {
		drop(packs, key.epoch, c.Remove[i].Ordinal)
		packs.removePack(c.Remove[i].Ordinal, s.gen)
		ps.remove(&c.Remove[i])
	}
	for i := range c.Add {
		n := &c.Add[i]
		s.addSegment(g.ID, &n.Segment)
		ps.add(&n.Pack)
		used += uint64(n.Segment.ShardSize) * uint64(len(n.Segment.Nodes))
	}
	packs.growPacks(packs.len()+c.GiveUp.To-c.GiveUp.From, s.gen)
	ps.Jobs++
	r.FreedBytes += freed - min(freed, used)
	s.retain[g.ID] = &r
	return nil, nil
}

// allowed checks the job against the catalog.
func (c *Compact) allowed(s *state, g *Group) error {
	fenced := func(why string) error {
		return fail(opCompact, string(g.ID), fmt.Errorf("%s: %w", why, redoubt.ErrFenced), "it is planned again")
	}
	r, w := s.retention(g.ID), c.Segments
	switch {
	case c.OwnerTerm != g.OwnerTerm:
		return fenced("the owner has changed")
	case r.Plan != nil || r.Plans != c.Plans:
		return fenced("a pruning pass has begun")
	case g.State == StateFailingOver || g.State == StateFailoverCommitPending:
		return fail(opCompact, string(g.ID), fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), "it is planned again later")
	case w.From < w.To && w.From != s.history(g.ID, w.Epoch).compacted:
		return fenced("another job has compacted the segments")
	case w.From < w.To && w.To > s.compactable(g, w.Epoch):
		return invalid(opCompact, string(g.ID), "the segments are above the horizon, or older ones must be compacted first")
	}
	for i := range c.Remove {
		if p := &c.Remove[i]; !slices.Contains(s.packsOf(g.ID).by[p.bucket()], *p) {
			return fenced("another job has replaced a pack")
		}
	}
	next := s.history(g.ID, g.PackEpoch()).len()
	if c.GiveUp.From != c.GiveUp.To && c.GiveUp.From != next {
		return fenced("a job has added packs")
	}
	for i := range c.Add {
		n := &c.Add[i]
		if _, known := g.Lineage.Find(n.Pack.Line); !known || n.Segment.Epoch != g.PackEpoch() {
			return invalid(opCompact, string(g.ID), "a pack belongs to an unknown epoch")
		}
		if n.Pack.Ordinal != next+uint64(i) {
			return fenced("another job has added packs")
		}
		if err := s.requireMembers(opCompact, g.ID, n.Segment.Nodes); err != nil {
			return err
		}
	}
	return nil
}

// compactable returns the ordinal below which an epoch's segments may be compacted.
func (s *state) compactable(g *Group, e redoubt.Epoch) uint64 {
	f, ok := g.Lineage.Find(e)
	if !ok {
		return 0
	}
	h := s.history(g.ID, e)
	for _, st := range g.Lineage.Path(redoubt.Position{Epoch: e, LSN: f.At}) {
		if s.history(g.ID, st.Epoch).lastCompacted() < st.To {
			return h.compacted
		}
	}
	end, _ := h.find(s.retention(g.ID).Track(e).Horizon)
	return max(end, h.compacted)
}

// Compactable returns the segments of an epoch that can be compacted now.
func (c *Catalog) Compactable(id redoubt.GroupID, e redoubt.Epoch) Work {
	c.mu.RLock()
	defer c.mu.RUnlock()
	w := Work{Epoch: e}
	if g, ok := c.s.groups[id]; ok {
		w.From, w.To = c.s.history(id, e).compacted, c.s.compactable(g, e)
	}
	return w
}
