package policy

import (
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

// The range of an RPO target. A target of 0 selects the default.
const (
	minRPO = time.Second
	maxRPO = 30 * timeline.Day

	defaultRPO = time.Minute // see admin.LagLimits
)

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
