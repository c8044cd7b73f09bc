package timeline

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// GapCause says why there is a gap. The numbers are part of the stored formats.
type GapCause uint8

// The causes of a Gap.
const (
	// GapOverflow: the source's journal was full, and it gave up what was not shipped.
	GapOverflow GapCause = 1
	// GapResync: the source's journal was lost; its disks are compared with the last point.
	GapResync GapCause = 2
	// GapReread: the secondary lost copied blocks, and the source sent their newer content.
	GapReread GapCause = 3
	// GapBetweenCuts: the writes are a part of a snapshot. Such a gap is never stored; see Cuts.
	GapBetweenCuts GapCause = 4
)

// String returns the cause in words.
func (c GapCause) String() string {
	switch c {
	case GapOverflow:
		return "journal overflow"
	case GapResync:
		return "resynchronisation"
	case GapReread:
		return "repeated copy"
	case GapBetweenCuts:
		return "between two snapshots"
	}
	return fmt.Sprintf("cause-%d", uint8(c))
}

// Gap is a range of an epoch in which there is no recovery point: After < LSN
// < Whole. What is committed there is content that changed since After, in any
// order; with the write Whole it is complete, and becomes visible at once. The
// point After and all before it stay what they are.
//
// An epoch that begins inside a gap begins with a gap of its own.
type Gap struct {
	Epoch  redoubt.Epoch `json:"epoch"`
	After  redoubt.LSN   `json:"after"`           // the last point before it
	Whole  redoubt.LSN   `json:"whole,omitempty"` // the first point after it, which may not be committed yet; 0: not known yet
	Since  int64         `json:"since"`           // time of the write After, Unix nanoseconds
	Until  int64         `json:"until,omitempty"` // time of the segment that closed it; 0 while it is open
	Opened int64         `json:"opened"`          // when the secondary heard of it, Unix nanoseconds
	Cause  GapCause      `json:"cause"`
}

// Open reports whether the gap has no end yet.
func (g *Gap) Open() bool { return g.Whole == 0 }

// Hides reports whether p lies in the gap.
func (g *Gap) Hides(p redoubt.Position) bool {
	return p.Epoch == g.Epoch && p.LSN > g.After && (g.Open() || p.LSN < g.Whole)
}

// Hint names the points around the gap.
func (g *Gap) Hint() string {
	if g.Open() {
		return fmt.Sprintf("the last point before it is %d:%d; the next one comes when the secondary has caught up", g.Epoch, g.After)
	}
	return fmt.Sprintf("the points next to it are %d:%d and %d:%d", g.Epoch, g.After, g.Epoch, g.Whole)
}

// GapAt returns the gap that hides p, a position on which something was written
// (see Written).
func GapAt(gaps []Gap, p redoubt.Position) (Gap, bool) {
	for i := range gaps {
		if gaps[i].Hides(p) {
			return gaps[i], true
		}
	}
	return Gap{}, false
}

// visible returns the newest position at or before the head of the path (Lineage.Path of a position,
// newest first) that no gap hides.
func visible(hidden func(redoubt.Position) (Gap, bool), path []redoubt.Stretch) (p redoubt.Position) {
	for _, st := range path {
		p = redoubt.Position{Epoch: st.Epoch, LSN: st.To}
		for gap, in := hidden(p); in && p.LSN > st.From; gap, in = hidden(p) {
			p.LSN = max(gap.After, st.From)
		}
		if p.LSN > st.From {
			return p
		}
	}
	return p
}

// Written returns the position of the last write that p shows: the end of the
// parent epoch's part if p is where its own epoch begins.
func Written(l redoubt.Lineage, p redoubt.Position) redoubt.Position { return written(l.Path(p), p) }

func written(path []redoubt.Stretch, p redoubt.Position) redoubt.Position {
	for _, st := range path {
		if st.To > st.From {
			return redoubt.Position{Epoch: st.Epoch, LSN: st.To}
		}
	}
	return p
}

// GapsTo returns the gaps on the history that leads to p, the newest first.
func (t *Timeline) GapsTo(p redoubt.Position) (out []Gap) {
	for _, st := range t.Lineage.Path(p) {
		for _, g := range slices.Backward(t.Gaps) {
			if g.Epoch == st.Epoch && g.After >= st.From && g.After <= st.To {
				out = append(out, g)
			}
		}
	}
	return out
}
