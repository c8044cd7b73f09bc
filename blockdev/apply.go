package blockdev

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

// turn does a round, and then destages what is due of the backlog: a stride at
// least, and more until it is time for the next round.
func (g *Group) turn() error {
	defer g.pauseWrites()
	if err := g.round(); err != nil {
		return err
	}
	end := g.clock() + int64(g.o.ApplyInterval)
	for first := true; g.regulate() && (first || len(g.kick) == 0 && g.clock() < end) && !g.awaitsSkip(); first = false {
		if err := g.destage(); err != nil {
			return err
		}
	}
	return nil
}

// pauseWrites tells the backings that the applier's turn is over.
func (g *Group) pauseWrites() {
	for _, v := range g.volumes() {
		if p, ok := v.disk.backing.(pauser); ok {
			p.writesPaused()
		}
	}
}

func (g *Group) kickApplier() { g.kick.Ring() }

// durableRecorder is a backing that records how far the journal is durable before it gets writes,
// so that it can recognise an older copy of the journal.
type durableRecorder interface{ RecordDurable() error }

// round writes everything up to the present head to the backings and frees its
// memory: reads find it in the backings' page cache. Making it durable there is
// the syncer's. The large writes of a burst go to the backlog instead.
// Only one round runs at a time.
func (g *Group) round() error {
	g.mu.Lock()
	upTo, bytes, volumes := g.head, g.active, g.volumes()
	if upTo == g.settled {
		g.mu.Unlock()
		return nil
	}
	for _, v := range volumes {
		v.disk.freeze()
	}
	g.recent.freeze()
	var deferred []*record
	deferring := g.deferring()
	if deferring {
		deferred = g.large
	}
	g.active, g.large = 0, nil
	g.since.freeze()
	g.mu.Unlock()

	// Only what the journal cannot lose may reach a backing: after a power cut
	// the order goes on from the journal's last record, and a disk that has more
	// than the journal would differ from the secondary for ever.
	if err := g.j.Sync(context.Background(), upTo); err != nil {
		return err
	}
	for _, v := range volumes {
		if r, ok := v.disk.backing.(durableRecorder); ok {
			if err := g.retryWhileFull(r.RecordDurable); err != nil {
				return err
			}
		}
		n, calls, err := v.disk.apply(deferring)
		v.disk.count.applied.Add(n)
		v.disk.count.appliedCalls.Add(uint64(calls))
		if err != nil {
			return err
		}
	}
	for _, v := range volumes {
		v.disk.sink(deferring)
		v.disk.drop()
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.recent.drop()
	g.chunks.release(upTo) // inside mu: see Recent
	g.used -= bytes
	g.unsynced += bytes - g.backlog.push(deferred...)
	g.settled = upTo
	g.account()
	g.since.wrote()
	g.rounds++
	g.wake()
	if st := g.j.Stats(); g.unsynced >= g.o.SyncBytes || st.UsedBytes >= st.MaxBytes/2 && st.Acked > st.Applied {
		g.kickSyncer()
	}
	return nil
}

// Drain returns when every write that was acknowledged before the call is in
// its backing and synced there. It fails if it finds a file system full.
func (g *Group) Drain(ctx context.Context) error {
	g.mu.Lock()
	upTo, failures := g.head, g.space.failures
	g.hurry()
	for g.applied < upTo {
		if g.failed != nil {
			defer g.mu.Unlock()
			return g.failed
		}
		if g.space.err != nil && g.space.failures != failures {
			defer g.mu.Unlock()
			return g.space.err
		}
		changed := g.changed
		if g.written < upTo {
			g.kickApplier()
		} else {
			g.kickSyncer()
		}
		g.mu.Unlock()
		select {
		case <-changed:
		case <-g.stop:
			return &redoubt.Error{Op: "drain", Err: redoubt.ErrClosed}
		case <-ctx.Done():
			return &redoubt.Error{Op: "drain", Err: ctx.Err()}
		}
		g.mu.Lock()
	}
	g.mu.Unlock()
	return nil
}

// Reset drains the group and makes its journal forget all records: the next
// one has LSN p.LSN+1 in epoch p.Epoch. Writers wait, but not for the backlog.
func (g *Group) Reset(ctx context.Context, p redoubt.Position) error {
	if err := g.Drain(ctx); err != nil {
		return err
	}
	g.mu.Lock()
	g.stopped++
	g.mu.Unlock()
	err := g.Drain(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.wake()
	g.stopped--
	if err != nil {
		return err
	}
	if err := g.j.Reset(p); err != nil {
		return err
	}
	g.head, g.settled, g.written, g.wanted, g.applied = p.LSN, p.LSN, p.LSN, p.LSN, p.LSN
	g.recent.forget()
	g.chunks.release(p.LSN)
	return nil
}

// Written returns the LSN up to which the backings hold every write, synced or not.
func (g *Group) Written() redoubt.LSN {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.written
}
