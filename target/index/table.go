package index

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
)

// spot is where a run lies. There is one for every few segments of the history,
// so it is small; the rest is in the run's header.
type spot struct {
	file    uint32 // 0: there is none
	sector  uint32 // of 512 bytes, in the file
	entries uint32 // at most; more are counted as that
}

// weight is about the bytes that the run takes, for comparing files.
func (p spot) weight() uint64 { return runWeight + entryWeight*uint64(p.entries) }

const (
	runWeight   = 768
	entryWeight = 16
)

const (
	maxNumber = 1<<32 - 1 // of a file, and of a sector in it
	maxStart  = 1 << 40   // ordinals of a series
)

func (r *run) spot() spot {
	return spot{uint32(r.file), uint32(r.off / sector), uint32(min(r.entries, maxNumber))}
}

// fits reports whether a spot can name the run.
func (r *run) fits() bool {
	return r.file > 0 && r.file <= maxNumber && r.off%sector == 0 && r.off/sector <= maxNumber && r.start < maxStart && r.count < maxStart
}

// known is a run as the table has it.
type known struct {
	runKey
	spot
}

func (k known) there() bool { return k.file != 0 }

// table says where the runs of all series lie. It is divided into pages, so that the runs of
// segments that are gone take no memory.
type table struct {
	by      map[Series]map[pageKey]*page
	fanBits int
	runs    int
	entries uint64
}

const pageLen = 128

// pageKey names pageLen consecutive runs of one size.
type pageKey struct{ size, number uint64 }

type page struct {
	spots [pageLen]spot
	used  int
}

func newTable(fanBits int) table { return table{by: map[Series]map[pageKey]*page{}, fanBits: fanBits} }

func (k runKey) page() pageKey { return pageKey{k.count, k.start / k.count / pageLen} }

func (t *table) get(k runKey) known {
	if p := t.by[k.Series][k.page()]; p != nil {
		return known{k, p.spots[k.start/k.count%pageLen]}
	}
	return known{runKey: k}
}

// gap returns the first start at or after from at which no run of that size is
// known.
func (t *table) gap(s Series, size, from uint64) uint64 {
	at := from - from%size
	for t.get(runKey{s, at, size}).there() {
		at += size
	}
	return at
}

// set enters a run, or with a zero spot takes it out. Runs of sizes that are not in use are left
// out: merges would never find them.
func (t *table) set(k runKey, s spot) {
	if n := bits.TrailingZeros64(k.count); k.count != 1<<n || n == 0 || n%t.fanBits != 0 || k.start%k.count != 0 {
		return
	}
	pages := t.by[k.Series]
	if pages == nil {
		pages = map[pageKey]*page{}
		t.by[k.Series] = pages
	}
	p := pages[k.page()]
	if p == nil {
		p = &page{}
		pages[k.page()] = p
	}
	old := &p.spots[k.start/k.count%pageLen]
	if old.file != 0 {
		t.runs, t.entries, p.used = t.runs-1, t.entries-uint64(old.entries), p.used-1
	}
	if s.file != 0 {
		t.runs, t.entries, p.used = t.runs+1, t.entries+uint64(s.entries), p.used+1
	}
	if *old = s; p.used == 0 {
		delete(pages, k.page())
	}
}

// pages lists the pages of a series, by the size of their runs and then in order.
func (t *table) pages(s Series) []pageKey {
	return slices.SortedFunc(maps.Keys(t.by[s]), func(a, b pageKey) int {
		return cmp.Or(cmp.Compare(a.size, b.size), cmp.Compare(a.number, b.number))
	})
}

// each calls fn for the runs of a page, which fn may take out.
func (t *table) each(s Series, k pageKey, fn func(known)) {
	p := t.by[s][k]
	for i := 0; p != nil && i < pageLen; i++ {
		if p.spots[i].file != 0 {
			fn(known{runKey{s, (k.number*pageLen + uint64(i)) * k.size, k.size}, p.spots[i]})
		}
	}
}

// forget takes out the runs of the series that match accepts, and reports
// whether there were any.
func (t *table) forget(match func(Series) bool) bool {
	before := t.runs
	for s := range t.by {
		if !match(s) {
			continue
		}
		for _, k := range t.pages(s) {
			t.each(s, k, func(run known) { t.set(run.runKey, spot{}) })
		}
		delete(t.by, s)
	}
	return t.runs < before
}

// all returns every run.
func (t *table) all() []known {
	out := make([]known, 0, t.runs)
	for s := range t.by {
		for _, k := range t.pages(s) {
			t.each(s, k, func(run known) { out = append(out, run) })
		}
	}
	return out
}

// header returns what the run's own header says, from memory or the disk. It
// returns ErrCorrupt if that is not the run's.
func (x *Index) header(k known) (*run, error) {
	if x.Count(k.Series) < k.start+k.count { // its tag cannot be checked yet, so it is not kept
		return x.readHeader(k)
	}
	return x.headers.Load(k.spot, func() (*run, int64, error) {
		r, err := x.readHeader(k)
		return r, headerBytes, err
	})
}

// headerBytes is what a header takes in memory.
const headerBytes = 320

func (x *Index) readHeader(k known) (*run, error) {
	b := make([]byte, sector)
	off := int64(k.sector) * sector
	if err := x.readAt(uint64(k.file), b, off); err != nil {
		return nil, err
	}
	r := &run{Series: k.Series}
	if _, err := r.decode(b); err != nil {
		return nil, err
	}
	if (runKey{r.Series, r.start, r.count}) != k.runKey || r.file != uint64(k.file) || r.off != off {
		return nil, corrupt("the index section at this offset is not the expected one")
	}
	if tag := x.tag(r.Series, r.start+r.count-1); tag != 0 && r.tag != 0 && tag != r.tag {
		return nil, corrupt("this part of the index is out of date: it was built before the catalog was restored from a backup, and does not match the writes that are stored now")
	}
	return r, nil
}

func (x *Index) tag(s Series, ordinal uint64) uint32 {
	if x.o.Tag == nil {
		return 0
	}
	return x.o.Tag(s, ordinal)
}

// streamOf is stream for a run of which only the place is known.
func (x *Index) streamOf(k known) stream {
	var s stream
	return func() (flat, bool, error) {
		if s == nil {
			r, err := x.header(k)
			if err != nil {
				return flat{}, false, err
			}
			s = x.stream(r)
		}
		return s()
	}
}

// drop forgets a run that was found rotten, and has it built again.
func (x *Index) drop(k known, reason error) {
	x.mu.Lock()
	if x.runs.get(k.runKey) == k {
		x.headers.Remove(k.spot)
		x.runs.set(k.runKey, spot{})
		x.gen++
		if s := x.series[k.Series]; s != nil {
			s.next[k.count] = min(s.next[k.count], k.start)
		}
		x.o.Logger.Error("an index section is damaged; rebuilding it", "group", k.Group, "epoch", k.Epoch, "first", k.start, "count", k.count, "err", reason)
	}
	x.mu.Unlock()
	x.poke()
}
