package catalog

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// KnownCommandSet numbers the commands that this program knows. Raise it with each release that
// adds commands, and list them in newCommands. Raise it too for documents that older nodes would misread.
func KnownCommandSet() int { return 10 }

// newCommands has the command set of each command that the oldest accepted peer does not know.
var newCommands = map[kind]int{}

// CommandSet returns the command set that every node must have before c is proposed, or 0 if all know c.
func CommandSet(c Command) int {
	set := newCommands[c.kind()]
	if job, ok := c.(BeginJob); ok && job.Do != nil {
		set = max(set, CommandSet(job.Do))
	}
	return set
}

// RevealEpoch makes the writes of production at the secondary recovery points again. Older versions
// hid them if the failover came just after the group was protected again: production's epoch then
// waited for a copy that only a source makes. It changes nothing unless ProductionHidden.
// Result: nil. ErrFenced if the epoch is over.
type RevealEpoch struct {
	Group redoubt.GroupID
	Epoch redoubt.Epoch // the current one
}

func (c RevealEpoch) kind() kind   { return kindRevealEpoch }
func (c RevealEpoch) check() error { return redoubt.ValidName("group", string(c.Group)) }

func (c *RevealEpoch) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.Epoch)
}

func (c RevealEpoch) apply(s *state) (any, error) {
	g, err := s.groupAt("reveal the points of group", c.Group, c.Epoch)
	if err != nil || !s.productionHidden(g) {
		return nil, err
	}
	r := *s.retention(g.ID)
	r.Tracks = slices.DeleteFunc(slices.Clone(r.Tracks), func(t timeline.Track) bool { return t.Epoch == g.Epoch })
	r.Gen++
	s.retain[g.ID] = &r
	return nil, nil
}

// ProductionHidden reports whether the group needs RevealEpoch. A node's epoch always begins at a
// recovery point, so each of its writes is one too.
func (c *Catalog) ProductionHidden(g *Group) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.productionHidden(g)
}

func (s *state) productionHidden(g *Group) bool {
	return g.Writer != SourceWriter(g.Source) && s.retention(g.ID).Track(g.Epoch).Horizon == timeline.NoPoint
}

// FailoverPoint returns the position to promote for the point p. That is p, unless p is the start
// of an epoch that waits for a copy: an epoch that forks there would wait for the copy too. The same
// content has another position, at the end of the epoch that wrote it.
func (c *Catalog) FailoverPoint(g *Group, p redoubt.Position) redoubt.Position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if !c.s.retention(g.ID).Has(p) {
		return g.Written(p)
	}
	return p
}

// HidePoints adds a gap of the cause GapReread to the current epoch: the source has read blocks
// again that it had copied before, and found them as they were at Whole. It comes before the
// segment that holds these blocks. The group's state does not change, because the gap ends without
// anybody's help when Whole is committed. Result: nil.
//
// ErrFenced if the epoch or the owner term is over.
type HidePoints struct {
	Group        redoubt.GroupID
	Epoch        redoubt.Epoch
	OwnerTerm    uint64
	After, Whole redoubt.LSN // the points on both sides of the gap
	Since        int64       // time of the first write in the gap
	Now          int64
}

func (c HidePoints) kind() kind { return kindHidePoints }

func (c *HidePoints) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.epoch(&c.Epoch)
	cd.uvar(&c.OwnerTerm)
	cd.lsn(&c.After)
	cd.lsn(&c.Whole)
	cd.i64(&c.Since)
	cd.i64(&c.Now)
}

const opHidePoints = "hide points of group"

func (c HidePoints) check() error {
	if c.Epoch == 0 || c.Whole <= c.After {
		return invalid(opHidePoints, string(c.Group), "bad epoch or range")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c HidePoints) apply(s *state) (any, error) {
	g, err := s.groupAt(opHidePoints, c.Group, c.Epoch)
	if err != nil {
		return nil, err
	}
	if c.OwnerTerm != g.OwnerTerm {
		return nil, fail(opHidePoints, string(g.ID), fmt.Errorf("owner term %d, the present one is %d: %w", c.OwnerTerm, g.OwnerTerm, redoubt.ErrFenced), "")
	}
	if err := s.refuseOverLocked(opHidePoints, g, redoubt.Position{Epoch: c.Epoch, LSN: c.After + 1}, c.Whole); err != nil {
		return nil, err
	}
	gap := timeline.Gap{Epoch: c.Epoch, After: c.After, Whole: c.Whole, Since: c.Since, Until: c.Now, Opened: c.Now, Cause: timeline.GapReread}
	var others []timeline.Gap
	for _, old := range s.gaps[g.ID] {
		if overlaps := old.Epoch == gap.Epoch && old.After < gap.Whole && gap.After < old.Whole; overlaps && old.Cause == timeline.GapReread {
			gap.After, gap.Whole = min(gap.After, old.After), max(gap.Whole, old.Whole)
			gap.Since, gap.Opened = min(gap.Since, old.Since), min(gap.Opened, old.Opened)
		} else {
			others = append(others, old)
		}
	}
	s.gaps[g.ID] = others
	s.addGap(g.ID, gap)
	return nil, nil
}

// keepHiding continues a gap of the cause GapReread in the epoch that a cancelled failover begins
// at f. The source ships the rest of its journal there under the same LSNs, so the gap's end stays.
func (s *state) keepHiding(g *Group, f redoubt.Fork) {
	at := g.Written(redoubt.Position{Epoch: f.Parent, LSN: f.At})
	if i := slices.IndexFunc(s.gaps[g.ID], func(gap timeline.Gap) bool { return gap.Cause == timeline.GapReread && gap.Hides(at) }); i >= 0 {
		gap := s.gaps[g.ID][i]
		gap.Epoch, gap.After = f.Epoch, f.At
		s.addGap(g.ID, gap)
	}
}
