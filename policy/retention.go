package policy

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt/timeline"
)

// Shortens reports whether going from one retention to another lets points go sooner.
func Shortens(from, to timeline.Policy) bool {
	return to.Every < from.Every || max(to.Bookmarks, to.Every) < from.Bookmarks ||
		slices.ContainsFunc(from.Tiers, func(t timeline.Tier) bool { return !keeps(to, t) })
}

// keeps reports whether p keeps the points of a tier as long as the tier does.
func keeps(p timeline.Policy, t timeline.Tier) bool {
	return p.Every >= t.For || slices.ContainsFunc(p.Tiers, func(own timeline.Tier) bool { return own.For >= t.For && t.Step%own.Step == 0 })
}

// Lengthen goes from one retention towards another as far as that Shortens nothing: the
// result keeps what either keeps. Where their steps do not fit into one, it is from.
func Lengthen(from, to timeline.Policy) timeline.Policy {
	if !Shortens(from, to) {
		return to
	}
	both := timeline.Policy{Every: max(from.Every, to.Every), Bookmarks: max(from.Bookmarks, to.Bookmarks)}
	tiers := slices.Concat(from.Tiers, to.Tiers)
	slices.SortFunc(tiers, func(a, b timeline.Tier) int { return cmp.Or(cmp.Compare(a.Step, b.Step), cmp.Compare(b.For, a.For)) })
	for _, t := range tiers {
		if !keeps(both, t) {
			both.Tiers = append(both.Tiers, t)
		}
	}
	if both.Validate() != nil {
		return from
	}
	return both
}
