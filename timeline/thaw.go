package timeline

import (
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// The record of an application-consistent bookmark must be written while the applications are
// frozen, but only the thaw tells whether they still were: Windows ends a freeze after ten seconds,
// and reports that when it is asked to thaw. The host therefore writes the bookmark as
// crash-consistent. After a thaw that succeeded it writes a confirmation: a second bookmark, whose
// name has the LSN of the first. If the host fails in between, the label is never granted.
//
// Version 0.6.0 did the opposite. It wrote the label at once, and a correction after a failed thaw.
// A host still does so while its site runs that version, which ignores confirmations.
//
// Like an OverlayMark, both records are stored in the same way by nodes of every version, and take
// effect when bookmarks are read.

const (
	confirmationPrefix = "redoubt-app-consistent-"
	correctionPrefix   = "redoubt-not-app-consistent-"
	// thawRecordWithin is how many bookmarks after one are searched for its confirmation or
	// correction. Only those that were made during the thaw lie between the two.
	thawRecordWithin = 64
)

// ConfirmationName returns the name of the bookmark which says that the one at lsn, in the same
// epoch, is application-consistent.
func ConfirmationName(lsn redoubt.LSN) string { return confirmationPrefix + lsn.String() }

// CorrectionName returns the name of the bookmark which says that the one at lsn, in the same
// epoch, is only crash-consistent.
func CorrectionName(lsn redoubt.LSN) string { return correctionPrefix + lsn.String() }

// IsThawRecord reports whether a bookmark has a name that is reserved for confirmations and corrections.
func IsThawRecord(name string) bool {
	return strings.HasPrefix(name, confirmationPrefix) || strings.HasPrefix(name, correctionPrefix)
}

// isConfirmation reports whether b is a confirmation.
func (b *Bookmark) isConfirmation() bool {
	return strings.HasPrefix(b.Name, confirmationPrefix) && b.Set.IsZero()
}

// thawRecord returns the confirmation or correction that reverses the label of bs[i], or nil.
func (bs Bookmarks) thawRecord(i int) *Bookmark {
	at, prefix := bs[i].Position, confirmationPrefix
	if bs[i].App {
		prefix = correctionPrefix
	}
	for j := i + 1; j < len(bs) && j <= i+thawRecordWithin && bs[j].Position.Epoch == at.Epoch; j++ {
		number, ok := strings.CutPrefix(bs[j].Name, prefix)
		if !ok || !bs[j].Set.IsZero() {
			continue
		}
		if lsn, err := redoubt.ParseLSN(number); err == nil && lsn == at.LSN {
			return &bs[j]
		}
	}
	return nil
}

// keepThawRecords adds to keep the confirmation or correction of every bookmark whose point stays.
// The catalog forgets such a record together with its point, and the bookmark's label would change.
func (t *Timeline) keepThawRecords(keep map[redoubt.Epoch][]Staying, dense int64, w Times, u unsettled) error {
	kept := map[redoubt.Position]bool{}
	for _, points := range keep {
		for _, k := range points {
			kept[k.Position] = true
		}
	}
	for i := range t.Bookmarks {
		if t.Bookmarks[i].isConfirmation() {
			continue
		}
		r := t.Bookmarks.thawRecord(i)
		if r == nil || r.Time >= dense {
			continue
		}
		if kept[r.Position] || t.Check(r.Position) != nil {
			continue
		}
		at := t.Bookmarks[i].Position
		stays, err := t.anyStays([]redoubt.Stretch{{Epoch: at.Epoch, From: at.LSN - 1, To: at.LSN}}, nil, dense, w, u)
		if err != nil {
			return err
		}
		if stays || kept[at] {
			keep[at.Epoch] = append(keep[at.Epoch], Staying{Point: Point{r.Position, r.Time}, Reasons: []string{"thaw after bookmark " + t.Bookmarks[i].Name}})
		}
	}
	return nil
}
