package detect

import (
	"cmp"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/timeline"
)

// margin is how long before the onset the clean point was the newest one. Sampling can miss the
// first few encrypted files.
const margin = 30 * time.Second

// headerMemory is how long an episode lasts after its first lost header. Ordinary work hardly ever
// loses one, so it marks the onset even if the rest of the attack comes hours later.
const headerMemory = timeline.Day

// A track follows one group on its owner.
type track struct {
	progress
	lease func(redoubt.Position) (release func())
	// held are the points that may become the clean point, oldest first. The last is Examined.
	held []heldPoint

	seen        redoubt.Position // the group's committed position when it was last examined
	unsaved     bool
	urgent      bool // The progress is saved in this round.
	pending     bool // The group needs a step even without new writes.
	failures    int
	stalled     bool      // The next window is late, and the evidence does not fade until it was examined.
	timeouts    int       // Each recent timeout makes the windows smaller.
	behindSince time.Time // since when every window has ended before the newest point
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

// restartAt makes p the examined point, and holds only that and the clean point.
func (t *track) restartAt(p redoubt.Position, now time.Time) {
	t.releaseAll()
	t.Examined = p
	for _, held := range slices.DeleteFunc([]redoubt.Position{t.Episode.Clean, p}, redoubt.Position.IsZero) {
		t.moveTo(held, now)
	}
}

// expire ends an episode that has faded, and releases the points that are no longer needed.
func (t *track) expire(now time.Time) {
	if !t.stalled { // The fading is saved, because the next owner may begin stalled.
		t.unsaved = t.unsaved || t.unusual(t.LevelAt)
		t.Level = t.level(now)
	}
	t.LevelAt = now
	if t.inEpisode() && !t.unusual(now) && !now.Before(t.EpisodeUntil) {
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
		t.Episode, t.EpisodeUntil = timeline.Suspicion{Clean: t.held[0].Position, Onset: first}, time.Time{}
	}
	if t.EpisodeUntil.IsZero() && t.Level.Headers >= 1+t.Baseline.Usual.Headers/2 {
		t.EpisodeUntil = now.Add(headerMemory)
	}
	t.urgent = t.urgent || t.unusual(now)
	t.moveTo(last, now)
}

// skip moves on to p, and records that the writes from first on were not examined.
func (t *track) skip(first redoubt.LSN, p redoubt.Position, now time.Time) {
	t.Skipped.First = min(cmp.Or(t.Skipped.First, first), first)
	t.Skipped.Last, t.urgent = max(t.Skipped.Last, p.LSN), true
	t.moveTo(p, now)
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
