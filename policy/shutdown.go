package policy

import (
	"time"

	"github.com/redoubt-dr/redoubt/timeline"
)

// KeyShutdownGrace says how long a server that has announced its shutdown may stay off without an alert.
const KeyShutdownGrace = "shutdown_grace"

const (
	defaultShutdownGrace = 15 * time.Minute // the firmware of a large server alone can take ten
	minShutdownGrace     = time.Minute
	maxShutdownGrace     = 30 * timeline.Day
)

func (r *reader) shutdownGrace() {
	if r.ShutdownGrace == nil {
		return
	}
	grace := r.ShutdownGrace.Std()
	if grace < minShutdownGrace || grace > maxShutdownGrace {
		r.Add(KeyShutdownGrace, timeline.FormatSpan(grace)+" is out of range", "use a value from 1m to 30d")
	}
	r.policy.Values[KeyShutdownGrace] = timeline.FormatSpan(grace)
}
