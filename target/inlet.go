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

// inlets are the deliveries into a stream whose deltas come through relays.
type inlets struct {
	lowest atomic.Uint64 // the run that counts
	turn   sync.Mutex    // held while a delta is appended

	mu     sync.Mutex
	open   map[*inlet]func(redoubt.Position) // who is told of commits, or nil
	source func(redoubt.Position)            // the same
}

// inlet is one delivery. It implements ship.Stream.
type inlet struct {
	st     *stream
	run    ship.Run
	until  redoubt.LSN // where the run's life ended
	broken chan error
	stop   func() bool
}

func (st *stream) newInlet(conn context.Context, run ship.Run, until redoubt.LSN) *inlet {
	in := &inlet{st: st, run: run, until: until, broken: make(chan error, 1)}
	in.stop = context.AfterFunc(st.ctx, func() { in.broken <- st.over() })
	st.inlets.lowest.Store(uint64(run))
	st.inlets.mu.Lock()
	defer st.inlets.mu.Unlock()
	if st.inlets.open == nil {
		st.inlets.open = map[*inlet]func(redoubt.Position){}
	}
	st.inlets.open[in] = nil
	context.AfterFunc(conn, in.Close) // its reader may wait in Append
	return in
}

// Append takes what d has beyond the stream's end.
func (in *inlet) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	in.st.inlets.turn.Lock()
	defer in.st.inlets.turn.Unlock()
	d, err := in.fit(d)
	if err != nil {
		done(redoubt.Position{}, &redoubt.Error{Op: "store delta", Object: string(in.st.group), Err: err})
		return
	}
	in.st.Append(d, func(p redoubt.Position, err error) {
		if err == nil {
			in.st.tellCommitted(p)
		}
		done(p, err)
	})
}

func (in *inlet) fit(d *ship.Delta) (*ship.Delta, error) {
	st := in.st
	next, last := st.end()
	switch {
	case uint64(in.run) < st.inlets.lowest.Load():
		return nil, fmt.Errorf("a higher run has taken the place of run %d: %w", in.run, redoubt.ErrExists)
	case d.Last > in.until:
		return nil, fmt.Errorf("the source has gone on otherwise from LSN %d: %w", in.until, redoubt.ErrState)
	case d.Contradicts(last):
		err := fmt.Errorf("run %d has another write at LSN %d than the one that is stored: %w", in.run, last.LSN, ship.ErrDiverged)
		if st.s.noteDisputed(st.group, last) {
			st.fail(err) // the source connects again, and checks the record itself
		}
		return nil, err
	case slices.ContainsFunc(d.Entries, func(e ship.Entry) bool { return e.Kind == redoubt.KindJoin && st.names[e.Disk] == "" }):
		return nil, fmt.Errorf("a disk joins that the source has not named yet: %w", redoubt.ErrUnavailable)
	case d.First < next && next <= d.Last:
		defer d.Release()
		return d.From(next)
	}
	return d, nil
}

// noteDisputed remembers that a delivery has contradicted the group's last record, and reports
// whether that is new. Memory is enough, because the relay keeps trying.
func (s *Store) noteDisputed(id redoubt.GroupID, last ship.Fingerprint) bool {
	old, _ := s.disputed.Swap(id, last)
	return old != last
}

// tellEnd puts into w what the sender must check before it continues the stream.
func (st *stream) tellEnd(w *ship.Welcome) {
	_, w.Last = st.end()
	disputed, _ := st.s.disputed.Load(st.group)
	w.Disputed = disputed == w.Last
}

// Close ends the delivery, and with the last one a stream that the source does not attend.
func (in *inlet) Close() {
	in.stop()
	all := &in.st.inlets
	all.mu.Lock()
	delete(all.open, in)
	last := len(all.open) == 0
	all.mu.Unlock()
	if last && in.st.unattended {
		in.st.stop(redoubt.ErrClosed) // first: the next stream waits for what this one has proposed
		in.st.Close()
	}
}

// Follow has tell called with each commit, whoever has delivered it.
func (in *inlet) Follow(tell func(redoubt.Position)) {
	all := &in.st.inlets
	all.mu.Lock()
	if _, open := all.open[in]; open {
		all.open[in] = tell
	}
	all.mu.Unlock()
	in.st.tellStored()
}

// Follow is the same for the source's own connection.
func (st *stream) Follow(tell func(redoubt.Position)) {
	st.inlets.mu.Lock()
	st.inlets.source = tell
	st.inlets.mu.Unlock()
	st.tellStored()
}

// tellStored tells what the catalog has: more than the Welcome said, if something was committed since.
func (st *stream) tellStored() {
	if g, ok := st.s.catalog.Group(st.group); ok && g.UUID == st.series.UUID {
		st.tellCommitted(g.Committed)
	}
}

func (st *stream) tellCommitted(p redoubt.Position) {
	if !st.relayed || p.Epoch != st.series.Epoch {
		return
	}
	st.inlets.mu.Lock()
	defer st.inlets.mu.Unlock()
	if st.inlets.source != nil {
		st.inlets.source(p)
	}
	for _, tell := range st.inlets.open {
		if tell != nil {
			tell(p)
		}
	}
}

// Begin does nothing: each delta is fitted to the stream's end.
func (in *inlet) Begin(redoubt.LSN) error { return nil }

// Heartbeat does nothing: only the source tells how far it is.
func (in *inlet) Heartbeat(redoubt.LSN, int64, int64) {}

// Dirty yields nothing.
func (in *inlet) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// Broken gives the error that ended the stream.
func (in *inlet) Broken() <-chan error { return in.broken }

// Whole is that of the stream.
func (in *inlet) Whole() redoubt.LSN { return in.st.Whole() }
