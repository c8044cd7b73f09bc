package blockdev

import (
	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/journal"
)

// record is a write as the journal has it. It never changes.
type record struct {
	disk   *disk
	extent redoubt.Extent
	place  journal.Place // without a length: zeros
	lsn    redoubt.LSN
	at     int64 // when it came, of the group's clock
}

// weight is what the write has cost while it was in memory.
func (r *record) weight() int64 { return pieceCost + int64(r.place.Len()) }

// backlog is the writes that are neither in memory nor in the backings: the
// disks' deferred layers refer to the journal for them. All of them are durable
// there, and so is whatever has overwritten them in these layers. Only the applier
// changes it, under Group.mu.
type backlog struct {
	records []*record // oldest first
	bytes   int64     // their weight
	memory  int64     // bytes that they and their pieces take
}

// Memory of a record with its place in the list, and of a piece in a leaf that
// is half full, in bytes.
const (
	recordMemory = 80
	pieceMemory  = 112
)

func (b *backlog) empty() bool { return len(b.records) == 0 }

// push adds records and returns their weight.
func (b *backlog) push(rs ...*record) (weight int64) {
	for _, r := range rs {
		weight += r.weight()
	}
	b.records, b.bytes = append(b.records, rs...), b.bytes+weight
	return weight
}

// oldest returns as few of the first records as have that weight, or all.
func (b *backlog) oldest(least int64) (rs []*record, weight int64) {
	n := 0
	for ; n < len(b.records) && weight < least; n++ {
		weight += b.records[n].weight()
	}
	return b.records[:n], weight
}

// pop forgets what oldest has returned.
func (b *backlog) pop(rs []*record, weight int64) {
	clear(rs)
	b.records, b.bytes = b.records[len(rs):], b.bytes-weight
	if b.empty() {
		b.records = nil
	}
}

// since returns when the oldest write came, 0 if there is none.
func (b *backlog) since() int64 {
	if b.empty() {
		return 0
	}
	return b.records[0].at
}

// account follows a change of the backlog. The written mark stays below its
// oldest record, and the applied mark with it: so the journal keeps every segment
// that a piece refers to. The applier calls it, with g.mu held.
func (g *Group) account() {
	b := &g.backlog
	g.written, b.memory = g.settled, 0
	if b.empty() {
		return
	}
	g.written, b.memory = b.records[0].lsn-1, int64(len(b.records))*recordMemory
	for _, v := range g.volumes() {
		b.memory += int64(v.disk.deferred.n) * pieceMemory
	}
}

// writeBehind is after how many destaged bytes their write-back begins, so that
// the disk works while the next ones are copied.
const writeBehind = 8 << 20

// destage copies the oldest stride of the backlog from the journal to the
// backings, but for what was overwritten since or can be skipped. It does not run beside a round.
func (g *Group) destage() (err error) {
	g.mu.Lock()
	rs, weight := g.backlog.oldest(g.room.stride)
	sustained := g.deferring()
	g.mu.Unlock()
	ps := piecesOf(rs)
	rest := g.skip(ps)
	if sustained {
		if rest, err = g.destageDirect(rest); err != nil {
			return err
		}
	}
	if err := g.destageCached(rest); err != nil {
		return err
	}
	g.passGates() // who has asked a backing for its holes too early still finds the pieces
	for _, p := range ps {
		d := p.rec.disk
		d.mu.Lock()
		d.deferred.remove(p.off, p.end)
		d.mu.Unlock()
	}
	g.passGates() // who has found a piece has read it: its segment may go

	g.mu.Lock()
	defer g.mu.Unlock()
	g.since.destaged(g.backlog.since())
	g.backlog.pop(rs, weight)
	g.unsynced += weight
	g.account()
	g.wake()
	return nil
}

// destageCached writes deferred pieces through the cache. Those of a record are neighbours in ps.
func (g *Group) destageCached(ps []piece) error {
	buf := slab.Get(redoubt.MaxWriteData)
	defer slab.Put(buf)
	dirty := 0
	for len(ps) > 0 {
		r, n := ps[0].rec, 1
		for n < len(ps) && ps[n].rec == r {
			n++
		}
		if err := r.disk.destage(ps[:n], buf); err != nil {
			return err
		}
		// Small writes are better merged by the page cache.
		if e, ok := r.disk.backing.(eagerWriter); ok && r.place.Len() >= g.o.LargeWrite {
			if dirty += r.place.Len(); dirty >= writeBehind {
				e.StartWriteBack()
				dirty = 0
			}
		}
		ps = ps[n:]
	}
	return nil
}

func (g *Group) passGates() {
	for _, v := range g.volumes() {
		v.disk.gate.pass()
	}
}

// piecesOf returns the deferred pieces that are left of records, in their order.
func piecesOf(rs []*record) (ps []piece) {
	for _, r := range rs {
		r.disk.deferred.walk(r.extent, func(p piece) bool {
			if p.rec == r {
				ps = append(ps, p)
			}
			return true
		})
	}
	return ps
}

// destage writes deferred pieces of one record to the backing, through buf.
func (d *disk) destage(ps []piece, buf []byte) (err error) {
	r := ps[0].rec
	if n := r.place.Len(); n > 0 {
		if err := d.journal.ReadPlace(r.place, buf[:n]); err != nil {
			return err
		}
	}
	for _, p := range ps {
		if p.zeros() {
			err = d.zero(redoubt.Extent{Off: p.off, Len: p.end - p.off}, p.punch)
		} else {
			err = d.group.retryWhileFull(func() error { return d.backing.WriteAt(p.of(buf), p.off) })
			d.count.applied.Add(p.end - p.off)
		}
		d.count.appliedCalls.Add(1)
		if err != nil {
			return err
		}
	}
	d.touched.Store(true)
	return nil
}

// sink lays the frozen layer over the deferred one. With deferring its large
// writes stay there, without their data; the rest is in the backing, and nothing
// older may hide it.
func (d *disk) sink(deferring bool) {
	if d.frozen.empty() || d.deferred.empty() && !deferring {
		return
	}
	for _, leaf := range d.frozen.leaves {
		d.mu.Lock()
		for _, p := range leaf {
			if deferring && p.rec != nil {
				p.data = nil
				d.deferred.put(p)
			} else {
				d.deferred.remove(p.off, p.end)
			}
		}
		d.mu.Unlock()
	}
}

// locate divides gaps into deferred pieces and what only the backing has. The
// caller holds d.mu.
func (d *disk) locate(gaps []redoubt.Extent) (ps []piece, rest []redoubt.Extent) {
	if d.deferred.empty() {
		return nil, gaps
	}
	for _, g := range gaps {
		rest = d.deferred.cover(g, rest, func(p piece) { ps = append(ps, p) })
	}
	return ps, rest
}

// fetch reads deferred pieces from the journal into p, which lies at off. A
// record is read as a whole, because its checksum is of the whole.
func (d *disk) fetch(p []byte, off uint64, ps []piece) error {
	buf := slab.Get(redoubt.MaxWriteData)
	defer slab.Put(buf)
	var have *record // in buf
	for _, q := range ps {
		var err error
		switch dst, place := p[q.off-off:q.end-off], q.rec.place; {
		case q.zeros():
			clear(dst)
		case len(dst) == place.Len():
			err = d.journal.ReadPlace(place, dst)
		default:
			if q.rec != have {
				have, err = q.rec, d.journal.ReadPlace(place, buf[:place.Len()])
			}
			copy(dst, q.of(buf))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
