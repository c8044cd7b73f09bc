package target

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/view"
)

// View opens the group at a committed position. ErrNotFound if there is no such
// recovery point; the hint says which there are.
func (s *Store) View(ctx context.Context, id redoubt.GroupID, p redoubt.Position) (*view.View, error) {
	return s.view(ctx, id, p, s.history.Check)
}

// view opens a position that check accepts.
func (s *Store) view(ctx context.Context, id redoubt.GroupID, p redoubt.Position, check func(*catalog.Group, redoubt.Position) error) (_ *view.View, err error) {
	g, err := s.group(id)
	if err != nil {
		return nil, err
	}
	// Before the check: a pass that takes the point away hears of one of them.
	release := s.leases.Take(id, p)
	defer func() {
		if err != nil {
			release()
		}
	}()
	if err := check(&g, p); err != nil {
		// The catalog may not have heard of it yet.
		if berr := s.node.Barrier(ctx); berr != nil {
			return nil, err
		}
		if g, err = s.group(id); err != nil {
			return nil, err
		}
		if err := check(&g, p); err != nil {
			return nil, err
		}
	}
	return s.views.Open(ctx, &g, p, release)
}

const (
	trialTicks = 120 // between two trials of a group that went well: a minute
	againTicks = 10  // after one that did not
	trialsLost = 3   // in a row before it is said: a node that has just started, or died, is no alarm
	trialDisks = 8   // of a group that are read
)

// trials know whether the newest point of each group can be opened on this node now.
type trials struct {
	mu sync.Mutex
	of map[redoubt.GroupID]trial
}

type trial struct {
	next time.Time
	lost int // in a row
	err  error

	place  uint64 // chooses what is read; the same as long as that fails
	loss   loss   // at the last trial
	spared bool   // the newest point needs nothing of loss; then no later one of its epoch does
}

// loss is how many segments of a group are lost, and the epoch that it is in.
type loss struct {
	segments uint64
	epoch    redoubt.Epoch
}

// Unreadable says why the group's newest point cannot be opened on this node; nil: it
// can, as far as was tried within a minute, or there is none.
func (s *Store) Unreadable(id redoubt.GroupID) error {
	s.trials.mu.Lock()
	defer s.trials.mu.Unlock()
	if t := s.trials.of[id]; t.lost >= trialsLost {
		return t.err
	}
	return nil
}

// tryPoints opens the newest point of one group after another, for as long as the
// store is open.
func (s *Store) tryPoints() {
	tick := time.NewTicker(s.o.Tick)
	defer tick.Stop()
	for {
		of := map[redoubt.GroupID]trial{}
		for _, g := range s.catalog.Groups() {
			t := s.trials.of[g.ID] // no other goroutine writes it
			if l := (loss{s.catalog.Redundancy(g.ID).Lost, g.Epoch}); l != t.loss && l.segments+t.loss.segments > 0 {
				t.loss, t.spared, t.next = l, false, time.Time{}
			}
			if now := time.Now(); !now.Before(t.next) {
				if t.err == nil {
					t.place = rand.Uint64()
				}
				if t.err = s.tryNewest(&g, &t); s.ctx.Err() != nil {
					return
				}
				wait := trialTicks
				if t.lost++; t.err == nil {
					t.lost = 0
				} else {
					wait = againTicks
				}
				t.next = now.Add(time.Duration(wait) * s.o.Tick)
			}
			of[g.ID] = t
		}
		s.trials.mu.Lock()
		s.trials.of = of
		s.trials.mu.Unlock()
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

// tryNewest opens the newest point and reads a place of its disks, as a failover to
// this node would. What is known to be lost is not left to that chance.
func (s *Store) tryNewest(g *catalog.Group, t *trial) error {
	p := g.Committed
	if s.history.Check(g, p) != nil {
		return nil // there is none yet, or it lies before a gap, which is said
	}
	if sg, ok := s.catalog.FindSegment(g.ID, p.Epoch, p.LSN); ok && !sg.Lost() {
		answer := 0
		for _, n := range sg.Nodes {
			if s.peers.Answers(n) {
				answer++
			}
		}
		if answer < g.K {
			return fmt.Errorf("%d nodes that hold its newest writes answer, %d are needed: %w", answer, g.K, redoubt.ErrUnavailable)
		}
	}
	v, err := s.views.Open(s.ctx, g, p, func() {}) // without a lease: a trial keeps no point
	if err != nil {
		return err
	}
	defer func() { _ = v.Close() }()
	if t.loss.segments > 0 && !t.spared {
		if err := needsLost(g, v); err != nil {
			return err
		}
		t.spared = true
	}
	disks := v.Disks()
	for _, d := range disks[:min(len(disks), trialDisks)] {
		e, ok, err := v.NextData(d.ID, (t.place%d.Size)&^4095)
		if err == nil && !ok {
			e, ok, err = v.NextData(d.ID, 0)
		}
		if err == nil && ok {
			err = v.ReadThrough(d.ID, make([]byte, min(e.Len, 4096)), e.Off)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// needsLost fails if any of the point's data lies in a segment that is lost.
func needsLost(g *catalog.Group, v *view.View) error {
	for _, d := range v.Disks() {
		lost, err := v.Lost(d.ID, redoubt.Extent{Len: d.Size})
		if err != nil {
			return err
		}
		if !lost {
			continue
		}
		hint := "an earlier point may open: redoubt failover test " + string(g.ID) + " --at TIME"
		if g.Permits(catalog.OpResynchronise) == nil {
			hint = fmt.Sprintf("redoubt resync %s has the source ship it again, to at least %d nodes; %s", g.ID, g.K+g.M, hint)
		}
		return &redoubt.Error{Op: "read disk", Object: d.Name, Err: fmt.Errorf("some of it is in segments that are lost: %w", redoubt.ErrCorrupt), Hint: hint}
	}
	return nil
}
