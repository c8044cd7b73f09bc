package archive

import (
	"errors"
)

const (
	// indexBlocks is the capacity of each half of a blockIndex: 1.5 GiB of data in about 20 MiB.
	indexBlocks = 400_000
	// seedAfter is how much new data makes it worth loading the parent's hashes.
	seedAfter = 1 << 20
)

// A blockIndex finds stored blocks by their hash. When it is full, it forgets its older half.
type blockIndex struct {
	recent, older map[digest]place
	seeded        bool
}

// A place is an entry without its hash.
type place struct {
	ref
	block, blocks uint8
}

func (x *blockIndex) add(e entry) {
	if x.recent == nil || len(x.recent) >= indexBlocks {
		x.recent, x.older = map[digest]place{}, x.recent
	}
	x.recent[e.sum] = place{e.ref, e.block, e.blocks}
}

func (x *blockIndex) find(sum digest) (entry, bool) {
	p, ok := x.recent[sum]
	if !ok {
		p, ok = x.older[sum]
	}
	return entry{p.ref, sum, p.block, p.blocks}, ok
}

// remember adds the blocks of a parent's leaf to the index, and returns their number.
func (w *writer) remember(entries []entry) (n int) {
	for _, e := range entries {
		if !e.empty() && !w.inSparse(e.ref) {
			w.index.add(e)
			n++
		}
	}
	return n
}

// seedIndex fills half of the index from the parent, so that copies of older data are found.
func (w *writer) seedIndex() error {
	if w.index.seeded || w.stored < seedAfter {
		return nil
	}
	w.index.seeded = true
	errFull, added := errors.New("full"), 0
	err := w.table.walk(w.ctx, rootLevel, w.parent.rootRefs(), func(level int, n node) error {
		if level == 0 {
			added += w.remember(n.entries)
		}
		if added >= indexBlocks {
			return errFull
		}
		return nil
	})
	if errors.Is(err, errFull) {
		return nil
	}
	return err
}

func (m *manifest) rootRefs() (refs []ref) {
	for _, d := range m.Disks {
		refs = append(refs, m.Roots[d.ID])
	}
	return refs
}
