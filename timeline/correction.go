package timeline

import (
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// The record of an application-consistent bookmark must be written while the applications are
// frozen, but only the thaw tells whether they still were: Windows ends a freeze after ten seconds,
// and reports that when it is asked to thaw. The host then writes a correction, a second bookmark
// whose name has the LSN of the first. Like an OverlayMark it is stored in the same way by nodes of
// every version, and takes effect when bookmarks are read.

const (
	correctionPrefix = "redoubt-not-app-consistent-"
	// correctionWithin is how many bookmarks after an application-consistent one are searched for
	// its correction. Only those that were made during the thaw lie between the two.
	correctionWithin = 64
)

// CorrectionName returns the name of the bookmark which says that the one at lsn, in the same
// epoch, is only crash-consistent.
func CorrectionName(lsn redoubt.LSN) string { return correctionPrefix + lsn.String() }

// IsCorrection reports whether a bookmark has a name that is reserved for corrections.
func IsCorrection(name string) bool { return strings.HasPrefix(name, correctionPrefix) }

// correction returns the correction of bs[i], or nil.
func (bs Bookmarks) correction(i int) *Bookmark {
	if !bs[i].App {
		return nil
	}
	at := bs[i].Position
	for j := i + 1; j < len(bs) && j <= i+correctionWithin && bs[j].Position.Epoch == at.Epoch; j++ {
		if IsCorrection(bs[j].Name) && bs[j].Name == CorrectionName(at.LSN) {
			return &bs[j]
		}
	}
	return nil
}

// keepCorrections adds to keep the correction of every bookmark whose point stays. The catalog
// forgets a correction together with its point, and the bookmark would get its label back.
func (t *Timeline) keepCorrections(keep map[redoubt.Epoch][]Staying, dense int64, w Times, u unsettled) error {
	for i := range t.Bookmarks {
		c := t.Bookmarks.correction(i)
		if c == nil || c.Time >= dense || t.Check(c.Position) != nil {
			continue
		}
		at := t.Bookmarks[i].Position
		stays, err := t.anyStays([]redoubt.Stretch{{Epoch: at.Epoch, From: at.LSN - 1, To: at.LSN}}, keep, dense, w, u)
		if err != nil {
			return err
		}
		if stays && !slices.ContainsFunc(keep[at.Epoch], func(k Staying) bool { return k.Position == c.Position }) {
			keep[at.Epoch] = append(keep[at.Epoch], Staying{Point: Point{c.Position, c.Time}, Reasons: []string{"correction of bookmark " + t.Bookmarks[i].Name}})
		}
	}
	return nil
}
