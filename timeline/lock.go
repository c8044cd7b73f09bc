package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// LockReason is the reason of the claims that a retention lock makes.
const LockReason = "locked"

// LockTier is one part of a retention lock: it locks one point per Step, each for the time For.
// cluster/catalog/lock.go explains how locks work.
type LockTier struct {
	Step time.Duration `json:"step"` // 0 for the tier that locks bookmarks
	For  time.Duration `json:"for"`
	// Firm is the part of For whose grace period is over.
	Firm time.Duration `json:"firm"`
	// Seen is the newest point that the group had when the tier last looked for points to lock.
	Seen   redoubt.Position `json:"seen"`
	Points []LockedPoint    `json:"points,omitempty"` // by position
}

// LockedPoint is a point that a LockTier keeps.
type LockedPoint struct {
	Position redoubt.Position `json:"position"`
	At       time.Duration    `json:"at"` // when it was locked, by the lock clock
}

// LockTiers returns the tiers, without points, that lock a policy for a period. They are the
// policy's tiers, cut off at the period and no finer than interval. However short or coarse the
// policy is, they lock at least 24 points that span the whole period, if interval allows that.
func (p Policy) LockTiers(period, interval time.Duration) []LockTier {
	step := time.Second
	for _, s := range []time.Duration{time.Minute, time.Hour, Day} {
		if s <= period/24 {
			step = s
		}
	}
	wanted := append([]Tier{{interval, max(p.Every, interval)}, {step, period}}, p.Tiers...)
	for i, t := range wanted {
		wanted[i] = Tier{max(t.Step, interval), min(t.For, period)}
	}
	slices.SortFunc(wanted, func(a, b Tier) int { return cmp.Or(cmp.Compare(a.Step, b.Step), cmp.Compare(b.For, a.For)) })
	var out []LockTier
	if p.Bookmarks > 0 {
		out = append(out, LockTier{For: min(p.Bookmarks, period)})
	}
	var reach time.Duration
	for _, t := range wanted {
		if t.For > reach { // otherwise a finer tier covers it
			out, reach = append(out, LockTier{Step: t.Step, For: t.For}), t.For
		}
	}
	return out
}

// String describes the tier in the notation of a policy, such as "1h=14d".
func (t *LockTier) String() string {
	if t.Step == 0 {
		return "bookmarks=" + FormatSpan(t.For)
	}
	return FormatSpan(t.Step) + "=" + FormatSpan(t.For)
}
