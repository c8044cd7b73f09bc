package target

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// claim is a life of a group's source that wants to take the place of the right
// one, whose stream may be alive. That one is made to connect again: if it does,
// there are two hosts. Nothing else proves it: what a host has sent may arrive long after its end.
type claim struct {
	life   string
	since  time.Time
	heard  time.Time
	stream uint64 // those with a larger number were opened since
	proven bool   // the right one has answered since
}

// claimKept is how long a claim is remembered that is not made again.
const claimKept = time.Minute

// challenge records a claim, and makes the accepted start reconnect. decided says that it has
// done so (there), or has been silent long enough.
func (s *Store) challenge(l *catalog.Lives, h *ship.Hello) (there, decided bool) {
	now := time.Now()
	s.mu.Lock()
	c, st := s.claims[h.Group], s.streams[h.Group]
	if st != nil && st.unattended { // no sign of the host
		st = nil
	}
	if c == nil || c.life != h.Life.ID || now.Sub(c.heard) > claimKept {
		silent := st == nil || now.Sub(s.contacts[h.Group].heard) > claimSilent
		if silent && (l.Addr == h.From || l.Addr == "") { // the host has started again
			s.mu.Unlock()
			return false, true
		}
		c = &claim{life: h.Life.ID, since: now, stream: s.opened}
		s.claims[h.Group] = c
	}
	c.heard = now
	there = c.proven
	old := st != nil && st.number <= c.stream
	decided = there || st == nil && now.Sub(c.since) >= s.o.LifeGrace
	s.mu.Unlock()
	if old {
		st.stop(&redoubt.Error{Op: "store delta", Object: string(h.Group), Err: fmt.Errorf("another host speaks as this one: %w", redoubt.ErrUnavailable), Hint: "connect again: nothing else shows that this one is alive"})
	}
	return there, decided
}

// claimSilent is after how long without a heartbeat a stream is taken for a dead one.
const claimSilent = 3 * time.Second

// answered notes that the sender of a stream has answered a Welcome.
func (s *Store) answered(st *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.claims[st.group]; c != nil && st.life != "" && c.life != st.life && st.number > c.stream {
		c.proven = true
	}
}

// checkHost finds out whether the group's source is the host that it was. ok says that
// it may go on; if it has not what is stored, why is not empty. Otherwise w
// refuses it, or err says that it must come again.
func (s *Store) checkHost(ctx context.Context, g *catalog.Group, h *ship.Hello, w *ship.Welcome) (why string, ok bool, err error) {
	if h.Life == nil {
		return "", true, nil
	}
	l := s.catalog.Lives(g.ID)
	compares := h.Epoch < g.Epoch && !s.resyncFrom(g).IsZero()
	k, why := relationOf(&l, g, h, compares)
	owns := g.Owner == s.o.ID && !h.Probe
	switch {
	case k == secondHost:
		return "", false, s.refuse(ctx, g, h, l, w)
	case k == sameStart && owns:
		return "", true, s.withdrawMismatch(ctx, g, h.Life, l)
	case k == sameStart, k == laterStart && !owns:
		return "", true, nil
	case k == olderCopy && l.Lost == h.Life.ID:
		return why, true, nil // it is known, and an operator decides
	case !owns && !h.Probe:
		return "", true, nil // the owner decides
	case h.Probe:
		return "", false, undecided(h)
	}
	there, decided := s.challenge(&l, h)
	if _, relayed := runsOf(s.catalog, g); relayed && decided && !there && k == laterStart {
		if err := s.endDeliveries(ctx, g); err != nil {
			return "", false, err
		}
		k, why = relationOf(&l, g, h, compares)
	}
	switch {
	case !decided:
		return "", false, undecided(h)
	case there:
		return "", false, s.refuse(ctx, g, h, l, w)
	case k == laterStart:
		return "", true, s.withdrawMismatch(ctx, g, h.Life, l)
	case compares:
		return "", true, nil // all is compared, and the right one is silent
	}
	was := l.Life
	l.Lost = h.Life.ID
	return why, true, s.setLives(ctx, catalog.SetLives{Group: g.ID, Was: was, Lives: l})
}

func undecided(h *ship.Hello) error {
	return &redoubt.Error{Op: "accept stream of group", Object: string(h.Group),
		Err:  fmt.Errorf("this host is not known as %s yet, and another one was lately: %w", h.Source, redoubt.ErrUnavailable),
		Hint: "it is tried again by itself; the other one has some seconds to answer"}
}

func (s *Store) setLives(ctx context.Context, c catalog.SetLives) error {
	c.Now = s.o.Now().UnixNano()
	_, err := s.node.Propose(ctx, c)
	return err
}

// withdrawMismatch takes back what a life without what is stored has led to: the right one is
// there. That life is a second host then, unless it is this host, which has come home since.
func (s *Store) withdrawMismatch(ctx context.Context, g *catalog.Group, right *ship.Life, l catalog.Lives) error {
	if l.Lost == "" {
		return nil
	}
	back, second := l, !causedMismatch(&l, right)
	if second {
		now := s.o.Now().UnixNano()
		back = l.Note(catalog.OtherLife{Life: l.Lost, Since: now, Seen: now})
	}
	back.Lost = ""
	if err := s.setLives(ctx, catalog.SetLives{Group: g.ID, Was: l.Life, Lives: back, Found: true}); err != nil {
		return err
	}
	if second {
		s.o.Logger.Warn("the source is there again: what came in its name was another host, and no resynchronisation is needed", "group", g.ID, "source", g.Source)
	}
	n, err := s.group(g.ID)
	if err == nil {
		*g = n
	}
	return err
}

// causedMismatch reports whether the last that is known of a host is that it came without what is stored.
func causedMismatch(l *catalog.Lives, host *ship.Life) bool {
	for _, life := range slices.Backward(append(slices.Clone(host.Before), ship.PastLife{ID: host.ID})) {
		if life.ID == l.Lost || life.ID == l.Life {
			return life.ID == l.Lost
		}
	}
	return false
}

// noteSender notes whose stream is taken, and the sectors of its disks. While the nodes
// are being upgraded the catalog takes neither: noteLater makes up for it.
func (s *Store) noteSender(ctx context.Context, g *catalog.Group, h *ship.Hello) error {
	if s.catalog.Cluster() == "" {
		return nil
	}
	if err := s.noteSectors(ctx, g.ID, h.Disks); err != nil {
		return err
	}
	return s.take(ctx, g, h)
}

// noteLater notes the sender of a stream that was taken before the catalog could.
func (st *stream) noteLater(g *catalog.Group) {
	h := st.late
	if h == nil || st.s.catalog.Cluster() == "" {
		return
	}
	st.late = nil
	st.s.run(func() {
		if err := st.s.noteSender(st.ctx, g, h); err != nil {
			st.fail(err) // it is noted when the sender connects again
		} else if h.Run != 0 {
			st.fail(fmt.Errorf("the site takes deltas from relays now: %w", redoubt.ErrUnavailable)) // the next Welcome tells
		}
	})
}

// take notes whose stream is taken.
func (s *Store) take(ctx context.Context, g *catalog.Group, h *ship.Hello) error {
	l := s.catalog.Lives(g.ID)
	if h.Life == nil || l.Life == h.Life.ID && l.Epoch == g.Epoch {
		return nil
	}
	was := l.Life
	l.Life, l.Epoch, l.Addr, l.Lost = h.Life.ID, g.Epoch, h.From, ""
	return s.setLives(ctx, catalog.SetLives{Group: g.ID, Was: was, Lives: l})
}

// How long a second host counts as there after it was heard of, and how often
// that is noted.
const (
	secondFresh = 3 * time.Minute
	secondNoted = time.Minute
)

// refuse tells a second host that it is one, and remembers it.
func (s *Store) refuse(ctx context.Context, g *catalog.Group, h *ship.Hello, l catalog.Lives, w *ship.Welcome) error {
	now := s.o.Now().UnixNano()
	o, known := l.Other(h.Life.ID)
	if !known {
		o = catalog.OtherLife{Life: h.Life.ID, Since: now}
	}
	if !known || o.Addr != h.From || time.Duration(now-o.Seen) > secondNoted {
		o.Addr, o.Seen = h.From, now
		if err := s.setLives(ctx, catalog.SetLives{Group: g.ID, Was: l.Life, Lives: l.Note(o)}); err != nil {
			return err
		}
	}
	w.Second = &ship.Second{Source: g.Source, Refused: true, Here: ship.Speaker{Addr: o.Addr, Life: o.Life}, Other: ship.Speaker{Addr: l.Addr, Life: l.Life}, Since: o.Since}
	w.Reason, w.Job, w.Hold = w.Second.Text(), nil, nil
	if !known {
		s.o.Logger.Warn("two hosts speak as one source", "group", g.ID, "what", w.Reason, "hint", w.Second.Hint(g.ID))
	}
	return nil
}

// Second returns the second host that speaks as the group's source, as the right
// one is told of it, or nil.
func (s *Store) Second(g *catalog.Group) *ship.Second {
	l := s.catalog.Lives(g.ID)
	if len(l.Others) == 0 || g.Writer != catalog.SourceWriter(g.Source) {
		return nil
	}
	o := l.Others[len(l.Others)-1]
	if s.o.Now().UnixNano()-o.Seen > int64(secondFresh) {
		return nil
	}
	return &ship.Second{Source: g.Source, Here: ship.Speaker{Addr: l.Addr, Life: l.Life}, Other: ship.Speaker{Addr: o.Addr, Life: o.Life}, Since: o.Since}
}

// noteSecond has the source ask when there is a second host that it was not told of.
func (st *stream) noteSecond(g *catalog.Group) {
	n := st.s.Second(g)
	if n == nil || n.Other.Life == st.second {
		return
	}
	st.second = n.Other.Life
	st.tell()
}
