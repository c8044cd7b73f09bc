package target

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// deliveries are the connections of relays that feed one stream.
type deliveries struct {
	lowest atomic.Uint64 // runs below it are refused
	turn   sync.Mutex    // held while a delta is appended

	mu     sync.Mutex
	open   map[*deliveryStream]func(redoubt.Position) // called with each commit, if not nil
	source func(redoubt.Position)                     // the same for the host's own connection
}

// deliveryStream is one relay's connection to a stream. It implements ship.Stream.
type deliveryStream struct {
	st     *stream
	run    ship.Run
	until  redoubt.LSN // last LSN of the run's incarnation
	broken chan error
	stop   func() bool
}

func (st *stream) newDelivery(conn context.Context, run ship.Run, until redoubt.LSN) *deliveryStream {
	ds := &deliveryStream{st: st, run: run, until: until, broken: make(chan error, 1)}
	ds.stop = context.AfterFunc(st.ctx, func() { ds.broken <- st.endError() })
	st.deliveries.lowest.Store(uint64(run))
	st.deliveries.mu.Lock()
	defer st.deliveries.mu.Unlock()
	if st.deliveries.open == nil {
		st.deliveries.open = map[*deliveryStream]func(redoubt.Position){}
	}
	st.deliveries.open[ds] = nil
	context.AfterFunc(conn, ds.Close) // its reader may wait in Append
	return ds
}

// Append takes what d has beyond the stream's end.
func (ds *deliveryStream) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	ds.st.deliveries.turn.Lock()
	defer ds.st.deliveries.turn.Unlock()
	d, err := ds.fit(d)
	if err != nil {
		done(redoubt.Position{}, ds.st.storeError(err, ""))
		return
	}
	ds.st.Append(d, func(p redoubt.Position, err error) {
		if err == nil {
			ds.st.reportCommitted(p)
		}
		done(p, err)
	})
}

func (ds *deliveryStream) fit(d *ship.Delta) (*ship.Delta, error) {
	st := ds.st
	next, last := st.end()
	switch {
	case uint64(ds.run) < st.deliveries.lowest.Load():
		return nil, fmt.Errorf("the relay's stream %d was replaced by a newer stream from the host: %w", ds.run, redoubt.ErrExists)
	case d.Last > ds.until:
		return nil, fmt.Errorf("the host has restarted, and its writes after LSN %d replace those that the relay holds: %w", ds.until, redoubt.ErrState)
	case d.Contradicts(last):
		err := fmt.Errorf("the relay's stream %d has a different write at LSN %d than the secondary site has stored: %w", ds.run, last.LSN, ship.ErrDiverged)
		if st.markDisputed(last) {
			st.fail(err) // the source connects again, and checks the record itself
		}
		return nil, err
	case slices.ContainsFunc(d.Entries, func(e ship.Entry) bool { return e.Kind == redoubt.KindJoin && st.names[e.Disk] == "" }):
		return nil, fmt.Errorf("the relay's writes include a new disk that the host has not reported to the secondary site yet: %w", redoubt.ErrUnavailable)
	case d.First < next && next <= d.Last:
		defer d.Release()
		return d.From(next)
	}
	return d, nil
}

// markDisputed remembers that a delivery has contradicted the group's last record, and reports
// whether that is new. Memory is enough, because the relay keeps trying.
func (st *stream) markDisputed(last ship.Fingerprint) bool {
	old, _ := st.in.disputed.Swap(st.group, last)
	return old != last
}

// describeEnd puts into w what the sender must check before it continues the stream.
func (st *stream) describeEnd(w *ship.Welcome) {
	_, w.Last = st.end()
	disputed, _ := st.in.disputed.Load(st.group)
	w.Disputed = disputed == w.Last
}

// Close ends the delivery, and with the last one a stream that the source does not attend.
func (ds *deliveryStream) Close() {
	ds.stop()
	all := &ds.st.deliveries
	all.mu.Lock()
	delete(all.open, ds)
	last := len(all.open) == 0
	all.mu.Unlock()
	if last && ds.st.unattended {
		ds.st.stop(redoubt.ErrClosed) // first: the next stream waits for what this one has proposed
		ds.st.Close()
	}
}

// Follow has report called with each commit, whoever has delivered it.
func (ds *deliveryStream) Follow(report func(redoubt.Position)) {
	all := &ds.st.deliveries
	all.mu.Lock()
	if _, open := all.open[ds]; open {
		all.open[ds] = report
	}
	all.mu.Unlock()
	ds.st.reportStored()
}

// Follow is the same for the source's own connection.
func (st *stream) Follow(report func(redoubt.Position)) {
	st.deliveries.mu.Lock()
	st.deliveries.source = report
	st.deliveries.mu.Unlock()
	st.reportStored()
}

// reportStored reports the committed position, which may have advanced since the Welcome.
func (st *stream) reportStored() {
	if g, ok := st.in.catalog.Group(st.group); ok && g.UUID == st.series.UUID {
		st.reportCommitted(g.Committed)
	}
}

func (st *stream) reportCommitted(p redoubt.Position) {
	if !st.relayed || p.Epoch != st.series.Epoch {
		return
	}
	st.deliveries.mu.Lock()
	defer st.deliveries.mu.Unlock()
	if st.deliveries.source != nil {
		st.deliveries.source(p)
	}
	for _, report := range st.deliveries.open {
		if report != nil {
			report(p)
		}
	}
}

// Begin does nothing: each delta is fitted to the stream's end.
func (ds *deliveryStream) Begin(redoubt.LSN) error { return nil }

// Heartbeat does nothing: only the host reports how far it is.
func (ds *deliveryStream) Heartbeat(redoubt.LSN, int64, int64) {}

// Dirty yields nothing.
func (ds *deliveryStream) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// Broken gives the error that ended the stream.
func (ds *deliveryStream) Broken() <-chan error { return ds.broken }

// Whole is that of the stream.
func (ds *deliveryStream) Whole() redoubt.LSN { return ds.st.Whole() }
