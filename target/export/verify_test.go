package export

import (
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

func TestPassVisitsEveryWrittenChunkOnce(t *testing.T) {
	const perChunk = compare.ChunkSize / overlayBlock
	in := &Instance{Spec: Spec{Disks: []redoubt.Disk{{ID: 1}, {ID: 2}, {ID: 3}}}}
	for _, chunks := range []uint64{verifyBatch + 1, 0, 2} {
		o := &Overlay{blocks: newBlockMap(allocMaxBlock)}
		o.blocks.set(blockRun{0, chunks * perChunk}, written)
		in.overlays = append(in.overlays, o)
	}
	var pass ownPass
	for _, want := range []struct {
		disk     redoubt.DiskID
		first, n uint64
	}{{1, 0, verifyBatch}, {1, verifyBatch, 1}, {3, 0, 2}} {
		if b := pass.nextBatch(in); uint64(len(b)) != want.n || b[0].Disk != want.disk || b[0].Extent.Off != want.first*compare.ChunkSize {
			t.Fatalf("batch %v, want %+v", b, want)
		}
	}
	if b := pass.nextBatch(in); len(b) > 0 {
		t.Errorf("after the end: %v", b)
	}
}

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
