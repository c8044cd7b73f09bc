package catalog

// A retention lock keeps recovery points that no command can take away.
//
// A retention policy cannot give that promise, because it judges points by their timestamps, which
// come from clocks that can be set and from hosts that can lie. So a lock works like a series of
// automatic holds, and has a clock of its own:
//
//   - The lock clock counts the time for which the site has had locks. It advances by one interval
//     when a majority of the nodes have each waited that long, on their own monotonic clocks, since
//     they saw its present value (TickLockClock). It can therefore be slow, as when the site is
//     down, but never fast. No wall clock has a say in it.
//   - A lock has tiers, which are derived from the group's policy when the lock is set. Once per
//     step of the lock clock, each tier locks one of the points that were stored during that step.
//     Timestamps only help to choose which one: a point next to one that the policy keeps takes
//     almost no extra space. The history that exists when a lock is set is locked at once.
//   - A point stays locked until its successor has been locked for the tier's duration, so the lock
//     always has the state of the disks at the start of its period. The last point stays until the
//     group has been unprotected for that long. After that the group can be deleted.
//   - A lock only grows. Each growth takes effect at once, and can be withdrawn until its grace
//     period ends on the lock clock.
//
// Locked points are claims in the group's Timeline, like holds, so pruning keeps them whatever the
// policy and the retention clock say. The few other commands that could delete, hide or alter a
// stored point check the lock themselves. TestNoCommandHarmsLockedPoints lists every command.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Limits of one group's lock.
const (
	// MaxLockedPoints limits the points that the tiers of a lock hold when they are full.
	MaxLockedPoints = 1 << 18
	// MaxLockedBookmarks limits the bookmarks that are locked at one time.
	MaxLockedBookmarks = MaxBookmarks / 2
	maxLockTiers       = 64
)

// Lock is the retention lock of a group. Its times are readings of the lock clock. Values that the
// Catalog returns share their slices with it: do not change them.
type Lock struct {
	Period time.Duration `json:"period"`
	// Firm is the part of Period that can no longer be withdrawn. The rest becomes firm at GraceEnds.
	Firm      time.Duration       `json:"firm"`
	GraceEnds time.Duration       `json:"grace_ends"`
	By        string              `json:"by"`    // who last made it grow
	Tiers     []timeline.LockTier `json:"tiers"` // by Step
	// Active is the last time at which the group was protected or had new writes.
	Active time.Duration `json:"active"`
	// Final is the committed position at which the group was last found unprotected.
	Final redoubt.Position `json:"final"`
}

// InGrace reports whether some part of the lock can still be withdrawn.
func (l *Lock) InGrace() bool {
	return slices.ContainsFunc(l.Tiers, func(t timeline.LockTier) bool { return t.Firm < t.For })
}

// Policy describes the tiers in the notation of a retention policy: "1m=3d,1h=14d,bookmarks=14d".
func (l *Lock) Policy() string {
	var parts []string
	for i := range l.Tiers {
		parts = append(parts, l.Tiers[i].String())
	}
	if len(parts) > 0 && l.Tiers[0].Step == 0 {
		parts = append(parts[1:], parts[0])
	}
	return strings.Join(parts, ",")
}

// Points returns the locked points in order. Each is a position on which something was written.
func (l *Lock) Points() []redoubt.Position {
	var out []redoubt.Position
	for _, t := range l.Tiers {
		for _, p := range t.Points {
			out = append(out, p.Position)
		}
	}
	slices.SortFunc(out, redoubt.Position.Compare)
	return slices.Compact(out)
}

// Has reports whether p, a position on which something was written, is locked.
func (l *Lock) Has(p redoubt.Position) bool {
	first, ok := l.from(p)
	return ok && first == p
}

// from returns the first locked point at or after p in p's epoch.
func (l *Lock) from(p redoubt.Position) (first redoubt.Position, ok bool) {
	for _, t := range l.Tiers {
		i, _ := slices.BinarySearchFunc(t.Points, p, func(k timeline.LockedPoint, p redoubt.Position) int { return k.Position.Compare(p) })
		if i == len(t.Points) {
			continue
		}
		if next := t.Points[i].Position; next.Epoch == p.Epoch && (!ok || next.LSN < first.LSN) {
			first, ok = next, true
		}
	}
	return first, ok
}

// interval returns the finest step of the tiers.
func (l *Lock) interval() time.Duration {
	return l.Tiers[slices.IndexFunc(l.Tiers, func(t timeline.LockTier) bool { return t.Step > 0 })].Step
}

// LockSettings are the site's rules for locks. A lock is subject to them only when it is set or
// grows, so changing them cannot weaken a lock that exists.
type LockSettings struct {
	Max      time.Duration `json:"max"`      // the longest period; 0 allows no new locks
	Grace    time.Duration `json:"grace"`    // how long a lock can be withdrawn
	Interval time.Duration `json:"interval"` // the shortest time between two locked points
}

// DefaultLockSettings apply until SetLockSettings changes them.
func DefaultLockSettings() LockSettings {
	return LockSettings{Max: 90 * timeline.Day, Grace: 3 * timeline.Day, Interval: time.Minute}
}

// lockState is the part of the catalog that belongs to locks.
type lockState struct {
	settings LockSettings
	clock    time.Duration
	waited   []redoubt.NodeID          // the nodes that have waited an interval since the clock advanced
	of       map[redoubt.GroupID]*Lock // never changed in place, except that points are appended
}

// interval returns the step by which the clock advances, or 0 if there is no lock.
func (ls *lockState) interval() (d time.Duration) {
	for _, l := range ls.of {
		d = min(cmp.Or(d, l.interval()), l.interval())
	}
	return d
}

// remove deletes a group's lock. The interval may grow by that, so the nodes must wait again.
func (ls *lockState) remove(id redoubt.GroupID) {
	if _, ok := ls.of[id]; ok {
		delete(ls.of, id)
		ls.waited = nil
	}
}

// Lock returns the group's lock, if it has one.
func (c *Catalog) Lock(id redoubt.GroupID) (Lock, bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if l, ok := c.s.locks.of[id]; ok {
		return *l, true
	}
	return Lock{}, false
}

// Locked reports whether the group has points that its lock keeps.
func (c *Catalog) Locked(id redoubt.GroupID) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.locked(id)
}

// LockClock returns the lock clock and the step by which it advances, which is 0 while the site has
// no lock.
func (c *Catalog) LockClock() (now, interval time.Duration) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.locks.clock, c.s.locks.interval()
}

// HasLocks reports whether any group has a lock. It is cheaper than LockClock.
func (c *Catalog) HasLocks() bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.s.locks.of) > 0
}

// LockTime returns the lock clock. It is cheaper than LockClock.
func (c *Catalog) LockTime() time.Duration {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.locks.clock
}

// LockSettings returns the site's rules for locks.
func (c *Catalog) LockSettings() LockSettings {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.locks.settings
}

// locked reports whether the group has locked points, or points that the next tick will lock.
func (s *state) locked(id redoubt.GroupID) bool {
	l, g := s.locks.of[id], s.groups[id]
	if l == nil || g.Baseline == 0 {
		return false
	}
	return l.active(g) || slices.ContainsFunc(l.Tiers, func(t timeline.LockTier) bool { return len(t.Points) > 0 })
}

// active reports whether the group is protected, or has writes that the lock has not seen.
func (l *Lock) active(g *Group) bool { return g.State != StateUnprotected || g.Committed != l.Final }

// refuseIfLocked refuses to delete all points of a group while some are locked.
func (s *state) refuseIfLocked(op string, g *Group) error {
	if !s.locked(g.ID) {
		return nil
	}
	return fail(op, string(g.ID), fmt.Errorf("its recovery points are locked for %s: %w", timeline.FormatSpan(s.locks.of[g.ID].Period), redoubt.ErrState),
		"they can be deleted once the group has been unprotected for that long; to see the lock, run redoubt retention show "+string(g.ID))
}

// refuseOverLocked refuses a change to the positions of an epoch from first up to, but not
// including, end, if one of them is locked.
func (s *state) refuseOverLocked(op string, g *Group, first redoubt.Position, end redoubt.LSN) error {
	if l, ok := s.locks.of[g.ID]; ok {
		if p, ok := l.from(first); ok && p.LSN < end {
			return fail(op, string(g.ID), fmt.Errorf("the change would affect the locked recovery point %s: %w", p, redoubt.ErrState), "")
		}
	}
	return nil
}

// refuseNewSectors refuses to change the sector size of a disk that locked points may have, because
// that size applies to all points.
func (s *state) refuseNewSectors(op string, g *Group, sizes Sectors) error {
	if !s.locked(g.ID) {
		return nil
	}
	disks := slices.Clone(g.Disks)
	for _, v := range s.resized[g.ID] {
		disks = append(disks, v.Disk)
	}
	for _, d := range disks {
		if size, ok := sizes[d.ID]; ok && size != s.sectors[g.ID][d.ID] {
			return fail(op, string(g.ID), fmt.Errorf("disk %s has locked recovery points with another sector size: %w", d.Name, redoubt.ErrState),
				"restore the disk's sector size, or remove the disk from the group and add it again")
		}
	}
	return nil
}
