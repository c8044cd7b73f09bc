package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// BeginPlan takes points away that the policy no longer keeps, and stores what
// is to be done so that their bytes can go. The FSM checks the pass against
// policy, pins and clock: what must stay cannot be taken away by a wrong pass.
// Result: nil.
//
// ErrFenced: owner, policy, pins or another pass came before. ErrState: the
// group is in a failover, or has no whole copy yet. ErrInvalid: the pass takes
// away a point that must stay.
type BeginPlan struct {
	Group     redoubt.GroupID
	OwnerTerm uint64
	ID        uint64 // Retention.Plans + 1
	Gen       uint64 // Retention.Gen that the pass was made for
	Now       int64  // at most Retention.Clock
	Changes   []TrackChange
	Marks     []timeline.Mark // bookmarks that come below a horizon and stay
	Work      []Work
}

// TrackChange moves an epoch's horizon up and drops points below it.
type TrackChange struct {
	Epoch       redoubt.Epoch
	Horizon     redoubt.LSN
	HorizonTime int64           // of the write at Horizon; of the epoch's last write if there is none
	Keep        []timeline.Kept // points from the old horizon to the new one that stay
	Drop        []redoubt.LSN   // points below the old horizon that go; rising
}

func (c BeginPlan) kind() kind { return kindBeginPlan }

func (c *BeginPlan) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.uvar(&c.OwnerTerm)
	cd.uvar(&c.ID)
	cd.uvar(&c.Gen)
	cd.i64(&c.Now)
	list(cd, &c.Changes, maxLineage, "number of epochs", cd.trackChange)
	cd.marks(&c.Marks)
	cd.work(&c.Work)
}

func (cd *coder) trackChange(t *TrackChange) {
	cd.epoch(&t.Epoch)
	cd.lsn(&t.Horizon)
	cd.i64(&t.HorizonTime)
	cd.kept(&t.Keep, MaxKept)
	var last redoubt.LSN
	list(cd, &t.Drop, MaxKept, "number of points", func(l *redoubt.LSN) {
		delta(cd, l, last)
		last = *l
	})
}

func (c BeginPlan) check() error {
	bad := func(why string) error { return invalid("begin retention plan of group", string(c.Group), why) }
	last := redoubt.Epoch(0)
	for _, t := range c.Changes {
		if t.Epoch <= last || !slices.IsSorted(t.Drop) {
			return bad("out of order")
		}
		if n := len(t.Keep); n > 0 && t.Keep[n-1].LSN >= t.Horizon {
			return bad("a point above the horizon")
		}
		last = t.Epoch
	}
	if len(c.Work) > MaxWork || len(c.Marks) > MaxMarks {
		return bad("too long")
	}
	for i, w := range c.Work {
		if w.From >= w.To || i > 0 && (w.Epoch < c.Work[i-1].Epoch || w.Epoch == c.Work[i-1].Epoch && w.From < c.Work[i-1].To) {
			return bad("stretches out of order")
		}
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c BeginPlan) apply(s *state) (any, error) {
	const op = "begin retention plan of group"
	g, err := s.group(op, c.Group)
	if err != nil {
		return nil, err
	}
	r := *s.retention(g.ID)
	fenced := func(why string) (any, error) {
		return nil, fail(op, string(g.ID), fmt.Errorf("%s: %w", why, redoubt.ErrFenced), "it is planned again")
	}
	switch {
	case c.OwnerTerm != g.OwnerTerm:
		return fenced("the owner changed")
	case r.Plan != nil || c.ID != r.Plans+1:
		return fenced("another plan came before")
	case c.Gen != r.Gen:
		return fenced("policy or pins changed")
	case c.Now > r.Clock:
		return fenced("the plan is ahead of the clock")
	case g.Baseline == 0 || g.State == StateFailingOver || g.State == StateFailoverCommitPending:
		return nil, fail(op, string(g.ID), fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), "it is planned again later")
	}
	v := &verdict{s: s, g: g, r: &r, c: &c}
	tracks, err := v.tracks()
	if err != nil {
		return nil, err
	}
	if err := v.verify(tracks); err != nil {
		return nil, err
	}
	for _, w := range c.Work {
		if w.To > s.history(g.ID, w.Epoch).len() {
			return nil, invalid(op, string(g.ID), "work beyond the history")
		}
	}
	before := r.Tracks
	r.Tracks, r.Marks = tracks, r.marksAfter(c.Marks, tracks)
	if len(r.Marks) > MaxMarks {
		return nil, invalid(op, string(g.ID), "too many bookmarks")
	}
	r.Plans = c.ID
	r.Plan = &Plan{ID: c.ID, Now: c.Now, Phase: PhaseAnnounced, Before: before, Work: c.Work}
	s.trimCuts(g.ID, c.Changes)
	s.retain[g.ID] = &r
	return nil, nil
}

// marksAfter returns the bookmarks, old and new, whose points there still are.
func (r *Retention) marksAfter(added []timeline.Mark, tracks []timeline.Track) []timeline.Mark {
	all := append(slices.Clone(r.Marks), added...)
	slices.SortFunc(all, func(a, b timeline.Mark) int {
		return cmp.Or(a.Position.Compare(b.Position), cmp.Compare(a.Name, b.Name))
	})
	all = slices.Compact(all)
	return slices.DeleteFunc(all, func(m timeline.Mark) bool { return !timeline.Tracks(tracks).Has(m.Position) })
}

// AdvancePlan says that no node has a point of the pass open but those in Open,
// which come back; from now on bytes go. A pass that is further on already is
// left as it is. Result: nil.
type AdvancePlan struct {
	Group     redoubt.GroupID
	OwnerTerm uint64
	ID        uint64
	Open      []OpenPoint
}

// OpenPoint is a point that a View reads.
type OpenPoint struct {
	Position redoubt.Position
	Time     int64
}

func (c AdvancePlan) kind() kind { return kindAdvancePlan }

func (c *AdvancePlan) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.uvar(&c.OwnerTerm)
	cd.uvar(&c.ID)
	list(cd, &c.Open, MaxBatch, "number of points", func(o *OpenPoint) {
		cd.pos(&o.Position)
		cd.i64(&o.Time)
	})
}

func (c AdvancePlan) check() error { return redoubt.ValidName("group", string(c.Group)) }

func (c AdvancePlan) apply(s *state) (any, error) {
	const op = "advance retention plan of group"
	g, r, err := s.pass(op, c.Group, c.OwnerTerm, c.ID)
	if err != nil || r.Plan.Phase != PhaseAnnounced {
		return nil, err
	}
	p := *r.Plan
	tracks := slices.Clone(r.Tracks)
	for _, o := range c.Open {
		if !timeline.Tracks(p.Before).Has(o.Position) {
			return nil, invalid(op, string(g.ID), fmt.Sprintf("point %s was gone before", o.Position))
		}
		if s.betweenCuts(g.ID, o.Position) { // a comparison has it open, and tries again if a read fails
			continue
		}
		for i := range tracks {
			t := &tracks[i]
			if at, there := t.Find(o.Position.LSN); t.Epoch == o.Position.Epoch && o.Position.LSN < t.Horizon && !there {
				t.Points = slices.Insert(slices.Clone(t.Points), at, between(t, at, o))
			}
		}
	}
	p.Before, p.Phase = nil, PhaseThinning
	n := *r
	n.Tracks, n.Plan = tracks, &p
	if len(p.Work) == 0 {
		n.Plan = nil
	}
	s.retain[g.ID] = &n
	return nil, nil
}

// between is the open point as the at-th of the track: times do not fall.
func between(t *timeline.Track, at int, o OpenPoint) timeline.Kept {
	k := timeline.Kept{LSN: o.Position.LSN, Time: o.Time}
	if at > 0 {
		k.Time = max(k.Time, t.Points[at-1].Time)
	}
	if at < len(t.Points) {
		k.Time = min(k.Time, t.Points[at].Time)
	}
	return k
}

// pass returns the group and its retention if the pass id is under way there.
func (s *state) pass(op string, id redoubt.GroupID, term, pass uint64) (*Group, *Retention, error) {
	g, err := s.group(op, id)
	if err != nil {
		return nil, nil, err
	}
	r := s.retention(id)
	if term != g.OwnerTerm || r.Plan == nil || r.Plan.ID != pass {
		return nil, nil, fail(op, string(id), fmt.Errorf("plan %d is not under way, or the owner changed: %w", pass, redoubt.ErrFenced), "")
	}
	return g, r, nil
}
