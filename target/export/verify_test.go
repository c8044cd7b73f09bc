package export

import (
	"slices"
	"testing"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/redoubt-dr/redoubt/compare"
)

func TestOwnChunks(t *testing.T) {
	const perChunk = compare.ChunkSize / overlayBlock
	o := &Overlay{own: roaring64.BitmapOf(0, 1, perChunk-1, 5*perChunk+3, 6*perChunk, 1<<33)}
	if got := o.ownChunks(0, 3); !slices.Equal(got, []uint64{0, 5, 6}) {
		t.Errorf("the first three are %v", got)
	}
	if got := o.ownChunks(6, 9); !slices.Equal(got, []uint64{6, 1 << 33 / perChunk}) {
		t.Errorf("from chunk 6 on: %v", got)
	}
}
