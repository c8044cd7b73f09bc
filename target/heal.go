package target

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/target/index"
)

// This is the site's part of healing, which compare/heal.go describes.

const (
	// listLostTime is how long one request for lost data searches.
	listLostTime = 5 * time.Second
	// listLostWindow is how many bytes of a disk it searches at a time.
	listLostWindow = 64 << 20
	// holeDiscount applies to a range whose list of writes is lost, because most of it may be holes.
	holeDiscount = 64
)

// NeedsHealing reports whether this node has found that the group's newest point needs lost data.
func (o *pointOpener) NeedsHealing(id redoubt.GroupID) bool {
	o.trialMu.Lock()
	defer o.trialMu.Unlock()
	return isLoss(o.trials[id].err)
}

// isLoss reports whether err says that data is gone, and not just out of reach.
func isLoss(err error) bool {
	_, located := errors.AsType[*missingData](err)
	return located && errors.Is(err, redoubt.ErrCorrupt)
}

// LostWrites implements compare.LostLister.
func (i pointImage) LostWrites(ctx context.Context, d redoubt.Disk, from, maxBytes uint64) (list []compare.LostWrite, next uint64, err error) {
	var ranges, bytes uint64
	for began := time.Now(); from < d.Size && (next == 0 || time.Since(began) < listLostTime); from = next {
		next = min(from-from%listLostWindow+listLostWindow, d.Size)
		lost, err := i.LostIn(ctx, d.ID, redoubt.Extent{Off: from, Len: next - from})
		if err != nil {
			return nil, 0, err
		}
		for _, rest := range lost {
			for !rest.Empty() {
				if ranges >= compare.MaxLostRanges || bytes >= maxBytes && ranges > 0 {
					return list, rest.Off, nil
				}
				w := i.lostWriteAt(ctx, d, rest)
				e := w.Lost[0]
				if last := len(list) - 1; last >= 0 && !w.Whole.Empty() && list[last].Whole == w.Whole {
					list[last].Lost = append(list[last].Lost, e)
				} else {
					list = append(list, w)
				}
				ranges, bytes = ranges+1, bytes+max(min(e.Len, redoubt.MaxWriteData), e.Len/holeDiscount)
				rest = redoubt.Extent{Off: e.End(), Len: rest.Len - e.Len}
			}
		}
	}
	return list, next, ctx.Err()
}

// lostWriteAt describes the beginning of a lost range, as far as it comes from one write. If the list
// of writes is lost too, it returns the whole range.
func (i pointImage) lostWriteAt(ctx context.Context, d redoubt.Disk, lost redoubt.Extent) compare.LostWrite {
	pieces, err := i.Lookup(ctx, d.ID, redoubt.Extent{Off: lost.Off, Len: min(lost.Len, redoubt.MaxWriteData)})
	if err != nil || pieces[0].Kind != index.Data {
		return compare.LostWrite{Lost: []redoubt.Extent{lost}}
	}
	ref := pieces[0].Ref
	w := compare.LostWrite{Lost: []redoubt.Extent{pieces[0].Extent}}
	whole := redoubt.Extent{Off: lost.Off - uint64(ref.Skip), Len: uint64(ref.Len)}
	if !whole.Within(d.Size) || whole.Len > redoubt.MaxWriteData {
		return w
	}
	pieces, err = i.Lookup(ctx, d.ID, whole)
	overwritten := slices.ContainsFunc(pieces, func(q index.Piece) bool {
		ref.Skip = uint32(q.Extent.Off - whole.Off)
		return q.Kind != index.Data || q.Ref != ref
	})
	if err == nil && !overwritten && ref.CRC != 0 { // A lost pack has 0 for a part of a write.
		w.Whole, w.CRC = whole, ref.CRC
	}
	return w
}
