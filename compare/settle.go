package compare

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

// settle compares the blocks of at most WindowChunks chunks with the newest
// position, several times if they are written to just then. It returns those
// that still are.
func (v *verification) settle(ctx context.Context, d redoubt.Disk, todo []Suspect, tries int) ([]Suspect, error) {
	for range tries {
		if len(todo) == 0 {
			return nil, nil
		}
		at, err := v.renew()
		if err != nil {
			return nil, err
		}
		if todo, err = v.look(ctx, d, todo, at); err != nil {
			return nil, err
		}
	}
	return todo, nil
}

// look compares blocks with the position in slotFresh. It returns those that
// were written to since.
func (v *verification) look(ctx context.Context, d redoubt.Disk, todo []Suspect, at redoubt.LSN) ([]Suspect, error) {
	agreed := make([]Sum, len(todo)) // the sum of the whole chunk, if this look can complete its comparison
	for i, s := range todo {
		nodes := allNodes
		if v.dirty[d.ID].has(s.Chunk) {
			nodes = s.Mask.nodes()
		}
		t, err := v.l.hashNodes(ctx, d, s.Chunk, nodes)
		if err != nil {
			return nil, err
		}
		if todo[i].Tree = t; s.Mask == whole(d.Size, s.Chunk) {
			agreed[i] = t.Sum
		} else if s.Tree != nil { // the other blocks were equal at the base
			agreed[i] = s.Tree.Sum
		}
	}
	differing, err := v.c.Differ(slotFresh, d.ID, todo)
	if err != nil {
		return nil, err
	}
	// Ask for the writes only now: a server that is a replica applies them while it hashes.
	moving, err := v.writtenSince(at, d, todo)
	if err != nil {
		return nil, err
	}
	var left []Suspect
	for i, s := range todo {
		again := Suspect{Chunk: s.Chunk}
		for k := range s.Mask {
			again.Mask[k] = s.Mask[k] & moving[i][k]
			differing[i][k] &^= moving[i][k]
		}
		if !again.Mask.Empty() {
			left = append(left, again)
		}
		if !differing[i].Empty() {
			v.differ(d, s.Chunk, differing[i])
		} else if v.o.Witness != nil && moving[i].Empty() && !agreed[i].IsZero() {
			v.o.Witness.Agree(d, s.Chunk, agreed[i])
		}
	}
	return left, nil
}

// writtenSince returns, for each chunk of todo, the blocks that were written after at.
func (v *verification) writtenSince(at redoubt.LSN, d redoubt.Disk, todo []Suspect) ([]Mask, error) {
	place := map[uint64]int{}
	for i := range todo {
		place[todo[i].Chunk] = i
	}
	moving := make([]Mask, len(todo))
	_, err := v.o.Writes.Since(at, func(disk redoubt.DiskID, e redoubt.Extent) {
		if disk != d.ID {
			return
		}
		for c := e.Off / ChunkSize; c*ChunkSize < e.End(); c++ {
			if i, ok := place[c]; ok {
				moving[i].Add(c, e)
			}
		}
	})
	return moving, err
}

// differ records the blocks of a chunk that differ.
func (v *verification) differ(d redoubt.Disk, chunk uint64, blocks Mask) {
	if v.o.Witness != nil {
		switch v.o.Witness.Changed(d, chunk) {
		case Local:
			v.rec.ChangedLocally += blocks.Count()
		case Remote:
			v.rec.ChangedRemotely += blocks.Count()
		}
	}
	blocks.each(d, chunk, func(x DiskExtent) {
		v.rec.differ(x.Disk, x.Extent)
		if v.o.OnDiffer != nil {
			v.o.OnDiffer(x)
		}
	})
}

// keep puts blocks off to the end.
func (v *verification) keep(d redoubt.Disk, left []Suspect) {
	for _, s := range left {
		v.rec.Moved += s.Mask.Count()
		if v.kept >= maxLater {
			v.rec.Unsettled += s.Mask.Count()
			continue
		}
		v.later[d.ID][s.Chunk] = s.Mask
		v.kept++
	}
}
