package ship

import (
	"cmp"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// In a stream with Hello.Cuts, a delta ends at each baseline and bookmark, and its Baseline is then
// its last LSN. The receiver offers only those positions as recovery points.

// addOfCut is add for such a stream. It never reads a disk, because the cut has been closed.
func (s *Sender) addOfCut(b *Builder, w *redoubt.Write) (redoubt.LSN, error) {
	switch w.Kind {
	case redoubt.KindBaseline:
		return w.LSN, b.Baseline(w.LSN, w.Time, w.LSN)
	case redoubt.KindBookmark: // Delta.From restores the header from the baseline entry
		return w.LSN, cmp.Or(b.Add(w), b.putBaseline(w.LSN))
	case redoubt.KindCopy:
		if w.Data == nil { // a ClearRecord, however small the disk is; those with data came by reverse replication
			return w.LSN, addClear(b, w)
		}
	}
	return s.add(b, w, false)
}

func errNoCuts(id redoubt.GroupID) error {
	return &redoubt.Error{Op: "replicate group", Object: string(id), Hint: "upgrade all nodes of the secondary site; replication then starts by itself",
		Err: fmt.Errorf("the secondary site runs a version without snapshot capture: %w", redoubt.ErrUnavailable)}
}
