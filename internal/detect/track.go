package detect

import (
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

// margin is how long before the onset the clean point was the newest one. Sampling can miss the
// first few encrypted files.
const margin = 30 * time.Second

// A track follows one group on its owner.
type track struct {
	progress
	lease func(redoubt.Position) (release func())
	// held are the points that may become the clean point, oldest first. The last is Examined.
	held []heldPoint

	seen     redoubt.Position // the group's committed position when it was last examined
	unsaved  bool
	urgent   bool // The progress is saved in this round.
	pending  bool // The group needs a step even without new writes.
	failures int
}

type heldPoint struct {
	redoubt.Position
	superseded time.Time
	release    func()
}

func (t *track) inEpisode() bool { return !t.Episode.Onset.IsZero() }

// moveTo makes p the examined point.
func (t *track) moveTo(p redoubt.Position, now time.Time) {
	if n := len(t.held); n > 0 {
		t.held[n-1].superseded = now
	}
	t.held = append(t.held, heldPoint{Position: p, release: t.lease(p)})
	t.Examined, t.unsaved = p, true
}

// expire ends an episode that has faded, and releases the points that are no longer needed.
func (t *track) expire(now time.Time) {
	if t.inEpisode() && !t.unusual(now) {
		t.Episode, t.unsaved, t.pending = timeline.Suspicion{}, true, true
	}
	t.held = slices.DeleteFunc(t.held, func(h heldPoint) bool {
		needed := h.Position == t.Examined || h.Position == t.Episode.Clean || now.Sub(h.superseded) < margin
		if !needed {
			h.release()
		}
		return !needed
	})
}

// record adds the window that consists of the writes from first to last.
func (t *track) record(e estimate, first, last redoubt.Position, now time.Time) {
	t.add(e, now)
	if !t.inEpisode() && t.unusual(now) {
		t.Episode = timeline.Suspicion{Clean: t.held[0].Position, Onset: first}
	}
	t.urgent = t.urgent || t.inEpisode()
	t.moveTo(last, now)
}

// forgetEvidence starts again from a level of zero.
func (t *track) forgetEvidence() {
	t.Level, t.Episode, t.unsaved, t.urgent = suspicion.Evidence{}, timeline.Suspicion{}, true, true
}

func (t *track) releaseAll() {
	for _, h := range t.held {
		h.release()
	}
	t.held = nil
}
