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

// feeds are the deliveries into a stream whose deltas come through relays.
type feeds struct {
	lowest atomic.Uint64 // the run that counts
	turn   sync.Mutex    // held while a delta is appended

	mu     sync.Mutex
	open   map[*feed]func(redoubt.Position) // who is told of commits, or nil
	source func(redoubt.Position)           // the same
}

// feed is one delivery. It implements ship.Stream.
type feed struct {
	st     *stream
	run    ship.Run
	until  redoubt.LSN // where the run's life ended
	broken chan error
	stop   func() bool
}

func (st *stream) newFeed(conn context.Context, run ship.Run, until redoubt.LSN) *feed {
	f := &feed{st: st, run: run, until: until, broken: make(chan error, 1)}
	f.stop = context.AfterFunc(st.ctx, func() { f.broken <- st.over() })
	st.feeds.lowest.Store(uint64(run))
	st.feeds.mu.Lock()
	defer st.feeds.mu.Unlock()
	if st.feeds.open == nil {
		st.feeds.open = map[*feed]func(redoubt.Position){}
	}
	st.feeds.open[f] = nil
	context.AfterFunc(conn, f.Close) // its reader may wait in Append
	return f
}

// Append takes what d has beyond the stream's end.
func (f *feed) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	f.st.feeds.turn.Lock()
	defer f.st.feeds.turn.Unlock()
	d, err := f.fit(d)
	if err != nil {
		done(redoubt.Position{}, &redoubt.Error{Op: "store delta", Object: string(f.st.group), Err: err})
		return
	}
	f.st.Append(d, func(p redoubt.Position, err error) {
		if err == nil {
			f.st.tellCommitted(p)
		}
		done(p, err)
	})
}

func (f *feed) fit(d *ship.Delta) (*ship.Delta, error) {
	st := f.st
	st.mu.Lock()
	next := st.next
	st.mu.Unlock()
	switch {
	case uint64(f.run) < st.feeds.lowest.Load():
		return nil, fmt.Errorf("a higher run has taken the place of run %d: %w", f.run, redoubt.ErrExists)
	case d.Last > f.until:
		return nil, fmt.Errorf("the source has gone on otherwise from LSN %d: %w", f.until, redoubt.ErrState)
	case slices.ContainsFunc(d.Entries, func(e ship.Entry) bool { return e.Kind == redoubt.KindJoin && st.names[e.Disk] == "" }):
		return nil, fmt.Errorf("a disk joins that the source has not named yet: %w", redoubt.ErrUnavailable)
	case d.First < next && next <= d.Last:
		defer d.Release()
		return d.From(next)
	}
	return d, nil
}

// Close ends the delivery, and with the last one a stream that the source does not attend.
func (f *feed) Close() {
	f.stop()
	all := &f.st.feeds
	all.mu.Lock()
	delete(all.open, f)
	last := len(all.open) == 0
	all.mu.Unlock()
	if last && f.st.unattended {
		f.st.stop(redoubt.ErrClosed) // first: the next stream waits for what this one has proposed
		f.st.Close()
	}
}

// Follow has tell called with each commit, whoever has delivered it.
func (f *feed) Follow(tell func(redoubt.Position)) {
	all := &f.st.feeds
	all.mu.Lock()
	if _, open := all.open[f]; open {
		all.open[f] = tell
	}
	all.mu.Unlock()
	f.st.tellStored()
}

// Follow is the same for the source's own connection.
func (st *stream) Follow(tell func(redoubt.Position)) {
	st.feeds.mu.Lock()
	st.feeds.source = tell
	st.feeds.mu.Unlock()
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
	st.feeds.mu.Lock()
	defer st.feeds.mu.Unlock()
	if st.feeds.source != nil {
		st.feeds.source(p)
	}
	for _, tell := range st.feeds.open {
		if tell != nil {
			tell(p)
		}
	}
}

// Begin does nothing: each delta is fitted to the stream's end.
func (f *feed) Begin(redoubt.LSN) error { return nil }

// Heartbeat does nothing: only the source tells how far it is.
func (f *feed) Heartbeat(redoubt.LSN, int64, int64) {}

// Dirty yields nothing.
func (f *feed) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// Broken gives the error that ended the stream.
func (f *feed) Broken() <-chan error { return f.broken }

// Whole is that of the stream.
func (f *feed) Whole() redoubt.LSN { return f.st.Whole() }
