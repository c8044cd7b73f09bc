package cluster

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

func TestNodesAreJudgedAgainstEachOther(t *testing.T) {
	type ids = []redoubt.NodeID
	everywhere := func(d diskTimes) func(conditions) {
		return func(all conditions) { all["a"].diskTimes, all["b"].diskTimes, all["c"].diskTimes = d, d, d }
	}
	lose := func(all conditions, id, other redoubt.NodeID) { all[id].Hears, all[id].Misses = ids{other}, ids{"c"} }
	for name, tc := range map[string]struct {
		change       func(conditions)
		hung, yields bool // node a, to b
	}{
		"healthy":   {change: func(conditions) {}},
		"one hangs": {change: func(all conditions) { all["a"].Stall = hungStall }, hung: true},
		"all hang":  {change: everywhere(diskTimes{Stall: hungStall})},
		"all hung, and two have recovered": {change: func(all conditions) {
			everywhere(diskTimes{Worst: hungStall})(all)
			all["a"].Stall = hungStall
		}},
		"one is slow":              {change: func(all conditions) { all["a"].Usual = time.Second }, yields: true},
		"all are slow":             {change: everywhere(diskTimes{Usual: time.Second})},
		"one is full":              {change: func(all conditions) { all["a"].Unfit = true }, yields: true},
		"both are full":            {change: func(all conditions) { all["a"].Unfit, all["b"].Unfit = true, true }},
		"the other is older":       {change: func(all conditions) { all["a"].Unfit, all["b"] = true, nil }},
		"one link is down":         {change: func(all conditions) { lose(all, "a", "b"); all["c"] = nil }, yields: true},
		"one direction is down":    {change: func(all conditions) { all["c"].Misses = ids{"a"} }, yields: true},
		"a node is dead":           {change: func(all conditions) { lose(all, "a", "b"); lose(all, "b", "a"); all["c"] = nil }},
		"a node has just returned": {change: func(all conditions) { lose(all, "a", "b"); all["b"].Hears = ids{"a"} }},
		"each has a fault":         {change: func(all conditions) { lose(all, "a", "b"); all["b"].Usual = time.Second }},
	} {
		all := conditions{"a": {Hears: ids{"b", "c"}}, "b": {Hears: ids{"a", "c"}}, "c": {Hears: ids{"a", "b"}}}
		tc.change(all)
		if hung, yields := all.stalled("a", hungStall), all.betterLeader("b", "a"); hung != tc.hung || yields != tc.yields || all.betterLeader("a", "b") {
			t.Errorf("%s: hung %v, yields %v, gets the leadership back %v", name, hung, yields, all.betterLeader("a", "b"))
		}
	}
}
