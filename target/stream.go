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
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
)

// stream receives the deltas of one connection, for a group that this node owns. It implements
// ship.Stream. See ingest.go for the protocol.
type stream struct {
	in     *ingest
	group  redoubt.GroupID
	series index.Series
	term   uint64
	writer string
	k, m   int
	names  map[redoubt.DiskID]string // of the disks that the sender has announced
	life   string                    // the sender's incarnation; "" if it reported none
	number uint64                    // see streamTable.add

	seed       bool // the deltas come from a seed, not from the writer
	relayed    bool // the deltas come through relays
	unattended bool // relayed, and the host itself is not connected
	deliveries deliveries

	whole  *wholeness
	notice bell.Bell // a ring makes the sender ask for a new Welcome
	broken chan error
	ctx    context.Context // cancelled when the stream ends
	cancel context.CancelFunc

	// Only groupChanged uses these.
	notified   notified
	unrecorded *ship.Hello // of a sender that the catalog does not have yet

	mu      sync.Mutex       // last in the lock order
	next    redoubt.LSN      // first LSN of the next delta
	record  ship.Fingerprint // of the last record before next that has an entry
	ordinal uint64           // of the next segment
	last    int64            // time of the last write before next, as the catalog has it
	own     int64            // the same by the writer's clock, without ahead; 0 if unknown
	skew    time.Duration    // the writer's clock minus this node's
	ahead   time.Duration    // subtracted from the writer's times
	delays  ship.Delays      // as the sender reported them
	pending []*item          // in order; the first of them may be in a proposal
	flying  int              // items of pending that are in a proposal
	err     error            // why the stream has ended
	atRest  *sync.Cond       // signalled when flying becomes 0
}

func newStream(in *ingest, g *catalog.Group, ordinal uint64, tail redoubt.LSN) *stream {
	st := &stream{in: in, group: g.ID, series: shards.SeriesOf(g, g.Epoch), term: g.OwnerTerm, writer: g.Writer, k: g.K, m: g.M,
		whole: newWholeness(in.catalog, shards.SeriesOf(g, g.Epoch), tail), notice: bell.New(), broken: make(chan error, 1), next: g.Committed.LSN + 1, ordinal: ordinal, last: g.CommittedTime}
	st.ctx, st.cancel = context.WithCancel(in.tasks.ctx)
	st.atRest = sync.NewCond(&st.mu)
	return st
}

// storeError describes why the stream cannot store a delta.
func (st *stream) storeError(cause error, hint string) error {
	return &redoubt.Error{Op: "store the writes of group", Object: string(st.group), Err: cause, Hint: hint}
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
	st.mu.Unlock() // hostGuard.mu comes before it
	if start > next {
		return &redoubt.Error{Op: "start the replication stream of group", Object: string(st.group),
			Err: fmt.Errorf("the stream starts at LSN %d, but the next write to store is LSN %d: %w", start, next, redoubt.ErrGap)}
	}
	st.in.hosts.answered(st)
	return err
}

// Append takes the next delta. It blocks while PendingBytes are not committed, and
// while the host has more than its share.
func (st *stream) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	st.waitForQuota(d)
	n := min(int64(d.Size()), st.in.maxPending)
	if err := st.in.pending.Acquire(st.ctx, n); err != nil {
		done(redoubt.Position{}, st.endError())
		return
	}
	it := &item{st: st, d: d.Salted(), done: done, bytes: n, begun: time.Now()}
	it.users.Store(2) // until done, and storeItem
	k, m := st.in.catalog.Code(st.k, st.m)
	st.mu.Lock()
	var err error
	duplicate := false
	switch {
	case st.err != nil:
		err = st.err
	case d.Epoch != st.series.Epoch || d.Group != st.group:
		err = st.storeError(fmt.Errorf("the writes belong to group %s in epoch %d, not to this stream: %w", d.Group, d.Epoch, redoubt.ErrFenced), "")
	case d.Last < st.next:
		duplicate = true
	case d.First != st.next:
		err = st.storeError(fmt.Errorf("received LSN %d, but expected LSN %d: %w", d.First, st.next, redoubt.ErrGap), "")
	default:
		it.seg = newSegment(it.d, st.ordinal, k, m)
		it.seg.FirstTime, it.seg.LastTime = st.stamp(d.FirstTime, d.LastTime)
		st.ordinal++
		st.next, st.record = d.Last+1, cmp.Or(d.LastFingerprint(d.Last), st.record)
		st.pending = append(st.pending, it)
		st.in.tasks.Go(func() { st.storeItem(it) }) // under mu: Close fails the stream before it waits
	}
	pos := redoubt.Position{Epoch: st.series.Epoch, LSN: st.next - 1}
	if duplicate && len(st.pending) > 0 {
		pos.LSN = st.pending[0].d.First - 1
	}
	st.mu.Unlock()
	if err != nil || duplicate {
		st.in.pending.Release(n)
		done(pos, err)
		return
	}
	st.in.bytesIn.Add(uint64(d.Size()))
	if !st.seed && !st.unattended {
		st.recordContact(d.Last, d.LastTime)
	}
}

// storeItem makes one delta durable and hands it to the committer.
func (st *stream) storeItem(it *item) {
	defer it.release()
	in := st.in
	for _, step := range [...]func(context.Context, *item) error{in.writer.store, in.hideReread, in.recordBookmarks, in.recordDisks} {
		if err := step(st.ctx, it); err != nil {
			st.fail(err)
			return
		}
	}
	crashpoint.Here("target.delta.stored")
	st.mu.Lock()
	it.ready = true
	st.mu.Unlock()
	in.wake.Ring()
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
			st.in.pending.Release(it.bytes)
			st.in.written(st.group, uint64(it.d.RawLen()))
			it.done(it.d.Position(), nil)
			it.release()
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
	if !errors.Is(err, redoubt.ErrClosed) && !errors.Is(err, context.Canceled) && !complaint.IsExpected(err) {
		st.in.logger.Warn("replication stream ended with an error", "group", st.group, "epoch", st.series.Epoch, "err", err)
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
		st.in.pending.Release(it.bytes)
		it.done(redoubt.Position{}, err)
		it.release()
	}
}

// endError returns why the stream has ended.
func (st *stream) endError() error {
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
	st.measureSkew(now)
	st.recordContact(head, headTime)
}

// Delayed records why the sender ships less than it could.
func (st *stream) Delayed(d ship.Delays) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.delays = d
}

// Dirty yields nothing: a store never asks for a resynchronisation.
func (st *stream) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// Broken gives the error that ended the stream from this side.
func (st *stream) Broken() <-chan error { return st.broken }

// endWith ends the stream when its connection ends. The connection's reader may be blocked in
// Append, and would otherwise keep the sender from reconnecting.
func (st *stream) endWith(conn context.Context) {
	context.AfterFunc(conn, func() { st.fail(st.storeError(redoubt.ErrClosed, "")) })
}

// Close ends the stream when its connection is gone. What is in a proposal may
// still become committed.
func (st *stream) Close() {
	st.in.streams.remove(st)
	st.stop(st.storeError(redoubt.ErrClosed, ""))
}
