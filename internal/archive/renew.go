package archive

import (
	"cmp"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"
)

// sparseRatio is how many times larger than its live blobs a pack may be.
const sparseRatio = 4

// findSparse notes the packs that the last renewal found mostly dead.
func (w *writer) findSparse() error {
	return w.table.eachPack(w.ctx, func(p pack) error {
		if p.Sparse {
			w.sparse[p.Number] = true
		}
		return nil
	})
}

func (w *writer) inSparse(r ref) bool { return !r.empty() && w.sparse[r.Pack] }

func (w *writer) usesSparse(leaf node) bool {
	return w.inSparse(leaf.self) || w.inSparse(leaf.base) || slices.ContainsFunc(leaf.entries, func(e entry) bool { return w.inSparse(e.ref) })
}

// liveBytes returns how much of each pack the new point uses. Unused packs are absent.
func (w *writer) liveBytes() (map[uint32]uint64, error) {
	live := map[uint32]uint64{}
	return live, w.table.walk(w.ctx, rootLevel, slices.Collect(maps.Values(w.roots)), func(level int, n node) error {
		if live[n.self.Pack] += uint64(n.self.Len); n.base != n.self {
			live[n.base.Pack] += uint64(n.base.Len)
		}
		for _, e := range n.entries {
			if level == 0 && !e.empty() {
				live[e.Pack] += uint64(e.Len / uint32(max(1, e.blocks)))
			}
		}
		return nil
	})
}

// renew extends the locks of the packs that the new point uses, and gives it a table of only those.
func (w *writer) renew() error {
	live, err := w.liveBytes()
	if err != nil {
		return err
	}
	var pages []page
	var rows []pack
	extensions, ctx := errgroup.WithContext(w.ctx)
	extensions.SetLimit(parallelRequests)
	err = w.table.eachPack(ctx, func(p pack) (err error) {
		used, ok := live[p.Number]
		if !ok {
			return nil
		}
		if p.Number < w.parent.NextPack {
			extensions.Go(func() error { return w.a.bucket.extend(ctx, p.object, w.until) })
		}
		row := p
		row.Sparse = used*sparseRatio < uint64(p.Size)
		if rows = append(rows, row); len(rows) == pagePacks {
			pages, err = w.appendPages(pages, rows)
			rows = nil
		}
		return err
	})
	if err := cmp.Or(extensions.Wait(), err); err != nil {
		return err
	}
	w.table.pages, err = w.appendPages(pages, rows)
	return err
}
