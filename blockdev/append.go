package blockdev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// pieceCost is what a write costs in memory beyond its data, in bytes, roughly.
const pieceCost = 224

// fullPoll is how often a writer that found the journal full looks again: the
// journal trims when the secondary acknowledges, of which the group hears nothing.
const fullPoll = 5 * time.Millisecond

// submission is a run of writes that enter the group's order together.
type submission struct {
	ws []redoubt.Write
	// prepare, if not nil, completes ws from the disks' content. It runs inside
	// the order, perhaps several times.
	prepare func([]redoubt.Write) error
	replica bool // keep LSN and time, of epoch
	epoch   redoubt.Epoch
	control bool            // allowed while clients may not write
	ctx     context.Context // ends waiting for room; nil: it never ends
}

// quit is closed when waiting makes no sense any more.
func (s *submission) quit() <-chan struct{} {
	if s.ctx == nil {
		return nil
	}
	return s.ctx.Done()
}

// submit puts the writes into the journal and over the disks. The data of ws is
// kept until it is applied, and must not change until then. On an error nothing
// was journaled.
func (g *Group) submit(s submission) error {
	var need int64
	for i := range s.ws {
		need += cost(&s.ws[i])
	}
	err := g.enter(s, need)
	if fromClient := !s.replica && !s.control; err == nil && fromClient && g.o.AfterWrite != nil {
		g.o.AfterWrite(cmp.Or(s.ctx, context.Background()), s.ws[len(s.ws)-1].LSN, need)
	}
	return err
}

// enter is submit without AfterWrite, for writes that need so many bytes of memory.
func (g *Group) enter(s submission, need int64) error {
	var giveUp <-chan time.Time
	var lag redoubt.LSN
	var delay time.Duration
	defer func() { pause(delay, s.quit()) }() // outside of the order
	g.mu.Lock()
	defer g.mu.Unlock()
	for {
		if err := g.admit(&s, need); err != nil {
			return err
		}
		if s.prepare != nil {
			if err := s.prepare(s.ws); err != nil {
				return err
			}
		}
		var err error
		if s.replica {
			err = g.j.AppendReplica(s.epoch, s.ws)
		} else {
			g.places = slices.Grow(g.places[:0], len(s.ws))[:len(s.ws)]
			err = g.j.AppendPlaced(s.ws, g.places)
		}
		if err == nil {
			break
		}
		if !errors.Is(err, redoubt.ErrJournalFull) {
			return err
		}
		if g.o.OnFull != nil {
			g.o.OnFull()
		}
		if giveUp == nil {
			lag = g.head // what of the journal only waits for our own disks
			t := time.NewTimer(g.o.FullWait)
			defer t.Stop()
			giveUp = t.C
		}
		if g.applied < lag && g.failed == nil && g.space.err == nil {
			if !g.waitFull(nil, s.quit()) {
				return err
			}
			continue
		}
		if !g.waitFull(giveUp, s.quit()) {
			return err
		}
	}
	var large int64
	for i := range s.ws {
		w := &s.ws[i]
		var r *record
		if d := g.byID(w.Disk); d != nil {
			d.count.wrote(w)
			if isLarge := w.Kind == redoubt.KindWrite && len(w.Data) >= g.o.LargeWrite; isLarge && g.room.limit > 0 && !s.replica {
				r = &record{disk: d, extent: w.Extent, place: g.places[i], lsn: w.LSN, at: max(1, g.clock())}
				g.large, large = append(g.large, r), large+int64(len(w.Data))
			}
		}
		g.insert(w, r)
	}
	if large > 0 {
		delay = g.arrived(large)
	}
	burstRoundDue := large > 0 && g.active >= burstRound && g.deferring()
	if burstRoundDue || g.active >= g.o.MemoryLimit/4 {
		g.kickApplier()
	}
	return nil
}

// admit returns when there is memory for need more bytes, or an error if the
// submission is not allowed. The caller holds g.mu, which is let go in between.
func (g *Group) admit(s *submission, need int64) error {
	var fullSince time.Time
	for {
		switch {
		case g.closed:
			return &redoubt.Error{Op: "write", Err: redoubt.ErrClosed}
		case g.failed != nil:
			return g.failed
		case s.replica && g.space.err != nil: // the sender keeps the writes
			return g.space.err
		case g.readOnly != nil && !s.replica && !s.control:
			return g.readOnly
		case !s.replica && !s.control && g.expired():
			return g.expiry.err
		case !s.replica && !s.control && g.inDoubt(): // until the expiry is set anew
		case !s.replica && !s.control && g.removed(s.ws):
			return &redoubt.Error{Op: "write", Err: redoubt.ErrNotFound, Hint: "the disk was removed from its group"}
		case g.stopped > 0:
		case g.holds > 0 && !s.replica && !s.control:
		case g.used == 0 || g.memory()+need <= g.o.MemoryLimit:
			return nil
		case g.space.err != nil: // each attempt to write wakes this loop
			if fullSince.IsZero() {
				fullSince = time.Now()
			}
			if time.Since(fullSince) >= g.o.FullWait {
				return g.space.err
			}
		default:
			g.kickApplier()
		}
		g.waiting++
		changed := g.changed
		g.mu.Unlock()
		var err error
		select {
		case <-changed:
		case <-s.quit():
			err = &redoubt.Error{Op: "wait for memory", Err: s.ctx.Err()}
		}
		g.mu.Lock()
		g.waiting--
		if err != nil {
			return err
		}
	}
}

// memory returns the bytes that count against MemoryLimit. The caller holds g.mu.
func (g *Group) memory() int64 { return g.used + g.backlog.memory + g.batches }

// waitFull waits until the journal may have room, or reports false at giveUp.
// The caller holds g.mu, which is let go in between.
func (g *Group) waitFull(giveUp <-chan time.Time, quit <-chan struct{}) bool {
	g.hurry() // perhaps our own lag holds the segments
	g.kickApplier()
	g.kickSyncer()
	g.waiting++
	changed := g.changed
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		g.waiting--
	}()
	poll := time.NewTimer(fullPoll)
	defer poll.Stop()
	select {
	case <-changed:
	case <-poll.C:
	case <-giveUp:
		return false
	case <-quit:
		return false
	}
	return true
}

// insert lays a journaled write over its disk. The caller holds g.mu.
func (g *Group) insert(w *redoubt.Write, r *record) {
	if g.o.OnRecord != nil {
		g.o.OnRecord(w)
	}
	g.head = w.LSN
	g.recent.add(w)
	if g.since.active == 0 {
		g.since.active = max(1, g.clock())
		g.arrival.Ring()
	}
	d := g.byID(w.Disk)
	n := cost(w)
	if d == nil || n == 0 {
		return
	}
	d.put(w, r)
	g.active += n
	g.used += n
}

// cost is the memory that w holds until it is applied, in bytes.
func cost(w *redoubt.Write) int64 {
	if changes(w.Kind, len(w.Data)) {
		return pieceCost + int64(len(w.Data))
	}
	return 0
}

// changes reports whether a record with that many bytes of data changes its disk.
func changes(k redoubt.Kind, data int) bool {
	return k == redoubt.KindWrite || k.Zeroes() || k == redoubt.KindCopy && data > 0
}

// check tells whether w, which comes from the journal or from the other site with
// that many bytes of data, fits its disk.
func (g *Group) check(w *redoubt.Write, data int) error {
	if !w.Kind.Valid() {
		return &redoubt.Error{Op: "accept the write", Object: w.LSN.String(), Err: fmt.Errorf("the record type is unknown (%s): %w", w.Kind, redoubt.ErrInvalid)}
	}
	if w.Kind.Shapes() {
		return g.checkShape(w, data)
	}
	if w.Kind == redoubt.KindBaseline || w.Kind == redoubt.KindBookmark {
		return nil
	}
	if _, err := g.disk("accept the write", w.Disk, w.Extent); err != nil {
		return err
	}
	if (w.Kind == redoubt.KindWrite || data > 0) && uint64(data) != w.Extent.Len {
		return &redoubt.Error{Op: "accept the write", Object: w.LSN.String(),
			Err: fmt.Errorf("%d bytes of data do not match the disk range %s: %w", data, w.Extent, redoubt.ErrInvalid)}
	}
	return nil
}

// replicaBatch bounds the data that Replicate gives to the journal at once.
const replicaBatch = largeChunk

// Replicate takes writes that another writer ordered: they keep LSN and time,
// continue the journal's head and belong to epoch e. Data is copied. A copy
// record with data is applied like a write, one without changes nothing; the
// parts of one copied extent may share an LSN. It is allowed while clients may not write. On an error a prefix of ws may have been
// taken: the journal's head says how much.
func (g *Group) Replicate(e redoubt.Epoch, ws []redoubt.Write) error {
	for i := range ws {
		if err := g.check(&ws[i], len(ws[i].Data)); err != nil {
			return err
		}
	}
	for len(ws) > 0 {
		n, bytes := 0, 0
		for n < len(ws) && (n == 0 || ws[n].LSN == ws[n-1].LSN || n < batchWrites && bytes+len(ws[n].Data) <= replicaBatch) {
			bytes += len(ws[n].Data)
			n++
		}
		if err := g.replicateBatch(e, slices.Clone(ws[:n]), bytes); err != nil {
			return err
		}
		ws = ws[n:]
	}
	return nil
}

// replicateBatch replaces the data of ws, which has that many bytes, with a copy and submits them.
// Only a batch that nearly fills a chunk gets one, because MemoryLimit counts just the data.
func (g *Group) replicateBatch(e redoubt.Epoch, ws []redoubt.Write, bytes int) error {
	var c *chunk
	if bytes > largeChunk/4*3 && bytes <= largeChunk {
		c = g.chunks.get()
		defer g.chunks.retire(c)
	} else {
		c = &chunk{b: make([]byte, bytes)}
	}
	rest := c.b
	for i := range ws {
		if n := copy(rest, ws[i].Data); n > 0 {
			ws[i].Data, rest = rest[:n:n], rest[n:]
		}
	}
	err := g.submit(submission{ws: ws, replica: true, epoch: e})
	if err == nil {
		c.last = ws[len(ws)-1].LSN
	}
	return err
}

// AppendControl puts records that change no disk (KindCopy, KindBaseline,
// KindBookmark, what shapes a disk) into the order; it fills in their LSN and Time. It is allowed
// while clients may not write, so that a quiesced group can be marked.
func (g *Group) AppendControl(ws []redoubt.Write) error {
	for i := range ws {
		w := &ws[i]
		if changes(w.Kind, len(w.Data)) {
			return &redoubt.Error{Op: "append control record", Object: w.Kind.String(), Err: redoubt.ErrInvalid}
		}
		if err := g.check(w, len(w.Data)); err != nil {
			return err
		}
	}
	return g.submit(submission{ws: ws, control: true})
}

// AppendMark puts a bookmark into the order, also while clients may not write or are held
// back; it fills in LSN and Time. ready, if not nil, is asked inside the order: if it
// returns an error nothing was journaled, and otherwise no write of a client comes between its answer and
// the bookmark. It must not use the group. ctx ends waiting for room.
func (g *Group) AppendMark(ctx context.Context, b redoubt.Bookmark, ready func() error) (redoubt.Write, error) {
	data := b.Encode()
	ws := []redoubt.Write{{Kind: redoubt.KindBookmark, Data: data, CRC: redoubt.Checksum(data)}}
	s := submission{ws: ws, control: true, ctx: ctx}
	if ready != nil {
		s.prepare = func([]redoubt.Write) error { return ready() }
	}
	err := g.submit(s)
	return ws[0], err
}

// acknowledged returns the last LSN that a client may have an answer to: what a
// flush that has come covers.
func (g *Group) acknowledged() redoubt.LSN {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.head
}

// flush makes every write of every connection up to an acknowledged one durable.
func (g *Group) flush(ctx context.Context, upTo redoubt.LSN) error {
	if err := g.Err(); err != nil {
		return err
	}
	var err error
	if g.writeThrough.Load() {
		err = g.Drain(ctx)
	} else {
		err = g.j.Sync(ctx, upTo)
	}
	if err != nil || g.o.AfterSync == nil {
		return err
	}
	return g.o.AfterSync(ctx, upTo)
}

// SetWriteThrough sets whether a flush waits until the writes are durable in the backings. That is
// slower, but safe even if the journal's files would not survive a crash.
func (g *Group) SetWriteThrough(on bool) { g.writeThrough.Store(on) }
