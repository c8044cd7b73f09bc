// Package suspicion stores the suspicions of mass encryption that package detect raises.
//
// The suspicions of a group are one document of the catalog. Only operators close them, and a group
// gets no second one while an open one keeps a clean point of its current history. A host therefore
// cannot pin more and more points, nor push out the first one.
package suspicion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// KeepFor is how long the clean point of a suspicion is pinned. Detection extends the pin while the
	// suspicion taints the group.
	KeepFor = 30 * timeline.Day
	// PinnedBy is the author of the pins that detection sets.
	PinnedBy = "detection"
	// PinPrefix begins the name of the pin of a suspicion.
	PinPrefix = "suspicion-"
	// maxPerGroup is how many suspicions a group has at most. A closed one makes room.
	maxPerGroup = 32
)

// The states of a Suspicion.
const (
	Open      = "open"
	Dismissed = "dismissed" // as a false alarm
	Resolved  = "resolved"
)

// Evidence measures how much of a group's recent writes looks like encryption.
type Evidence struct {
	Bytes   float64 `json:"bytes,omitempty"`   // of structured data that random data replaced
	Files   float64 `json:"files,omitempty"`   // small files with random content and no header
	Headers float64 `json:"headers,omitempty"` // of compressed files, which random data replaced
}

// Max returns the larger of each measure.
func (e Evidence) Max(o Evidence) Evidence {
	return Evidence{max(e.Bytes, o.Bytes), max(e.Files, o.Files), max(e.Headers, o.Headers)}
}

// Scale multiplies each measure by f.
func (e Evidence) Scale(f float64) Evidence { return Evidence{e.Bytes * f, e.Files * f, e.Headers * f} }

// Exceeds reports whether any measure is above its limit.
func (e Evidence) Exceeds(limit Evidence) bool {
	return e.Bytes > limit.Bytes || e.Files > limit.Files || e.Headers > limit.Headers
}

// A Suspicion says that a group's writes looked like mass encryption.
type Suspicion struct {
	timeline.Suspicion
	Number    uint32           `json:"number"`
	State     string           `json:"state"`
	CleanTime int64            `json:"clean_time"` // by the host's clock, in Unix nanoseconds
	Detected  time.Time        `json:"detected"`   // by the node's clock
	At        redoubt.Position `json:"at"`         // the newest point at that time
	Peak      Evidence         `json:"peak"`
	Pinned    bool             `json:"pinned,omitempty"` // the pin was set; it may have ended since
	ClosedBy  string           `json:"closed_by,omitempty"`
	Closed    time.Time        `json:"closed,omitzero"`
}

// PinName returns the name of the pin that keeps the clean point.
func (s *Suspicion) PinName() string { return fmt.Sprint(PinPrefix, s.Number) }

// Affects reports whether s is open and the group's disks contain the suspicious writes.
func (s *Suspicion) Affects(g *catalog.Group) bool {
	return s.State == Open && g.Lineage.Contains(s.Onset)
}

// Taints reports whether the group's disks contain the suspicious writes, unless s was a false alarm.
// Resolving a suspicion only ends its alert: it does not decrypt anything.
func (s *Suspicion) Taints(g *catalog.Group) bool {
	return s.State != Dismissed && g.Lineage.Contains(s.Onset)
}

// A List is the suspicions of one group, oldest first.
type List []Suspicion

// Find returns the suspicion with that number, or nil.
func (l List) Find(number uint32) *Suspicion {
	for i := range l {
		if l[i].Number == number {
			return &l[i]
		}
	}
	return nil
}

// Current returns the suspicion to which further evidence belongs, or nil if that raises a new one.
func (l List) Current(g *catalog.Group, now time.Time) *Suspicion {
	for i := range l {
		if l[i].Affects(g) && now.Sub(l[i].Detected) < KeepFor {
			return &l[i]
		}
	}
	return nil
}

// Add gives s the next number and appends it, unless the list is full of open suspicions.
func (l List) Add(g *catalog.Group, s Suspicion) List {
	s.Number, s.State = 1, Open
	if len(l) > 0 {
		s.Number = l[len(l)-1].Number + 1
	}
	if len(l) >= maxPerGroup {
		i := l.expendable(g)
		if i < 0 {
			return l
		}
		l = slices.Delete(l, i, i+1)
	}
	return append(l, s)
}

// expendable returns the index of the closed suspicion that makes room for a new one, or -1. That is
// the oldest that no longer taints the group, or else the newest: latest-clean goes by the earliest.
func (l List) expendable(g *catalog.Group) int {
	newest := -1
	for i, s := range l {
		if s.State == Open {
			continue
		}
		if !s.Taints(g) {
			return i
		}
		newest = i
	}
	return newest
}

// NotDismissed returns the open and the resolved suspicions in the form that timeline.Timeline takes.
func (l List) NotDismissed() (out []timeline.Suspicion) {
	for _, s := range l {
		if s.State != Dismissed {
			out = append(out, s.Suspicion)
		}
	}
	return out
}

type record struct {
	UUID       string `json:"uuid"` // tells the group from an earlier one of the same name
	Suspicions List   `json:"suspicions"`
}

var table = document.Versioned[record]("suspicions")

// Of returns the suspicions of a group. The caller owns the list.
func Of(c *catalog.Catalog, g *catalog.Group) (List, error) {
	r, err := table.Value(c, string(g.ID))
	if r.UUID != g.UUID {
		return nil, err
	}
	return r.Suspicions, err
}

// Orphans returns the deletions of the documents whose group no longer exists.
func Orphans(c *catalog.Catalog) []catalog.Document { return table.Orphans(c) }

// Cluster changes the catalog. *cluster.Node is one.
type Cluster interface {
	Amend(context.Context, func(*catalog.Catalog) ([]catalog.Document, error)) error
	Propose(context.Context, catalog.Command) (any, error)
}

// Update replaces the suspicions of a group. change may modify its argument, and may be called again.
func Update(ctx context.Context, n Cluster, g *catalog.Group, change func(List) (List, error)) error {
	return n.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		var refused error
		docs, err := table.Edit(c, string(g.ID), func(r *record) *record {
			if r == nil || r.UUID != g.UUID {
				r = &record{UUID: g.UUID}
			}
			r.Suspicions, refused = change(r.Suspicions)
			return r
		})
		return docs, cmp.Or(err, refused)
	})
}

// Close ends a suspicion in the state Dismissed or Resolved. A dismissal also removes the pin, and may
// follow a resolution. A repeated call succeeds, and finishes one that was interrupted.
func Close(ctx context.Context, n Cluster, g *catalog.Group, number uint32, state, by string, now time.Time) (closed Suspicion, err error) {
	refuse := func(cause error) error {
		return &redoubt.Error{Op: fmt.Sprintf("close suspicion %d of group", number), Object: string(g.ID), Err: cause, Hint: "run redoubt suspicion list " + string(g.ID)}
	}
	err = Update(ctx, n, g, func(l List) (List, error) {
		s := l.Find(number)
		switch {
		case s == nil:
			return l, refuse(fmt.Errorf("the group has no suspicion with this number: %w", redoubt.ErrNotFound))
		case s.State == Open, s.State == Resolved && state == Dismissed:
			s.State, s.ClosedBy, s.Closed = state, by, now
		case s.State != state:
			return l, refuse(fmt.Errorf("it was already %s by %s: %w", s.State, s.ClosedBy, redoubt.ErrState))
		}
		closed = *s
		return l, nil
	})
	if err == nil && state == Dismissed {
		err = RemovePin(ctx, n, g.ID, closed.PinName())
	}
	return closed, err
}

// Reopen undoes the dismissal of the suspicion whose pin has the given name. It reports whether
// there was one. The caller restores the pin.
func Reopen(ctx context.Context, n Cluster, g *catalog.Group, pinName string) (reopened bool, err error) {
	err = Update(ctx, n, g, func(l List) (List, error) {
		i := slices.IndexFunc(l, func(s Suspicion) bool { return s.State == Dismissed && s.PinName() == pinName })
		if reopened = i >= 0; reopened {
			l[i].State, l[i].ClosedBy, l[i].Closed = Open, "", time.Time{}
		}
		return l, nil
	})
	return reopened && err == nil, err
}

// Pin pins p until the given time, and records it as the clean point of s.
func Pin(ctx context.Context, n Cluster, g *catalog.Group, s Suspicion, p timeline.Point, until time.Time) error {
	if err := SetPin(ctx, n, g.ID, s.PinName(), p, until); err != nil {
		return err
	}
	err := Update(ctx, n, g, func(l List) (List, error) {
		if now := l.Find(s.Number); now != nil {
			now.Clean, now.CleanTime, now.Pinned = p.Position, p.Time, true
			s = *now
		}
		return l, nil
	})
	if err == nil && s.State == Dismissed { // It was dismissed before the pin existed.
		err = RemovePin(ctx, n, g.ID, s.PinName())
	}
	return err
}

// SetPin sets a pin on behalf of detection, even if the group has used up its ordinary pins.
func SetPin(ctx context.Context, n Cluster, id redoubt.GroupID, name string, p timeline.Point, until time.Time) error {
	c := catalog.SetPin{Group: id, Pin: timeline.Pin{Name: name, Kind: timeline.PinOperator, Position: p.Position, Time: p.Time, Until: until.UnixNano(), By: PinnedBy}}
	_, err := n.Propose(ctx, c)
	if errors.Is(err, redoubt.ErrInvalid) {
		_, err = n.Propose(ctx, catalog.SetReservedPin(c))
	}
	return err
}

// RemovePin removes a pin if it exists.
func RemovePin(ctx context.Context, n Cluster, id redoubt.GroupID, name string) error {
	_, err := n.Propose(ctx, catalog.RemovePin{Group: id, Name: name})
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil
	}
	return err
}
