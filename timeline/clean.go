package timeline

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Suspicion says that the writes from Onset on may be the work of ransomware.
type Suspicion struct {
	Clean redoubt.Position `json:"clean"` // a point at a safe distance before Onset
	Onset redoubt.Position `json:"onset"` // the first write that may be suspicious
}

// Suspected returns the suspicion with the earliest clean point among those whose onset lies on the
// path. A failover to a clean point leaves the onset behind, so its suspicion no longer counts.
func (t *Timeline) Suspected(path []redoubt.Stretch) (first Suspicion, found bool) {
	for _, s := range t.Suspicions {
		onPath := slices.ContainsFunc(path, func(st redoubt.Stretch) bool {
			return st.Epoch == s.Onset.Epoch && s.Onset.LSN > st.From && s.Onset.LSN <= st.To
		})
		if onPath && (!found || s.Clean.LSN < first.Clean.LSN) {
			first, found = s, true
		}
	}
	return first, found
}

// latestClean returns the newest point of the path that is under no suspicion.
func (t *Timeline) latestClean(base redoubt.Position, path []redoubt.Stretch, w Times) (redoubt.Position, error) {
	s, found := t.Suspected(path)
	if !found {
		return t.latest(base, t.Line(path, w))
	}
	p, err := t.latest(s.Clean, t.Line(t.Lineage.Path(s.Clean), w))
	if err != nil {
		err = t.none("latest-clean", fmt.Errorf("cannot find a recovery point from before the suspected encryption, at or before %s: %w", s.Clean, err),
			"choose a point yourself, or dismiss the suspicion if it is a false alarm; run redoubt suspicion list "+string(t.Group))
	}
	return p, err
}
