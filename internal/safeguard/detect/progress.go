package detect

import (
	"fmt"
	"math"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	halfLife = 5 * time.Minute
	// No group's limits are lower than these.
	minBytesLimit   = 16 << 20
	minFilesLimit   = 100
	minHeadersLimit = 20
	// A limit is usualFactor times what the group usually reaches, or dismissedFactor times the peak
	// of a false alarm that was dismissed within dismissedFor.
	usualFactor     = 3
	dismissedFactor = 2
	dismissedFor    = 90 * timeline.Day
	// An unfinished archive counts as continuing until archivePause has passed without a window that
	// has archiveFlow bytes of random data. The pause is longer than the kernel's writeback delay.
	archivePause = 40 * time.Second
	archiveFlow  = 512 << 10
)

var minLimit = suspicion.Evidence{Bytes: minBytesLimit, Files: minFilesLimit, Headers: minHeadersLimit}

// progress is what a group's owner saves for its successor.
type progress struct {
	UUID     string           `json:"uuid"`
	Examined redoubt.Position `json:"examined"`
	// Episode is set while the level is above its usual range, and at least until EpisodeUntil.
	Episode      timeline.Suspicion `json:"episode,omitzero"`
	EpisodeUntil time.Time          `json:"episode_until,omitzero"`
	Level        suspicion.Evidence `json:"level"`
	LevelAt      time.Time          `json:"level_at,omitzero"`
	ArchiveUntil time.Time          `json:"archive_until,omitzero"`
	Closed       uint32             `json:"closed,omitempty"` // the newest closed suspicion that the level no longer includes
	Baseline     baseline           `json:"baseline"`
	Skipped      Skipped            `json:"skipped,omitzero"`
}

// Skipped is a range that includes all the writes that could not be examined.
type Skipped struct {
	First      redoubt.LSN `json:"first"`
	Last       redoubt.LSN `json:"last"`
	Unreadable time.Time   `json:"unreadable,omitzero"` // when reading them last failed, if that is the cause
	Lost       bool        `json:"lost,omitempty"`      // The data was lost, or the group had lost segments then.
}

// String returns a sentence about the writes, or nothing if there are none.
func (s Skipped) String() string {
	if s.Last == 0 {
		return ""
	}
	cause := "detection was off or their history was pruned"
	if !s.Unreadable.IsZero() {
		cause = "stored data could not be read"
	}
	return fmt.Sprintf("some writes between LSN %d and %d were not examined, because %s", s.First, s.Last, cause)
}

var progressTable = document.Versioned[progress]("log-detection")

// baseline is the peak level that a group reaches in ordinary work. An attack cannot train it: a
// level counts only after a whole day without a suspicion, and only up to minLimit.
type baseline struct {
	Usual     suspicion.Evidence `json:"usual"`
	Yesterday suspicion.Evidence `json:"yesterday"`
	Today     suspicion.Evidence `json:"today"`
	DayBegan  time.Time          `json:"day_began,omitzero"`
}

func (b *baseline) learn(level suspicion.Evidence, suspected bool, now time.Time) {
	if suspected {
		b.Yesterday, b.Today = suspicion.Evidence{}, suspicion.Evidence{}
		return
	}
	if now.Sub(b.DayBegan) >= timeline.Day {
		*b = baseline{Usual: b.Usual.Scale(0.9).Max(b.Yesterday), Yesterday: b.Today, DayBegan: now}
	}
	b.Today = b.Today.Max(suspicion.Evidence{Bytes: min(level.Bytes, minBytesLimit), Files: min(level.Files, minFilesLimit), Headers: min(level.Headers, minHeadersLimit)})
}

func (p *progress) level(now time.Time) suspicion.Evidence {
	return p.Level.Scale(math.Exp2(-max(now.Sub(p.LevelAt), 0).Seconds() / halfLife.Seconds()))
}

// add adds the evidence of a window to the level.
func (p *progress) add(e estimate, now time.Time) {
	if e.unfinishedArchive || now.Before(p.ArchiveUntil) && e.random >= archiveFlow {
		p.ArchiveUntil = now.Add(archivePause)
	}
	if now.Before(p.ArchiveUntil) {
		e.Bytes, e.likelyHeaders = min(e.Bytes, 0), 0
	}
	l := p.level(now)
	p.Level, p.LevelAt = suspicion.Evidence{Bytes: max(l.Bytes+e.Bytes, 0), Files: max(l.Files+e.Files, 0), Headers: l.Headers + e.Headers + e.likelyHeaders}, now
}

// unusual reports whether the level is high enough to be the start of an attack.
func (p *progress) unusual(now time.Time) bool {
	return p.level(now).Exceeds(minLimit.Scale(1.0 / 128).Max(p.Baseline.Usual.Scale(0.5)))
}

// limit returns the level above which the group is under suspicion.
func (p *progress) limit(all suspicion.List, now time.Time) suspicion.Evidence {
	limit := minLimit.Max(p.Baseline.Usual.Scale(usualFactor))
	for _, s := range all {
		if s.State == suspicion.Dismissed && now.Sub(s.Closed) < dismissedFor {
			limit = limit.Max(s.Peak.Scale(dismissedFactor))
		}
	}
	return limit
}
