package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// fingerprintLevel is the highest level whose entries have fingerprints. Those of larger ranges
// would cost the source too much memory.
const fingerprintLevel = 2

var zeroBlock [blockSize]byte

// A frame is a node that is being updated.
type frame struct {
	old     node
	entries []entry
	slot    int // of the child that is being updated
}

// A change is a child that must be examined, with its new fingerprint.
type change struct {
	slot int
	sum  digest
}

// update makes the subtree at off equal to the source, and returns its new root.
func (w *writer) update(level int, old node, off uint64) (ref, error) {
	if err := context.Cause(w.ctx); err != nil {
		return ref{}, err
	}
	if level == 0 {
		return w.updateLeaf(old, off)
	}
	f := &w.path[level]
	*f = frame{old: old, entries: slices.Clone(old.entries)}
	changes, err := w.findChanges(level, f.entries, off)
	if err != nil {
		return ref{}, err
	}
	refs := make([]ref, len(changes))
	for i, c := range changes {
		refs[i] = old.entries[c.slot].ref
	}
	children, err := w.table.nodes(w.ctx, level-1, refs...)
	if err != nil {
		return ref{}, err
	}
	for i, c := range changes {
		if level == 1 && c.sum == old.entries[c.slot].sum && !w.usesSparse(children[i]) {
			continue
		}
		f.slot = c.slot
		child, err := w.update(level-1, children[i], off+uint64(c.slot)*spans[level])
		if err != nil {
			return ref{}, err
		}
		if f.entries[c.slot] = (entry{ref: child, sum: c.sum}); level == fingerprintLevel {
			if err := w.checkpoint(level); err != nil {
				return ref{}, err
			}
		}
	}
	return w.storeNode(old, f.entries), nil
}

// findChanges clears the entries of holes, and returns the others unless they can be kept unseen.
func (w *writer) findChanges(level int, entries []entry, off uint64) (changes []change, err error) {
	data, more := redoubt.Extent{}, true
	for slot := range entries {
		e := redoubt.Extent{Off: off + uint64(slot)*spans[level], Len: spans[level]}.Intersect(redoubt.Extent{Len: w.disk.Size})
		if more && !e.Empty() && data.End() <= e.Off {
			if data, more, err = w.Source.NextData(w.disk.ID, e.Off); err != nil {
				return nil, err
			}
		}
		if !more || e.Empty() || !data.Overlaps(e) {
			entries[slot] = entry{}
			continue
		}
		c := change{slot: slot}
		if level <= fingerprintLevel {
			fingerprint, err := w.Source.Fingerprint(w.disk.ID, e)
			if err != nil {
				return nil, err
			}
			c.sum = keyedHash(w.a.blockKey, binary.LittleEndian.AppendUint64(fingerprint[:], e.Len))
			if c.sum == entries[slot].sum && len(w.sparse) == 0 {
				continue
			}
		}
		changes = append(changes, c)
	}
	return changes, context.Cause(w.ctx)
}

// updateLeaf reads a leaf's range from the source, and stores the blocks that the archive lacks.
func (w *writer) updateLeaf(old node, off uint64) (ref, error) {
	size := min(spans[1], w.disk.Size-off)
	clear(w.buffer[size:])
	if err := w.Source.ReadAt(w.disk.ID, w.buffer[:size], off); err != nil {
		return ref{}, err
	}
	if err := w.seedIndex(); err != nil {
		return ref{}, err
	}
	w.remember(old.entries)
	entries := make([]entry, len(old.entries))
	var fresh []int // the slots of new blocks, without repetitions
	for slot := range entries {
		block, e := w.buffer[slot*blockSize:][:blockSize], &entries[slot]
		if bytes.Equal(block, zeroBlock[:]) {
			continue
		}
		e.sum = keyedHash(w.a.blockKey, block)
		if was := old.entries[slot]; was.sum == e.sum && !w.inSparse(was.ref) {
			*e = was
		} else if known, ok := w.index.find(e.sum); ok {
			*e = known
		} else if !slices.ContainsFunc(fresh, func(i int) bool { return entries[i].sum == e.sum }) {
			fresh = append(fresh, slot)
		}
	}
	for slots := range slices.Chunk(fresh, chunkBlocks) {
		w.storeChunk(entries, slots)
	}
	w.read, w.stored = w.read+size, w.stored+uint64(len(fresh))*blockSize
	if w.Progress != nil {
		w.Progress(w.read, w.uploaded.Load())
	}
	return w.storeNode(old, entries), nil
}

// storeChunk stores blocks of the buffer as one blob, and completes all entries with their content.
func (w *writer) storeChunk(entries []entry, slots []int) {
	chunk := make([]byte, 0, len(slots)*blockSize)
	for _, slot := range slots {
		chunk = append(chunk, w.buffer[slot*blockSize:][:blockSize]...)
	}
	r := w.add(&w.chunks, chunk)
	for i, slot := range slots {
		e := entry{r, entries[slot].sum, uint8(i), uint8(len(slots))}
		w.index.add(e)
		for j := slot; j < len(entries); j++ {
			if entries[j].sum == e.sum {
				entries[j] = e
			}
		}
	}
}

// storeNode returns a node with these entries: the old one, a patch to its base, or a complete one.
func (w *writer) storeNode(old node, entries []entry) ref {
	if allEmpty(entries) {
		return ref{}
	}
	reusable := !old.self.empty() && !w.inSparse(old.base)
	if reusable && !w.inSparse(old.self) && slices.Equal(entries, old.entries) {
		return old.self
	}
	b, all := encodeNode(entries, ref{}, nil)
	if reusable {
		if patch, changed := encodeNode(entries, old.base, old.baseEntries); changed < all && changed <= patchLimit(old.base, all) {
			b = patch
		}
	}
	return w.add(&w.nodes, b)
}

// patchLimit returns the most records that a patch to base may have, for a node with n records.
// A patch repeats all changes since its base, so with one change for each point, the square root of
// 2n minimises the average size. The limit varies around that from node to node, because nodes that
// change at the same rate would otherwise all be rewritten by the same point.
func patchLimit(base ref, n int) int {
	spread := float64((base.Pack+base.Off)*0x9e3779b1) / (1 << 32) // a multiplicative hash, from 0 to 1
	return int(math.Sqrt(2*float64(n)) * (0.4 + spread))
}
