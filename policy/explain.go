package policy

import (
	"maps"
	"slices"
)

// State says how far what a policy says of a key is in force.
type State string

// The states of a Setting.
const (
	Applied   State = "applied"
	Pending   State = "pending"   // not yet: the host may be away
	Deviation State = "deviation" // something else was chosen for this group, and wins
	Failed    State = "failed"    // it was tried
	Held      State = "held"      // it would weaken protection, and waits for an operator
)

// Setting is one key of a group: what the policies want, and what is.
type Setting struct {
	Key     string
	Policy  *Policy // nil: none says it any more, and the default is wanted
	Wanted  string
	InForce string // empty: a default of the host, or unknown
	State   State
	Note    string
}

// Explanation is all that is known of a group and its policies.
type Explanation struct {
	Group, Host        string
	Labels, HostLabels Labels
	Decision
	Settings []Setting
}

// Explain holds the decision for a group against what its host says of it. Keys that the
// secondary site carries out are left to that.
func (s Set) Explain(host, group string, g Group) Explanation {
	e := Explanation{Group: group, Host: host, Labels: g.Labels, HostLabels: s.Host, Decision: s.Decide(g.Labels)}
	if g.Gone {
		return e
	}
	for _, key := range Keys(e.By, g.Taken) {
		if !HostKey(key) {
			continue
		}
		wanted, said := e.Value(key)
		taken, isTaken := g.Taken[key]
		own, isOwn := g.Own[key]
		x := Setting{Key: key, Policy: e.By[key], Wanted: wanted, InForce: taken, State: Pending}
		switch {
		case isOwn && own == wanted:
			x.InForce, x.State, x.Note = own, Applied, "the host has the same setting"
		case isOwn:
			x.InForce, x.State, x.Note = own, Deviation, "set on the host"
		case said && isTaken && taken == wanted:
			x.State = Applied
		case g.Failed[key] != "":
			x.State, x.Note = Failed, g.Failed[key]
		}
		e.Settings = append(e.Settings, x)
	}
	for _, key := range []string{KeyRPO, KeyArchive, KeyDetectionOff, KeyFlush, KeyShutdownGrace} { // They apply at once. Health says whether targets are met.
		if value, said := e.Value(key); said {
			e.Settings = append(e.Settings, Setting{Key: key, Policy: e.By[key], Wanted: value, InForce: value, State: Applied})
		}
	}
	return e
}

// Keys returns the keys that either map has, in order.
func Keys[A, B any](a map[string]A, b map[string]B) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}
