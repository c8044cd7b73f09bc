package timeline

import (
	"fmt"
	"time"
)

// Aged is a recovery point as a policy sees it: by its time, and by that of the
// point that follows it on its line of history.
type Aged struct {
	Time  int64 // Unix nanoseconds
	Next  int64 // of the point that follows; anything if Last
	Last  bool  // none follows
	Trunk bool  // it lies on the history that leads to the newest point
}

// Claims lists the tiers for which a point stays at the time now, by their numbers
// as TierOf counts them; with none, the policy lets it go. This is the rule by
// which deletions are planned, and checked by every node before they begin.
//
//   - Every write that is young enough stays.
//   - Of each bucket of each tier that reaches it, the last point stays.
//   - What the disks were when the oldest tier begins stays: the last point before
//     it, of those that end a bucket of that tier. Others went long ago, when they
//     were younger, so that what stays does not depend on how often one decides.
func (p Policy) Claims(a Aged, now int64) (tiers []int) {
	age := time.Duration(now - a.Time)
	if age <= p.Every {
		return []int{-1}
	}
	for i, t := range p.Tiers {
		if age <= t.For && a.ends(t.Step) {
			tiers = append(tiers, i)
		}
	}
	n, longest := len(p.Tiers), p.Longest()
	if n > 0 && !a.ends(p.Tiers[n-1].Step) {
		return tiers
	}
	if a.Trunk && age > longest && (a.Last || a.Next > now-int64(longest)) {
		tiers = append(tiers, n)
	}
	return tiers
}

// ends reports whether the point is the last one of its bucket.
func (a Aged) ends(step time.Duration) bool {
	return a.Last || bucket(a.Next, step) != bucket(a.Time, step)
}

// bucket numbers the steps since 1970.
func bucket(t int64, step time.Duration) int64 {
	n := t / int64(step)
	if t%int64(step) < 0 {
		n--
	}
	return n
}

// TierOf returns the index of the tier that reaches back to the time, -1 if
// every write of it is kept, and len(p.Tiers) if it is older than all tiers.
func (p Policy) TierOf(at, now int64) int {
	age := time.Duration(now - at)
	if age <= p.Every {
		return -1
	}
	for i, t := range p.Tiers {
		if age <= t.For {
			return i
		}
	}
	return len(p.Tiers)
}

// Names names what a policy's points are kept for: every write, then its tiers, and
// last what is older than all of them. TierOf counts from -1 on.
func (p Policy) Names() []string {
	out := []string{"every write for " + FormatSpan(p.Every)}
	for _, t := range p.Tiers {
		out = append(out, t.String())
	}
	return append(out, "older")
}

// String names the tier, such as "every 1m for 3d".
func (t Tier) String() string {
	return fmt.Sprintf("every %s for %s", FormatSpan(t.Step), FormatSpan(t.For))
}

// Explain says why a point with that time goes, if no tier has a claim to it.
func (p Policy) Explain(at, now int64) string {
	age := time.Duration(now - at)
	for _, t := range p.Tiers {
		if age <= t.For {
			return fmt.Sprintf("the policy keeps one point per %s, and a later point in the same interval is kept", FormatSpan(t.Step))
		}
	}
	return "older than " + FormatSpan(p.Longest())
}
