package digest

import (
	"bytes"
	"encoding/binary"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
)

// pageChunks is how many chunks share a page of trackedDisk.Blocks.
const (
	pageChunks = 256
	maskLen    = leafCount / 8
)

// trackedDisk is what the tables of a disk do not say.
type trackedDisk struct {
	Written bitmap `json:"written,omitempty"` // chunks written since their entries were stored
	// Blocks has, by page, a bit for each written block of those chunks. A written chunk without any
	// counts as written everywhere. It needs at most 32 MiB for each TiB of the disk.
	Blocks map[uint64][]byte `json:"blocks,omitempty"`
	// Complete says that all data has been read, so a chunk without an entry was a hole then.
	Complete bool `json:"complete,omitempty"`
	Stored   bool `json:"stored,omitempty"` // the table exists

	reserved uint64 // entries: see Tracker.reserve
}

// mark notes a write.
func (k *trackedDisk) mark(e redoubt.Extent) {
	first, end := e.Off/compare.ChunkSize, (e.End()-1)/compare.ChunkSize+1
	for c := first; c < end; c++ {
		m := k.mask(c)
		if everywhere := m.Empty() && k.Written.has(c); everywhere {
			continue
		}
		if m.Add(c, e); m.Count() == leafCount {
			m = compare.Mask{}
		}
		k.setMask(c, m)
	}
	k.Written.setRange(first, end)
}

// take forgets the writes to a chunk. It returns whether there were any, and the blocks that they
// have not touched.
func (k *trackedDisk) take(chunk uint64) (written bool, untouched compare.Mask) {
	m := k.mask(chunk)
	if written = k.Written.take(chunk); !written || !m.Empty() {
		untouched.Add(0, redoubt.Extent{Len: compare.ChunkSize})
		untouched.Remove(m)
	}
	if !m.Empty() {
		k.setMask(chunk, compare.Mask{})
		if page := k.Blocks[chunk/pageChunks]; bytes.Count(page, []byte{0}) == len(page) {
			delete(k.Blocks, chunk/pageChunks)
		}
	}
	return written, untouched
}

func (k *trackedDisk) mask(chunk uint64) (m compare.Mask) {
	if page := k.Blocks[chunk/pageChunks]; len(page) == pageChunks*maskLen {
		for i := range m {
			m[i] = binary.LittleEndian.Uint64(page[int(chunk%pageChunks)*maskLen+8*i:])
		}
	}
	return m
}

func (k *trackedDisk) setMask(chunk uint64, m compare.Mask) {
	page := k.Blocks[chunk/pageChunks]
	if len(page) != pageChunks*maskLen {
		if m.Empty() {
			return
		}
		if page = make([]byte, pageChunks*maskLen); k.Blocks == nil {
			k.Blocks = map[uint64][]byte{}
		}
		k.Blocks[chunk/pageChunks] = page
	}
	for i := range m {
		binary.LittleEndian.PutUint64(page[int(chunk%pageChunks)*maskLen+8*i:], m[i])
	}
}
