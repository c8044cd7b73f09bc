package policy

import (
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

// The range of an RPO target. A target of 0 selects the default.
const (
	minRPO = time.Second
	maxRPO = 30 * timeline.Day
)

// RPO returns the RPO target of a group with these labels, or 0 if no policy sets one. It agrees
// with Decide, but is cheap enough to be called for every group in every status.
func (s Set) RPO(group Labels) time.Duration {
	value := s.value(KeyRPO, group)
	if value == "" {
		return 0
	}
	target, _ := timeline.ParseSpan(value) // Parse has checked it
	return target
}

// value returns what the strongest matching policy says about a key, or "" if none sets it.
func (s Set) value(key string, group Labels) string {
	var strongest *Policy
	for i := range s.Policies {
		p := &s.Policies[i]
		if p.Values[key] == "" || !s.Host.has(p.Match.Hosts) || !group.has(p.Match.Groups) {
			continue
		}
		if strongest == nil {
			strongest = p
		} else if order, _ := rank(p, strongest); order < 0 {
			strongest = p
		}
	}
	if strongest == nil {
		return ""
	}
	return strongest.Values[key]
}

// has reports whether l includes all of wanted.
func (l Labels) has(wanted Labels) bool {
	for name, value := range wanted {
		if l[name] != value {
			return false
		}
	}
	return true
}

func (r *reader) rpo() {
	if r.RPO == nil {
		return
	}
	target := r.RPO.Std()
	if target != 0 && (target < minRPO || target > maxRPO) {
		r.Add(KeyRPO, timeline.FormatSpan(target)+" is out of range", "use a value from 1s to 30d, or 0s for the default")
	}
	r.policy.Values[KeyRPO] = timeline.FormatSpan(target)
}
