package ship

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// In a stream with Hello.Cuts, a delta ends at each baseline and bookmark, and its Baseline is then
// its last LSN. The receiver offers only those positions as recovery points.

func endsCut(w *redoubt.Write) bool {
	return w.Kind == redoubt.KindBaseline || w.Kind == redoubt.KindBookmark
}

// endCut adds the last record of a cut. A bookmark gets a baseline entry too, from which Delta.From
// restores the header.
func (b *Builder) endCut(w *redoubt.Write) error {
	if w.Kind == redoubt.KindBaseline {
		return b.Baseline(w.LSN, w.Time, w.LSN)
	}
	if err := b.Add(w); err != nil {
		return err
	}
	return b.putBaseline(w.LSN)
}

func errNoCuts(id redoubt.GroupID) error {
	return &redoubt.Error{Op: "replicate group", Object: string(id), Hint: "upgrade all nodes of the secondary site; replication then starts by itself",
		Err: fmt.Errorf("the secondary site runs a version without snapshot capture: %w", redoubt.ErrUnavailable)}
}
