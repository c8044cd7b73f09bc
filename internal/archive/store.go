package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/redoubt-dr/redoubt/target/cache"
)

const (
	pagePacks = 4096     // the most packs in a page of the pack table
	maxGap    = 32 << 10 // unwanted bytes between two blobs that one request may read
	maxRange  = 4 << 20  // bytes after which a request takes no further blobs
)

// A pack is a row of the pack table.
type pack struct {
	object
	Number uint32 `json:"number"`
	Size   uint32 `json:"size"`
	Sparse bool   `json:"sparse,omitempty"` // mostly dead at the last renewal
	Sum    string `json:"sum,omitempty"`    // see packSum
}

// A page is an object with consecutive rows of the pack table.
type page struct {
	object
	Size  int64  `json:"size"`
	First uint32 `json:"first"` // the number of its first pack
	Count int    `json:"count"`
}

// A store reads the blobs of one point, through caches of limited size.
type store struct {
	a      *Archive
	pages  []page
	tables *cache.Cache[object, []pack]
	cache  *cache.Cache[ref, []byte]
	lost   *losses // nil unless damage is skipped
}

func (a *Archive) newStore(pages []page, cacheBytes int64) *store {
	return &store{a, pages, cache.New[object, []pack](16 << 20), cache.New[ref, []byte](cacheBytes), nil}
}

// read passes the bytes from off to end of an object to open, which must authenticate them.
func (s *store) read(ctx context.Context, o object, off, end int64, open func([]byte) error) error {
	if s.lost != nil {
		return s.lost.read(ctx, s.a.bucket, objectRange{o, off, end}, open)
	}
	return s.a.bucket.read(ctx, o, off, end-off, open)
}

func (s *store) packs(ctx context.Context, p page) ([]pack, error) {
	return s.tables.Load(p.object, func() (packs []pack, _ int64, err error) {
		var text []byte
		err = s.read(ctx, p.object, int64(len(header)), p.Size, func(blob []byte) (err error) {
			text, err = s.a.openBlob(s.a.objectKey(p.Name), uint32(len(header)), blob)
			return err
		})
		if err == nil && json.Unmarshal(text, &packs) != nil {
			err = damaged("the pack table %s is invalid", p.Name)
		}
		return packs, int64(len(text)), err
	})
}

// eachPack calls fn for the rows of the pack table, in order.
func (s *store) eachPack(ctx context.Context, fn func(pack) error) error {
	for _, page := range s.pages {
		packs, err := s.packs(ctx, page)
		if err != nil {
			return err
		}
		for _, p := range packs {
			if err := fn(p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *store) pack(ctx context.Context, number uint32) (pack, error) {
	if i := sort.Search(len(s.pages), func(i int) bool { return s.pages[i].First > number }); i > 0 {
		packs, err := s.packs(ctx, s.pages[i-1])
		if err != nil {
			return pack{}, err
		}
		if j, ok := slices.BinarySearchFunc(packs, number, func(p pack, n uint32) int { return cmp.Compare(p.Number, n) }); ok {
			return packs[j], nil
		}
	}
	return pack{}, damaged("the pack table lacks pack %d", number)
}

func (r ref) end() int64 { return int64(r.Off) + int64(r.Len) }

// blobs returns the content of blobs. It reads neighbours with one request, and shares the requests
// of concurrent callers. The results must not be changed.
func (s *store) blobs(ctx context.Context, refs []ref) (map[ref][]byte, error) {
	refs = slices.DeleteFunc(slices.Clone(refs), ref.empty)
	slices.SortFunc(refs, func(a, b ref) int { return cmp.Or(cmp.Compare(a.Pack, b.Pack), cmp.Compare(a.Off, b.Off)) })
	var mine, others []ref
	var lands []func([]byte, int64, error)
	for _, r := range slices.Compact(refs) {
		if land := s.cache.Ahead(r); land != nil {
			mine, lands = append(mine, r), append(lands, land)
		} else {
			others = append(others, r)
		}
	}
	fetched := make([][]byte, len(mine))
	requests, requestCtx := errgroup.WithContext(ctx)
	requests.SetLimit(parallelRequests)
	for next := 0; next < len(mine); {
		from, to := next, next+neighbours(mine[next:])
		next = to
		requests.Go(func() error {
			err := s.fetch(requestCtx, mine[from:to], fetched[from:to])
			for i := from; i < to; i++ {
				lands[i](fetched[i], cachedSize(fetched[i]), err)
			}
			return err
		})
	}
	if err := requests.Wait(); err != nil {
		return nil, err
	}
	found := make(map[ref][]byte, len(mine)+len(others))
	for i, r := range mine {
		found[r] = fetched[i]
	}
	for _, r := range others {
		b, err := s.cache.Load(r, func() ([]byte, int64, error) {
			var one [1][]byte
			err := s.fetch(ctx, []ref{r}, one[:])
			return one[0], cachedSize(one[0]), err
		})
		if err != nil {
			return nil, err
		}
		found[r] = b
	}
	return found, nil
}

// cachedSize includes the cache's own memory for an item.
func cachedSize(b []byte) int64 { return int64(cap(b)) + 160 }

// neighbours returns how many of the sorted refs one request reads.
func neighbours(refs []ref) int {
	for n := 1; n < len(refs); n++ {
		gap := int64(refs[n].Off) - refs[n-1].end()
		if refs[n].Pack != refs[0].Pack || gap < 0 || gap > maxGap || refs[n].end()-int64(refs[0].Off) > maxRange {
			return n
		}
	}
	return len(refs)
}

// fetch reads neighbouring blobs into out.
func (s *store) fetch(ctx context.Context, refs []ref, out [][]byte) error {
	p, err := s.pack(ctx, refs[0].Pack)
	if err != nil {
		return err
	}
	start, end := int64(refs[0].Off), refs[len(refs)-1].end()
	if end > int64(p.Size) || end-start > maxBlob {
		return damaged("the block map points beyond the end of %s", p.Name)
	}
	key := s.a.objectKey(p.Name)
	return s.read(ctx, p.object, start, end, func(data []byte) (err error) {
		for i, r := range refs {
			if out[i], err = s.a.openBlob(key, r.Off, data[int64(r.Off)-start:][:r.Len]); err != nil {
				return fmt.Errorf("read %s: %w", p.Name, err)
			}
			if len(out[i]) > chunkBlocks*blockSize {
				return damaged("%s contains a blob of %d bytes", p.Name, len(out[i]))
			}
		}
		return nil
	})
}

// nodes returns nodes of one level. An empty ref gives a node without content.
func (s *store) nodes(ctx context.Context, level int, refs ...ref) ([]node, error) {
	blobs, err := s.blobs(ctx, refs)
	if err != nil {
		return nil, err
	}
	var baseRefs []ref
	for _, b := range blobs {
		baseRefs = append(baseRefs, baseOf(b))
	}
	bases, err := s.blobs(ctx, baseRefs)
	if err != nil {
		return nil, err
	}
	nodes := make([]node, len(refs))
	for i, r := range refs {
		if nodes[i], err = decodeNode(level, r, blobs[r], bases[baseOf(blobs[r])]); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// entries returns those entries of one level of a tree that cover the bytes from off to end.
func (s *store) entries(ctx context.Context, root ref, level int, off, end uint64) ([]entry, error) {
	if level > rootLevel {
		return []entry{{ref: root}}, nil
	}
	parents, err := s.entries(ctx, root, level+1, off, end)
	if err != nil {
		return nil, err
	}
	nodes, err := s.nodes(ctx, level, refsOf(parents)...)
	if err != nil {
		return nil, err
	}
	entries := nodes[0].entries
	for _, n := range nodes[1:] {
		entries = append(entries, n.entries...)
	}
	first, last := off/spans[level], (end-1)/spans[level]
	return entries[first%uint64(fanout(level)):][:last-first+1], nil
}

// walk calls fn for the given nodes and all nodes below them.
func (s *store) walk(ctx context.Context, level int, refs []ref, fn func(level int, n node) error) error {
	nodes, err := s.nodes(ctx, level, slices.DeleteFunc(refs, ref.empty)...)
	for _, n := range nodes {
		if err = fn(level, n); err == nil && level > 0 {
			err = s.walk(ctx, level-1, refsOf(n.entries), fn)
		}
		if err != nil {
			break
		}
	}
	return err
}
