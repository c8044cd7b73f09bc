package groups

import (
	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/source"
)

// linkOf reads keys that have passed the configuration's checks.
func linkOf(l config.Link) (out source.LinkConfig) {
	out.Limit, _ = config.ParseLimit(l.Limit)
	out.CoalesceAfter = l.CoalesceAfter.Std()
	out.CopyAt, out.Seed, _ = config.ParseFirstCopy(l.FirstCopy)
	return out
}
