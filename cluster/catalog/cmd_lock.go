package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/timeline"
)

// SetLock locks the group's retention policy for Period, or makes its lock grow to that (see
// lock.go). A growth restarts the grace period of everything that is not firm yet. The command
// changes nothing if the lock covers the policy for that long already. Result: nil.
//
// ErrState if the lock is longer than Period. ErrInvalid if the site's settings do not allow Period.
type SetLock struct {
	Group  redoubt.GroupID
	Period time.Duration
	By     string
}

const opSetLock = "lock the retention of group"

func (c SetLock) kind() kind { return kindSetLock }

func (c *SetLock) code(cd *coder) {
	cd.groupID(&c.Group)
	cd.span(&c.Period)
	cd.str(&c.By, maxAddr, "name")
}

func (c SetLock) check() error {
	if c.Period < time.Second || c.Period > timeline.MaxSpan || len(c.By) > maxAddr {
		return invalid(opSetLock, string(c.Group), "the period must be from 1 second to 100 years")
	}
	return redoubt.ValidName("group", string(c.Group))
}

func (c SetLock) apply(s *state) (any, error) {
	l, err := c.result(s)
	if err == nil {
		s.locks.of[c.Group] = l
	}
	return nil, err
}

// PreviewLock returns the lock that the group would have after c, or why c would be refused.
func (c *Catalog) PreviewLock(cmd SetLock) (Lock, error) {
	if err := cmd.check(); err != nil {
		return Lock{}, err
	}
	c.mu.RLock()
	defer c.mu.RUnlock()
	l, err := cmd.result(c.s)
	if err != nil {
		return Lock{}, err
	}
	return *l, nil
}

// result returns the group's lock after the command, without changing s.
func (c SetLock) result(s *state) (*Lock, error) {
	g, err := s.group(opSetLock, c.Group)
	if err != nil {
		return nil, err
	}
	refuse := func(cause error, hint, format string, a ...any) (*Lock, error) {
		return nil, fail(opSetLock, string(g.ID), fmt.Errorf("%s: %w", fmt.Sprintf(format, a...), cause), hint)
	}
	site, old := s.locks.settings, cmp.Or(s.locks.of[g.ID], &Lock{})
	l := old.clone()
	grown := l.grow(s.retention(g.ID).Policy.LockTiers(c.Period, site.Interval))
	switch {
	case c.Period < old.Firm:
		return refuse(redoubt.ErrState, "a lock can only grow", "it is locked for %s", timeline.FormatSpan(old.Period))
	case c.Period < old.Period:
		return refuse(redoubt.ErrState, "withdraw the lock while its grace period lasts: redoubt retention unlock "+string(g.ID), "it is locked for %s", timeline.FormatSpan(old.Period))
	case !grown:
		return old, nil
	case c.Period > site.Max:
		return refuse(redoubt.ErrInvalid, "choose a shorter period, or raise the maximum with redoubt retention lock-settings", "the site allows locks of at most %s", timeline.FormatSpan(site.Max))
	case c.Period < site.Interval:
		return refuse(redoubt.ErrInvalid, "choose a longer period", "the site locks one point every %s", timeline.FormatSpan(site.Interval))
	case l.capacity() > MaxLockedPoints || len(l.Tiers) > maxLockTiers:
		return refuse(redoubt.ErrInvalid, "choose a shorter period, or a retention policy that keeps fewer points",
			"the lock would have %d points in %d tiers, and the limits are %d and %d", l.capacity(), len(l.Tiers), MaxLockedPoints, maxLockTiers)
	}
	// The clock may be about to advance, so count from its next value.
	now := s.locks.clock + l.interval()
	l.Period, l.By, l.GraceEnds = c.Period, c.By, now+site.Grace
	if site.Grace == 0 {
		l.endGrace()
	}
	if !l.active(g) && !s.locked(g.ID) {
		l.Final = redoubt.Position{} // an expired lock starts again
	}
	k := s.pointPicker(g)
	for i := range l.Tiers {
		t := &l.Tiers[i]
		k.addHistory(t, now)
		if t.Seen.IsZero() {
			t.Seen = g.Committed
		}
	}
	s.lockNewPoints(l, g, now)
	return l, nil
}

// grow adds what the lock lacks of the tiers, and reports whether there was anything.
func (l *Lock) grow(tiers []timeline.LockTier) (grown bool) {
	for _, want := range tiers {
		covered := slices.ContainsFunc(l.Tiers, func(t timeline.LockTier) bool {
			return (t.Step == 0) == (want.Step == 0) && t.Step <= want.Step && t.For >= want.For
		})
		if covered {
			continue
		}
		i, there := slices.BinarySearchFunc(l.Tiers, want.Step, func(t timeline.LockTier, step time.Duration) int { return cmp.Compare(t.Step, step) })
		if !there {
			l.Tiers = slices.Insert(l.Tiers, i, want)
		}
		l.Tiers[i].For, grown = want.For, true
	}
	return grown
}

// capacity returns how many points the tiers hold when they are full, without bookmarks.
func (l *Lock) capacity() (n int64) {
	for _, t := range l.Tiers {
		if t.Step > 0 {
			n += int64(t.For / t.Step)
		}
	}
	return n
}

func (l *Lock) endGrace() {
	l.Firm = l.Period
	for i := range l.Tiers {
		l.Tiers[i].Firm = l.Tiers[i].For
	}
}

// WithdrawLock takes back the part of the group's lock whose grace period has not ended. Result: nil.
//
// ErrNotFound if the group has no lock. ErrState if all of it is firm.
type WithdrawLock struct{ Group redoubt.GroupID }

func (c WithdrawLock) kind() kind      { return kindWithdrawLock }
func (c *WithdrawLock) code(cd *coder) { cd.groupID(&c.Group) }
func (c WithdrawLock) check() error    { return redoubt.ValidName("group", string(c.Group)) }

func (c WithdrawLock) apply(s *state) (any, error) {
	const op = "withdraw the retention lock of group"
	if _, err := s.group(op, c.Group); err != nil {
		return nil, err
	}
	old, ok := s.locks.of[c.Group]
	switch {
	case !ok:
		return nil, fail(op, string(c.Group), fmt.Errorf("the group has no lock: %w", redoubt.ErrNotFound), "")
	case !old.InGrace():
		return nil, fail(op, string(c.Group), fmt.Errorf("the lock's grace period has ended: %w", redoubt.ErrState),
			"no one can remove the lock; its last points expire when the group has been unprotected for "+timeline.FormatSpan(old.Period))
	case old.Firm == 0:
		s.locks.remove(c.Group)
		return nil, nil
	}
	l := old.clone()
	l.Period = l.Firm
	l.Tiers = slices.DeleteFunc(l.Tiers, func(t timeline.LockTier) bool { return t.Firm == 0 })
	for i := range l.Tiers {
		l.Tiers[i].For = l.Tiers[i].Firm
	}
	l.expire(s.locks.clock)
	s.locks.remove(c.Group)
	s.locks.of[c.Group] = l
	return nil, nil
}

// SetLockSettings changes the site's rules for locks that are set or grow from now on. Result: nil.
type SetLockSettings struct{ Settings LockSettings }

func (c SetLockSettings) kind() kind      { return kindSetLockSettings }
func (c *SetLockSettings) code(cd *coder) { cd.lockSettings(&c.Settings) }

func (c SetLockSettings) check() error { return c.Settings.Check() }

// Check refuses settings that are out of range.
func (v LockSettings) Check() error {
	const op = "change the settings of retention locks"
	switch {
	case v.Max < 0 || v.Max > timeline.MaxSpan:
		return invalid(op, "", "the maximum must be at most 100 years")
	case v.Grace < 0 || v.Grace > 30*timeline.Day:
		return invalid(op, "", "the grace period must be at most 30 days")
	case v.Interval < time.Second || v.Interval > time.Hour || v.Interval%time.Second != 0:
		return invalid(op, "", "the interval must be a whole number of seconds, from 1s to 1h")
	}
	return nil
}

func (c SetLockSettings) apply(s *state) (any, error) {
	s.locks.settings = c.Settings
	return nil, nil
}

// TickLockClock reports that Node has waited for the time Waited since it saw the lock clock at
// From. The report that completes a majority of the members advances the clock, and with it all
// locks. Reports that are out of date change nothing. The leader must take this command only from
// Node itself. Result: nil.
type TickLockClock struct {
	Node         redoubt.NodeID
	From, Waited time.Duration
}

func (c TickLockClock) kind() kind { return kindTickLockClock }

func (c *TickLockClock) code(cd *coder) {
	cd.nodeID(&c.Node)
	cd.lockTime(&c.From)
	cd.lockTime(&c.Waited)
}

func (c TickLockClock) check() error { return redoubt.ValidName("node", string(c.Node)) }

func (c TickLockClock) apply(s *state) (any, error) {
	ls := &s.locks
	interval := ls.interval()
	if interval == 0 || c.From != ls.clock || c.Waited < interval || !s.keepsTime(c.Node) {
		return nil, nil
	}
	if !slices.Contains(ls.waited, c.Node) {
		ls.waited = append(slices.Clip(ls.waited), c.Node)
	}
	lead := 0 // of the members that have waited over those that have not
	for id := range s.nodes {
		switch {
		case !s.keepsTime(id):
		case slices.Contains(ls.waited, id):
			lead++
		default:
			lead--
		}
	}
	if lead <= 0 {
		return nil, nil
	}
	ls.clock, ls.waited = ls.clock+interval, nil
	for id, old := range ls.of {
		l := old.clone()
		if ls.clock >= l.GraceEnds {
			l.endGrace()
		}
		s.lockNewPoints(l, s.groups[id], ls.clock)
		l.expire(ls.clock)
		ls.of[id] = l
	}
	return nil, nil
}

// keepsTime reports whether the node counts towards the majority that advances the lock clock.
func (s *state) keepsTime(id redoubt.NodeID) bool {
	n, ok := s.nodes[id]
	return ok && (n.State == NodeActive || n.State == NodeDraining)
}
