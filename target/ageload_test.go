package target

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	dailyChange = 0.03
	copyBlocks  = redoubt.MaxWriteData / feedBlock // of one write of the first copy
	readBlocks  = 1 << 20 / feedBlock              // of one read
)

// ageLoad is a pattern of writes. Its segments are as large as a real disk's, so a smaller disk has fewer.
type ageLoad struct {
	name       string
	blocks     int  // of one write
	perSegment int  // writes
	sequential bool // within a segment
	// place returns the first block of a write, on a disk of n blocks.
	place func(rng *rand.Rand, n int) int
}

// A database of 4 TiB that changes 3% a day makes 19 writes of 8 KiB in the 100 ms of a segment.
var ageLoads = []ageLoad{
	{name: "uniform", blocks: 2, perSegment: 19, place: func(rng *rand.Rand, n int) int { return rng.IntN(n) &^ 1 }},
	{name: "80-20", blocks: 2, perSegment: 19, place: func(rng *rand.Rand, n int) int {
		if rng.IntN(5) > 0 {
			return rng.IntN(n/5) &^ 1
		}
		return (n/5 + rng.IntN(n-n/5)) &^ 1
	}},
	{name: "files", blocks: 32, perSegment: 4, sequential: true, place: func(rng *rand.Rand, n int) int { return rng.IntN(n - 4*32) }},
}

func (f *feed) blocks() int { return int(f.disk.Size / feedBlock) }

func (f *feed) builder() *ship.Builder {
	return ship.NewBuilder(f.group, f.epoch, ship.NewCompressor(ship.CodecS2))
}

// firstCopy fills the disk in segments of 4 MiB, as a host does.
func (f *feed) firstCopy() {
	now := f.c.now().UnixNano()
	for at := 0; at < f.blocks(); {
		b := f.builder()
		for end := min(at+4<<20/feedBlock, f.blocks()); at < end; at += copyBlocks {
			f.put(b, written{time: now, at: at, n: copyBlocks})
		}
		f.commit(b)
	}
	b, l := f.builder(), redoubt.LSN(len(f.all)+1)
	f.all = append(f.all, written{time: now})
	noErr(f.t, b.Baseline(l, now, l))
	f.commit(b)
}

// writeUntil writes at an even rate until the clock reaches end, and returns the bytes written.
func (f *feed) writeUntil(end time.Time, l ageLoad) (n int64) {
	step := time.Duration(float64(timeline.Day) * float64(l.blocks) / (dailyChange * float64(f.blocks())))
	for f.c.now().Before(end) {
		b, at := f.builder(), 0
		for i := range l.perSegment {
			if at += l.blocks; i == 0 || !l.sequential {
				at = l.place(f.rng, f.blocks())
			}
			f.c.add(step)
			f.put(b, written{time: f.c.now().UnixNano(), at: at, n: l.blocks})
			n += int64(l.blocks) * feedBlock
		}
		f.commit(b)
	}
	return n
}

// checkKept compares the kept points with the list of writes, and returns the bytes that they need.
// It reads the oldest and the newest point whole, and of each other point the blocks that changed
// since the one before. So it reads every version of a block that any point shows.
func (f *feed) checkKept(kept []redoubt.LSN) (needed int64) {
	by := make([]redoubt.LSN, f.blocks())
	var changed []int
	done := redoubt.LSN(0)
	for i, point := range kept {
		for ; done < point; done++ {
			for w, k := f.all[done], 0; k < w.n; k++ {
				by[w.at+k] = done + 1
				changed = append(changed, w.at+k)
			}
		}
		slices.Sort(changed)
		changed = slices.Compact(changed)
		needed += int64(len(changed)) * feedBlock
		if i == len(kept)-1 {
			changed = changed[:0]
			for block := range by {
				changed = append(changed, block)
			}
		}
		f.checkBlocks(f.s.nodes[i%len(f.s.nodes)], point, changed, by)
		changed = changed[:0]
	}
	return needed
}

// checkBlocks reads the sorted blocks of a point. Each must hold the data of the write that by names.
func (f *feed) checkBlocks(h *host, point redoubt.LSN, blocks []int, by []redoubt.LSN) {
	v, err := h.store.View(f.t.Context(), f.group, f.position(point))
	noErr(f.t, err)
	defer v.Close()
	for len(blocks) > 0 {
		n := 1
		for n < min(len(blocks), readBlocks) && blocks[n] == blocks[0]+n {
			n++
		}
		got := make([]byte, n*feedBlock)
		noErr(f.t, v.ReadThrough(f.disk.ID, got, uint64(blocks[0])*feedBlock))
		for i, block := range blocks[:n] {
			if l := by[block]; !bytes.Equal(got[i*feedBlock:][:feedBlock], f.data(l, block-f.all[l-1].at)) {
				f.t.Fatalf("point %d: block %d is not what write %d put there", point, block, l)
			}
		}
		blocks = blocks[n:]
	}
}
