package trunk

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

// Route says whose deltas a Lane carries.
type Route struct {
	Host    string
	Group   redoubt.GroupID
	Warrant []byte
	// Terms, if set, is asked often, and concurrently.
	Terms func() Terms
	// OnAck, if set, hears how far the group is committed and how far fully redundant: before
	// Open returns, and then within a second. It must not wait.
	OnAck func(committed, whole redoubt.LSN)
}

// Terms say how a group may use the link at present.
type Terms struct {
	Rate   int64 // the group's own limit in bytes a second; 0: none
	Urgent bool  // a planned failover waits: it goes first, and no limit holds
}

// LaneStatus is a snapshot of a Lane.
type LaneStatus struct {
	Sent   int64  // bytes on the wire
	HeldBy string // the limit that holds it back at present, if one does
}

// Lane carries the deltas of one warrant, in order. Any error ends it; what is not committed
// then must be sent again in another. Send is for one goroutine, the other methods for any.
type Lane struct {
	s        *session
	id       uint64
	route    Route
	host     *host
	ctx      context.Context
	cancel   context.CancelCauseFunc
	accepted chan struct{}
	bucket   *throttle.Bucket

	turn
	urgent    bool
	queued    int    // pieces
	dequeued  signal // queued has fallen
	held      int    // of the window
	owed      int64  // bytes sent, and not yet taken from the buckets
	sent      int64
	committed redoubt.LSN
}

// Send returns when the last piece of an encoded delta is queued. It keeps neither slice.
func (l *Lane) Send(ctx context.Context, delta, seal []byte) error {
	defer context.AfterFunc(ctx, func() { l.fail(context.Cause(ctx)) })()
	err := l.send(delta, seal)
	if err != nil {
		l.fail(err)
	}
	return err
}

func (l *Lane) send(delta, seal []byte) error {
	d, err := ship.Parse(delta)
	if err != nil {
		return err
	}
	if l.s.conn.ring.Links {
		seal = d.AppendLink(slices.Clip(seal))
	}
	head := d.AppendOutline(appendSized(nil, seal))
	size := len(head)
	for i := range d.Entries {
		size += int(d.Entries[i].DataLen)
	}
	w := weight(size, len(d.Entries))
	if w > maxWeight {
		return &redoubt.Error{Op: "deliver the writes of group", Object: string(l.route.Group), Err: fmt.Errorf("a batch of writes decompresses to %d bytes, which exceeds the size limit: %w", w, redoubt.ErrInvalid)}
	}
	if err := l.reserve(w); err != nil {
		return err
	}
	l.s.t.locked(func() { l.s.t.status.Offered += int64(len(delta)) })
	c := cutter{lane: l}
	if err := c.write(append(wire.AppendUvarints(nil, uint64(size), uint64(len(d.Entries))), head...), false); err != nil {
		return err
	}
	if err := d.Each(func(_ *ship.Entry, data []byte) error { return c.write(data, true) }); err != nil {
		return err
	}
	return c.flush()
}

// Committed returns the last LSN that the secondary is known to have committed.
func (l *Lane) Committed() (lsn redoubt.LSN) {
	l.s.t.locked(func() { lsn = l.committed })
	return lsn
}

// Done is closed when the lane has ended.
func (l *Lane) Done() <-chan struct{} { return l.ctx.Done() }

// Err says why the lane has ended, nil before. A broken link is redoubt.ErrUnavailable.
func (l *Lane) Err() error { return context.Cause(l.ctx) }

// Close ends the lane at once. What is not committed may be dropped.
func (l *Lane) Close() { l.fail(redoubt.ErrClosed) }

// Status returns a snapshot.
func (l *Lane) Status() (s LaneStatus) {
	l.s.t.locked(func() { s.Sent = l.sent })
	s.HeldBy = l.heldBy()
	return s
}

func (l *Lane) fail(err error) {
	l.s.t.mu.Lock()
	defer l.s.t.mu.Unlock()
	if l.Err() == nil {
		l.cancel(err)
		l.s.queue.drop(l)
		l.s.queueControl(laneFrame(frameClose, l.id, nil))
	}
}
