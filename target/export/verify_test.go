package export

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt/compare"
)

func TestOwnChunks(t *testing.T) {
	const perChunk = compare.ChunkSize / overlayBlock
	o := &Overlay{blocks: newBlockMap(allocMaxBlock)}
	o.blocks.set(blockRun{0, 9 * perChunk}, copied)
	for _, b := range []uint64{0, 1, perChunk - 1, 5*perChunk + 3, 6 * perChunk, 1 << 31} {
		o.blocks.set(blockRun{b, b + 1}, written)
	}
	if got := o.ownChunks(0, 3); !slices.Equal(got, []uint64{0, 5, 6}) {
		t.Errorf("the first three are %v", got)
	}
	if got := o.ownChunks(6, 9); !slices.Equal(got, []uint64{6, 1 << 31 / perChunk}) {
		t.Errorf("from chunk 6 on: %v", got)
	}
}
