package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Limits of a group's retention.
const (
	// MaxPins is the largest number of pins and holds of one group. See also SetReservedPin.
	MaxPins = 1024
	// MaxMarks is the largest number of bookmarks that are remembered below the
	// horizon of one group.
	MaxMarks = MaxBookmarks
	// MaxKept is the largest number of points below the horizon of one epoch that a
	// pass leaves. Those that are open when it goes on come on top of them.
	MaxKept = 1 << 20
	// MaxWork is the largest number of stretches of one pass.
	MaxWork = 4096
	// ClockJump is how far retention's clock may go forward at once, in
	// nanoseconds. Beyond it nothing is thinned until ConfirmClock.
	ClockJump = int64(7 * timeline.Day)
)

// Retention is what is kept of a group's history. Values that the Catalog
// returns share their slices with it: do not change them.
type Retention struct {
	Policy timeline.Policy `json:"policy"`
	Set    bool            `json:"set"` // an operator chose the policy
	Gen    uint64          `json:"gen"` // rises with every change of policy and pins
	// Clock is the latest time that retention has reckoned with, Unix
	// nanoseconds. It only rises, and never by more than ClockJump at once.
	Clock  int64            `json:"clock"`
	Pins   []timeline.Pin   `json:"pins,omitempty"`   // by name
	Marks  []timeline.Mark  `json:"marks,omitempty"`  // bookmarks below the horizons that are kept, oldest first
	Tracks []timeline.Track `json:"tracks,omitempty"` // by epoch
	Plans  uint64           `json:"plans"`            // how many were begun
	Plan   *Plan            `json:"plan,omitempty"`   // the one under way
	// Of all passes so far.
	DroppedSegments uint64 `json:"dropped_segments"`
	FreedBytes      uint64 `json:"freed_bytes"` // of shards, on all nodes
}

// Phase is how far a pass is.
type Phase uint8

// The phases of a Plan.
const (
	// PhaseAnnounced: the points are refused, nothing is deleted yet. Points
	// that are being read can still be taken out of the pass.
	PhaseAnnounced Phase = 1
	// PhaseThinning: segments are rewritten or dropped, in order.
	PhaseThinning Phase = 2
)

// String returns the phase's name.
func (p Phase) String() string {
	switch p {
	case PhaseAnnounced:
		return "announced"
	case PhaseThinning:
		return "thinning"
	}
	return fmt.Sprintf("phase-%d", uint8(p))
}

// Left is the number of segments that the pass still looks at.
func (p *Plan) Left() (n uint64) {
	for _, w := range p.Work {
		n += w.To - w.From
	}
	return n
}

// Plan is a retention pass under way. It has nothing to do with a RecoveryPlan.
type Plan struct {
	ID    uint64 `json:"id"`
	Now   int64  `json:"now"`
	Phase Phase  `json:"phase"`
	// Before holds the tracks as they were, while points can be taken out of the pass.
	Before []timeline.Track `json:"before,omitempty"`
	Work   []Work           `json:"work,omitempty"` // what is left, in order
}

// Work is a range of segments of which a pass may take bytes away.
type Work struct {
	Epoch    redoubt.Epoch `json:"epoch"`
	From, To uint64        // ordinals [From, To)
}

// Has reports whether p is a point, as far as retention is concerned.
func (r *Retention) Has(p redoubt.Position) bool { return timeline.Tracks(r.Tracks).Has(p) }

// Track returns the track of an epoch; without one, its horizon is 0.
func (r *Retention) Track(e redoubt.Epoch) timeline.Track { return timeline.Tracks(r.Tracks).Of(e) }

// retention returns the group's retention; a group that has none yet has the default.
func (s *state) retention(id redoubt.GroupID) *Retention {
	if r, ok := s.retain[id]; ok {
		return r
	}
	return &Retention{Policy: timeline.DefaultPolicy()}
}

// Retention returns what is kept of the group.
func (c *Catalog) Retention(id redoubt.GroupID) Retention {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return *c.s.retention(id)
}

// retained refuses a position that retention has taken away.
func (s *state) retained(op string, g *Group, p redoubt.Position) error {
	if s.retention(g.ID).Has(p) {
		return nil
	}
	return fail(op, string(g.ID), fmt.Errorf("point %s is not retained: %w", p, redoubt.ErrNotFound), "redoubt points lists those that are")
}
