package track

import (
	"math/rand/v2"
	"sort"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// expiry is how long a write counts as in flight without a further event. It is twice the kernel's
// default timeout for a request.
const expiry = time.Minute

// disk is the process's side of a disk's map.
type disk struct {
	shared
	bitmaps [bitmaps]bitmap
	coarse  uint64 // the first word of a bitmap's coarse bits

	inFlight atomic.Pointer[[]redoubt.Extent] // when the round began; nil if that is not known

	device string
	queues map[string]uint64 // their sequence numbers; nil until Follow has succeeded
}

// plan returns the header and the length in words of a new map for a disk of size bytes.
func plan(size uint64) (header []uint64, words uint64) {
	fine := max(1, wordsFor((size+server.BlockSize-1)/server.BlockSize))
	header = make([]uint64, headerBitmaps)
	header[headerID], header[headerSize], header[headerBlocks] = rand.Uint64(), size, fine*64
	words = (1 + tableRows) * rowWords
	for b := range bitmaps {
		n := fine + wordsFor(fine)
		if b == issued && n > 1<<15 {
			// This saves memory. Two distant blocks share a bit, which at worst costs another round.
			n = n/2 | 1
		}
		header = append(header, n)
		for range levels {
			header = append(header, words)
			words, n = words+n, wordsFor(n)
		}
	}
	return header, words
}

// newDisk stores the header, if there is one, and finds the parts of the map.
func newDisk(s shared, header []uint64) *disk {
	for i, word := range header {
		s.words[i].Store(word)
	}
	d := &disk{shared: s, coarse: s.words[headerBlocks].Load() / 64}
	for b := range bitmaps {
		place := s.words[headerBitmaps+b*(1+levels):]
		n := place[0].Load()
		for level := range levels {
			d.bitmaps[b][level], n = s.words[place[1+level].Load():][:n], wordsFor(n)
		}
	}
	return d
}

func (d *disk) endSession() { d.words[headerLosses].Add(1) }

func (d *disk) active(round uint64) *bitmap   { return &d.bitmaps[round%2] }
func (d *disk) inactive(round uint64) *bitmap { return &d.bitmaps[1-round%2] }

// repair retains the blocks of a round during which the previous process died.
func (d *disk) repair(round uint64) {
	for b := range d.bitmaps {
		d.bitmaps[b].summarise()
	}
	d.refine(d.inactive(round))
	for i, word := range d.inactive(round).words {
		if i < d.coarse {
			d.bitmaps[retained].set(i, word)
		}
	}
}

// refine replaces the coarse bits of b with those of their blocks.
func (d *disk) refine(b *bitmap) {
	for i, word := range b.words {
		if i >= d.coarse {
			for fine := range ones(i-d.coarse, word) {
				b.set(fine, ^uint64(0))
			}
			b[0][i].And(^word)
		}
	}
}

// copyTable notes the writes in flight, and treats those that have expired as completed.
func (d *disk) copyTable(round uint64, now time.Duration) {
	var list []redoubt.Extent
	for r := range tableRows {
		row := (*[rowWords]atomic.Uint64)(d.words[(1+r)*rowWords:])
		for e := range rowEntries {
			span := row[e+entrySpan].Load()
			if span == 0 {
				continue
			}
			first, n := span>>spanBits, span%(1<<spanBits)
			list = append(list, redoubt.Extent{Off: first * server.BlockSize, Len: n * server.BlockSize})
			if seen := row[e+entrySeen].Load(); seen == 0 {
				row[e+entrySeen].Store(uint64(now))
			} else if now-time.Duration(seen) > expiry {
				key := row[e+entryKey].Load()
				d.active(round).fill(first, min(first+n, d.coarse*64)-1)
				if row[e+entrySpan].CompareAndSwap(span, 0) {
					row[e+entryKey].CompareAndSwap(key, 0)
				}
			}
		}
	}
	if d.words[headerFull].Load() != 0 {
		d.words[headerFullAt].Store(uint64(now))
		d.words[headerFull].Store(0)
	}
	if at := d.words[headerFullAt].Load(); at != 0 && now-time.Duration(at) <= expiry {
		d.inFlight.Store(nil)
		return
	}
	list = extents.Union(list)
	d.inFlight.Store(&list)
}

// collect retains and reports the blocks that were completed before the round.
func (d *disk) collect(round uint64, fn func(redoubt.Extent)) {
	out := joiner{emit: fn}
	d.refine(d.inactive(round))
	d.inactive(round).drain(func(i, word uint64) {
		if i < d.coarse { // A program that sets a coarse bit this late also marks the active bitmap.
			d.bitmaps[retained].set(i, word)
			out.add(i, word)
		}
	})
	out.flush()
}

// disturbed reports which of the blocks from first to last are disturbed.
func (d *disk) disturbed(round uint64, inFlight []redoubt.Extent, first, last uint64, fn func(redoubt.Extent)) {
	const wordBytes = 64 * server.BlockSize
	marked := func(i uint64) uint64 { return d.bitmaps[issued].word(i) | d.active(round).word(i) }
	out := joiner{emit: fn}
	for i := first / 64; i <= last/64; i++ {
		word := ^uint64(0)
		if i < d.coarse && marked(d.coarse+i/64)>>(i%64)&1 == 0 {
			word = marked(i)
		}
		inFlight = inFlight[sort.Search(len(inFlight), func(n int) bool { return inFlight[n].End() > i*wordBytes }):]
		for _, e := range inFlight {
			if e.Off/wordBytes > i {
				break
			}
			word |= maskOf(i, e.Off/server.BlockSize, e.End()/server.BlockSize-1)
		}
		out.add(i, word&maskOf(i, first, last))
	}
	out.flush()
}
