package target

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// deliver answers a node that brings sealed deltas. A warrant may be old, or shown again by
// anybody, so nothing is concluded from it: it continues what is committed, or it is refused.
func (c *caller) deliver(ctx, conn context.Context) (w ship.Welcome, _ ship.Stream, err error) {
	s, h := c.s, &c.h
	if err := s.node.Barrier(ctx); err != nil {
		return w, nil, err
	}
	if c.g, err = s.group(h.Group); err != nil {
		return w, nil, err
	}
	if c.g.Owner != s.o.ID {
		w, err = s.redirect(&c.g)
		return w, nil, err
	}
	r, err := c.continues()
	if err != nil {
		return w, nil, err
	}
	st := s.liveStream(h.Group)
	if st != nil && !st.relayed {
		return w, nil, c.later("the source ships by itself")
	}
	until, err := c.deliveryLimit(ctx, &r, st)
	if err != nil {
		return w, nil, err
	}
	if _, err := s.noteRun(ctx, &c.g, h.Run, nil); err != nil {
		return w, nil, err
	}
	if st == nil || st.ctx.Err() != nil || st.unattended && ship.Run(st.inlets.lowest.Load()) != h.Run { // another run may have other disks
		if st, err = c.openUnattended(ctx); err != nil {
			return w, nil, err
		}
	}
	return s.welcome(&c.g), st.newInlet(conn, h.Run, until), nil
}

// later is a refusal that may pass.
func (c *caller) later(why string) error {
	return c.fail(fmt.Errorf("%s: %w", why, redoubt.ErrUnavailable), "the relay keeps what it has, and tries again")
}

// continues refuses a run that does not go on from what is committed.
func (c *caller) continues() (r runs, err error) {
	g, h := &c.g, &c.h
	r, noted := runsOf(c.s.catalog, g)
	journal := c.s.catalog.Binding(g.ID).Journal
	switch unreadable := c.s.checkDocuments(g); {
	case unreadable != nil:
		err = c.later(unreadable.Error())
	case h.UUID != g.UUID || h.Source != g.Source:
		err = c.fail(fmt.Errorf("another group has the name now: %w", redoubt.ErrFenced), "")
	case h.Epoch < g.Epoch || h.Epoch == g.Epoch && g.Writer != catalog.SourceWriter(h.Source):
		err = c.fail(fmt.Errorf("%s writes the group since epoch %d: %w", g.Writer, g.Epoch, redoubt.ErrFenced), "")
	case h.Epoch > g.Epoch || !noted || h.Life == nil || journal != "" && journal != h.Journal:
		err = c.later("the source has not introduced this journal")
	case h.Run < r.Lowest:
		err = c.fail(fmt.Errorf("run %d has taken the place of run %d: %w", r.Lowest, h.Run, redoubt.ErrExists), "")
	case g.Held() || c.s.Seeding(g):
		err = c.later("the group is " + g.State.String())
	case h.Tail > g.Committed.LSN+1:
		err = c.later(fmt.Sprintf("run %d begins at LSN %d, and what is stored ends at %d", h.Run, h.Tail, g.Committed.LSN))
	}
	return r, err
}

// deliveryLimit returns the last LSN that the warrant's life may bring. One that the site has not met, as
// of a host that started and died while the link was down, is taken if it follows the known one, and
// that does not show up in time. st is the group's stream, or nil.
func (c *caller) deliveryLimit(ctx context.Context, r *runs, st *stream) (until redoubt.LSN, err error) {
	s, h := c.s, &c.h
	l := s.catalog.Lives(h.Group)
	if l.Life == "" || l.Life == h.Life.ID {
		return math.MaxUint64, nil
	}
	if i := slices.IndexFunc(r.Before, func(p ship.PastLife) bool { return p.ID == h.Life.ID }); i >= 0 {
		return r.Before[i].Until, nil
	}
	if k, _ := relationOf(&l, &c.g, h, false); k != laterStart || l.Lost != "" || st != nil && !st.unattended {
		return 0, c.later("another start of the host is known as the source")
	}
	if !s.graceExpired(h) {
		return 0, c.later("this start of the host is not known yet")
	}
	if err := s.endDeliveries(ctx, &c.g); err != nil {
		return 0, err
	}
	if k, _ := relationOf(&l, &c.g, h, false); k != laterStart {
		return 0, c.later("another start of the host is known as the source")
	}
	if _, err := s.noteRun(ctx, &c.g, h.Run, h.Life); err != nil {
		return 0, err
	}
	h.From = l.Addr
	return math.MaxUint64, s.noteSender(ctx, &c.g, h)
}

// endDeliveries brings g to rest before a life takes the place of the known one. Relays go on delivering
// for that, and may pass the write that its successor goes on from. The caller has the group's lock.
func (s *Store) endDeliveries(ctx context.Context, g *catalog.Group) error {
	s.mu.Lock()
	st := s.streams[g.ID]
	s.mu.Unlock()
	if st != nil && st.relayed {
		st.stop(&redoubt.Error{Op: "store delta", Object: string(g.ID), Err: redoubt.ErrClosed, Hint: "the source has started again"})
	}
	if err := s.node.Barrier(ctx); err != nil {
		return err
	}
	now, err := s.group(g.ID)
	if err == nil && (now.UUID != g.UUID || now.Epoch != g.Epoch || now.OwnerTerm != g.OwnerTerm) {
		err = &redoubt.Error{Op: "accept stream of group", Object: string(g.ID), Err: fmt.Errorf("the group changed meanwhile: %w", redoubt.ErrUnavailable)}
	}
	if err == nil {
		*g = now
	}
	return err
}

// graceExpired reports whether the known life has had its time to answer since h's was first delivered for.
func (s *Store) graceExpired(h *ship.Hello) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, now := s.successors[h.Group], time.Now()
	if c.life != h.Life.ID || now.Sub(c.heard) > claimKept {
		c = claim{life: h.Life.ID, since: now}
	}
	c.heard = now
	s.successors[h.Group] = c
	return now.Sub(c.since) >= s.o.LifeGrace
}

// liveStream returns the group's stream, nil if it has none or that is over.
func (s *Store) liveStream(id redoubt.GroupID) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.streams[id]; st != nil && st.ctx.Err() == nil {
		return st
	}
	return nil
}

// openUnattended opens a stream for deliveries while the source is away.
func (c *caller) openUnattended(ctx context.Context) (*stream, error) {
	st, g, err := c.s.openStream(ctx, c.g.ID, &c.h)
	if err != nil {
		return nil, err
	}
	if g.UUID != c.g.UUID || g.Epoch != c.g.Epoch || g.OwnerTerm != c.g.OwnerTerm || g.Held() {
		st.Close()
		return nil, c.later("the group changed meanwhile")
	}
	c.g = g
	return st, nil
}
