package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// stream is the deltas of one connection for a group that this node owns. There
// is at most one per group; a new one waits until the old one is at rest.
type stream struct {
	s      *Store
	group  redoubt.GroupID
	series index.Series
	term   uint64
	writer string
	k, m   int
	names  map[redoubt.DiskID]string // of the disks that the sender may speak of
	life   string                    // of the sender; "": it told none
	number uint64                    // rises with every stream that the store opens

	relayed    bool // its deltas come by inlets
	unattended bool // and the source is not connected
	inlets     inlets

	whole  *wholeness
	notice chan struct{} // one token: the job of the group has news for the source
	job    jobNews       // owned by follow
	second string        // life of the second host that the source was told of; owned by follow
	late   *ship.Hello   // of a sender that the catalog does not know yet; owned by follow
	broken chan error
	ctx    context.Context // ends with the stream
	cancel context.CancelFunc

	seed     bool   // its deltas are those of a seed, not of the writer
	revision uint64 // of the documents when shares was found; both owned by follow
	shares   bool   // the source shares a link

	mu      sync.Mutex       // never held when the store's is taken
	next    redoubt.LSN      // first LSN of the next delta
	record  ship.Fingerprint // of the last record before next that has an entry
	ordinal uint64           // of the next segment
	last    int64            // time of the last write before next, as the catalog has it
	own     int64            // the same by the writer's clock, without ahead; 0: not known
	skew    time.Duration    // by which the writer's clock differs from this side's; negative: it is behind
	ahead   time.Duration    // that is taken from the writer's times
	delays  ship.Delays      // as the sender told them
	pending []*item          // in order; the first of them may be in a proposal
	flying  int              // items of pending that are in a proposal
	err     error            // why the stream is over
	atRest  *sync.Cond       // flying is 0
}

func newStream(s *Store, g *catalog.Group, ordinal uint64, tail redoubt.LSN) *stream {
	st := &stream{s: s, group: g.ID, series: shards.SeriesOf(g, g.Epoch), term: g.OwnerTerm, writer: g.Writer, k: g.K, m: g.M,
		whole: newWholeness(s.catalog, shards.SeriesOf(g, g.Epoch), tail), notice: make(chan struct{}, 1), broken: make(chan error, 1), next: g.Committed.LSN + 1, ordinal: ordinal, last: g.CommittedTime}
	st.ctx, st.cancel = context.WithCancel(s.ctx)
	st.atRest = sync.NewCond(&st.mu)
	return st
}

// end returns the LSN that the stream needs next, and the fingerprint of its last record.
func (st *stream) end() (next redoubt.LSN, last ship.Fingerprint) {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.next, st.record
}

// Begin checks that the stream starts right after what is committed.
func (st *stream) Begin(start redoubt.LSN) error {
	st.mu.Lock()
	next, err := st.next, st.err
	st.mu.Unlock() // the store's mu comes before it
	if start > next {
		return &redoubt.Error{Op: "begin stream of group", Object: string(st.group),
			Err: fmt.Errorf("it starts at LSN %d, expected %d: %w", start, next, redoubt.ErrGap)}
	}
	st.s.answered(st)
	return err
}

// Append takes the next delta. It blocks while PendingBytes are not committed, and
// while the host has more than its share.
func (st *stream) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	st.await(st.ctx, d)
	n := min(int64(d.Size()), st.s.o.PendingBytes)
	if err := st.s.room.Acquire(st.ctx, n); err != nil {
		done(redoubt.Position{}, st.over())
		return
	}
	it := &item{st: st, d: d, done: done, bytes: n, begun: time.Now()}
	it.users.Store(2) // until done, and storeItem
	st.mu.Lock()
	var err error
	duplicate := false
	switch {
	case st.err != nil:
		err = st.err
	case d.Epoch != st.series.Epoch || d.Group != st.group:
		err = &redoubt.Error{Op: "store delta", Object: string(st.group), Err: fmt.Errorf("delta of group %s epoch %d: %w", d.Group, d.Epoch, redoubt.ErrFenced)}
	case d.Last < st.next:
		duplicate = true
	case d.First != st.next:
		err = &redoubt.Error{Op: "store delta", Object: string(st.group), Err: fmt.Errorf("LSN %d instead of %d: %w", d.First, st.next, redoubt.ErrGap)}
	default:
		it.seg = newSegment(d, st.ordinal, st.k, st.m)
		it.seg.FirstTime, it.seg.LastTime = st.stamp(d.FirstTime, d.LastTime)
		st.ordinal++
		st.next, st.record = d.Last+1, cmp.Or(d.LastFingerprint(d.Last), st.record)
		st.pending = append(st.pending, it)
		st.s.run(func() { st.storeItem(it) }) // under mu: Close fails the stream before it waits
	}
	pos := redoubt.Position{Epoch: st.series.Epoch, LSN: st.next - 1}
	if duplicate && len(st.pending) > 0 {
		pos.LSN = st.pending[0].d.First - 1
	}
	st.mu.Unlock()
	if err != nil || duplicate {
		st.s.room.Release(n)
		done(pos, err)
		return
	}
	st.s.counter.bytesIn.Add(uint64(d.Size()))
	if !st.seed && !st.unattended {
		st.contact(d.Last, d.LastTime)
	}
}

// storeItem makes one delta durable and hands it to the committer.
func (st *stream) storeItem(it *item) {
	defer it.leave()
	err := st.s.store(st.ctx, it)
	if err == nil {
		err = st.s.hideReread(st.ctx, it)
	}
	if err == nil {
		err = st.s.nameMarks(st.ctx, it)
	}
	if err != nil {
		st.fail(err)
		return
	}
	if err := st.s.noteDisks(st.ctx, it); err != nil {
		st.fail(err)
		return
	}
	crashpoint.Here("target.delta.stored")
	st.mu.Lock()
	it.ready = true
	st.mu.Unlock()
	st.s.poke()
}

// takeReady marks the durable prefix of pending as being committed.
func (st *stream) takeReady(limit int) []*item {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err != nil || st.flying > 0 {
		return nil
	}
	n := 0
	for n < len(st.pending) && n < limit && st.pending[n].ready {
		n++
	}
	st.flying = n
	return append([]*item(nil), st.pending[:n]...)
}

// committed is called once for what takeReady returned.
func (st *stream) committed(its []*item, err error) {
	st.mu.Lock()
	st.flying = 0
	if err == nil {
		st.pending = st.pending[len(its):]
	}
	st.atRest.Broadcast()
	over := st.err
	st.mu.Unlock()
	switch {
	case err != nil && over == nil:
		st.fail(err)
	case err != nil:
		st.drop(over)
	default:
		for _, it := range its {
			st.s.room.Release(it.bytes)
			it.done(it.d.Position(), nil)
			it.leave()
		}
		if over != nil {
			st.drop(over)
		}
	}
}

// fail ends the stream: later deltas and those not yet in a proposal fail.
func (st *stream) fail(err error) {
	st.mu.Lock()
	if st.err != nil {
		st.mu.Unlock()
		return
	}
	st.err = err
	st.mu.Unlock()
	if !errors.Is(err, redoubt.ErrClosed) && !errors.Is(err, context.Canceled) {
		st.s.o.Logger.Warn("stream ends", "group", st.group, "epoch", st.series.Epoch, "err", err)
	}
	st.cancel()
	select {
	case st.broken <- err:
	default:
	}
	st.drop(err)
}

// drop answers the pending items, except while a proposal may still commit them.
func (st *stream) drop(err error) {
	st.mu.Lock()
	var its []*item
	if st.flying == 0 {
		its, st.pending = st.pending, nil
	}
	st.mu.Unlock()
	for _, it := range its {
		st.s.room.Release(it.bytes)
		it.done(redoubt.Position{}, err)
		it.leave()
	}
}

func (st *stream) over() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.err != nil {
		return st.err
	}
	return redoubt.ErrClosed
}

// stop ends the stream and waits until no proposal of it is under way.
func (st *stream) stop(err error) {
	st.fail(err)
	st.mu.Lock()
	for st.flying > 0 {
		st.atRest.Wait()
	}
	st.mu.Unlock()
}

// Heartbeat notes how far the sender's journal is.
func (st *stream) Heartbeat(head redoubt.LSN, headTime int64, now int64) {
	st.hear(now)
	st.contact(head, headTime)
}

// Dirty yields nothing: a store never asks for a resynchronisation.
func (st *stream) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// Broken gives the error that ended the stream from this side.
func (st *stream) Broken() <-chan error { return st.broken }

// endWith ends the stream with its connection, whose reader may be in Append: who waits
// there for room would keep the sender from coming back.
func (st *stream) endWith(conn context.Context) {
	context.AfterFunc(conn, func() {
		st.fail(&redoubt.Error{Op: "store delta", Object: string(st.group), Err: redoubt.ErrClosed})
	})
}

// Close ends the stream when its connection is gone. What is in a proposal may
// still become committed.
func (st *stream) Close() {
	st.s.mu.Lock()
	if st.s.streams[st.group] == st && !st.s.closed {
		delete(st.s.streams, st.group)
	}
	st.s.mu.Unlock()
	st.stop(&redoubt.Error{Op: "store delta", Object: string(st.group), Err: redoubt.ErrClosed})
}

// openStream replaces the group's stream. The old one may have a proposal under
// way, whose outcome decides where the new one begins.
func (s *Store) openStream(ctx context.Context, id redoubt.GroupID, h *ship.Hello) (*stream, catalog.Group, error) {
	s.mu.Lock()
	old := s.streams[id]
	s.mu.Unlock()
	if old != nil {
		old.stop(&redoubt.Error{Op: "store delta", Object: string(id), Err: redoubt.ErrClosed, Hint: "the sender has connected again"})
		if err := s.node.Barrier(ctx); err != nil {
			return nil, catalog.Group{}, err
		}
	}
	g, err := s.group(id)
	if err != nil {
		return nil, g, err
	}
	st := newStream(s, &g, s.catalog.SegmentCount(id, g.Epoch), h.Tail)
	if st.record, err = s.history.LastFingerprint(ctx, &g, g.Committed); err != nil { // a lost segment must not stop protection
		s.o.Logger.Warn("cannot read the last stored write; the stream continues without checking it", "group", id, "err", err)
	}
	st.names = diskNames(h)
	st.unattended = h.Warrant != nil
	st.relayed = h.Relayed || st.unattended
	if h.Life != nil && !st.unattended {
		st.life = h.Life.ID
		if s.catalog.Lives(id).Life != st.life {
			st.late = h
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if skew := time.Duration(s.contacts[id].Skew); st.relayed && skew > skewSlack { // deltas may come before a heartbeat
		st.ahead = skew
	}
	s.opened++
	st.number = s.opened
	if s.closed {
		st.cancel()
		return nil, g, &redoubt.Error{Op: "open stream", Object: string(id), Err: redoubt.ErrClosed}
	}
	s.streams[id] = st
	return st, g, nil
}
