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

// kin is how a life of a source stands to the one that is known to be right.
type kin int

const (
	kinSame   kin = iota // it is that one, or nothing is known
	kinNext              // it goes on from it
	kinSecond            // it is, or goes on from, one that was found to be a second host
	kinOld               // it does not have what was stored: an old state of the host, or a copy of one
)

// kinOf judges the sender of h, and says why it is kinOld. A life that goes on
// from several known ones is what the last of them was. compares says that the sender
// begins an epoch with a comparison of its disks, whatever it has shipped.
func kinOf(l *catalog.Lives, g *catalog.Group, h *ship.Hello, compares bool) (k kin, why string) {
	if h.Life == nil || l.Life == "" {
		return kinSame, ""
	}
	k = kinOld
	var until redoubt.LSN
	chain := append(slices.Clone(h.Life.Before), ship.PastLife{ID: h.Life.ID, Until: h.Life.Sent})
	for i, life := range slices.Backward(chain) {
		if _, second := l.Other(life.ID); second {
			return kinSecond, ""
		}
		if life.ID == l.Lost {
			break
		}
		if life.ID == l.Life {
			k, until = kinNext, life.Until
			if i == len(chain)-1 {
				k = kinSame
			}
			break
		}
	}
	if k == kinOld && followed(l, g, h) {
		return kinNext, ""
	}
	at := shippedBy(l, g, h.Epoch)
	switch {
	case k == kinOld:
		return kinOld, "the source is a copy of the host that shipped what is stored, or was put back to an earlier state of itself"
	case at <= until || compares || followed(l, g, h) || k == kinSame && (h.Probe || h.Watch): // deltas come beside these
		return k, ""
	}
	return kinOld, fmt.Sprintf("the source was put back to an earlier state of itself: it had shipped up to LSN %d then, and %d is stored", until, at)
}

// followed reports whether the sender of h has the history from after the known life
// from the secondary itself, as a replica, to the end: a host that is new, or has
// lost its journal, comes home so, and no copy of the old one has that epoch.
func followed(l *catalog.Lives, g *catalog.Group, h *ship.Hello) bool {
	at, ok := g.Lineage.ForkFrom(h.Epoch)
	return ok && h.Epoch > l.Epoch && (h.Epoch == g.Epoch || h.Head >= at)
}

// shippedBy returns the last LSN of which it is certain that the right life, or one
// before it, has shipped it; 0 if it has shipped nothing since its epoch began, and
// the sender is in that epoch or a later one: such a sender had what it begins with,
// whatever its journal held before.
func shippedBy(l *catalog.Lives, g *catalog.Group, sender redoubt.Epoch) redoubt.LSN {
	last := g.Committed.LSN
	if at, over := g.Lineage.ForkFrom(l.Epoch); over {
		last = min(at, last)
	}
	if f, ok := g.Lineage.Find(l.Epoch); ok && sender >= l.Epoch && last <= f.At {
		return 0
	}
	return last
}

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

// weigh hears a claim. decided says that it can be judged: the right life is
// there, or it has been silent long enough.
func (s *Store) weigh(l *catalog.Lives, h *ship.Hello) (there, decided bool) {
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
	if c := s.claims[st.group]; c != nil && c.life != st.life && st.number > c.stream {
		c.proven = true
	}
}

// meet finds out whether the group's source is the host that it was. ok says that
// it may go on; if it has not what is stored, why is not empty. Otherwise w
// refuses it, or err says that it must come again.
func (s *Store) meet(ctx context.Context, g *catalog.Group, h *ship.Hello, w *ship.Welcome) (why string, ok bool, err error) {
	if h.Life == nil {
		return "", true, nil
	}
	l := s.catalog.Lives(g.ID)
	compares := h.Epoch < g.Epoch && !s.resyncFrom(g).IsZero()
	k, why := kinOf(&l, g, h, compares)
	owns := g.Owner == s.o.ID && !h.Probe
	switch {
	case k == kinSecond:
		return "", false, s.refuse(ctx, g, h, l, w)
	case k == kinSame && owns:
		return "", true, s.foundAgain(ctx, g, h.Life, l)
	case k == kinSame, k == kinNext && !owns:
		return "", true, nil
	case k == kinOld && l.Lost == h.Life.ID:
		return why, true, nil // it is known, and an operator decides
	case !owns && !h.Probe:
		return "", true, nil // the owner decides
	case h.Probe:
		return "", false, undecided(h)
	}
	there, decided := s.weigh(&l, h)
	if _, relayed := runsOf(s.catalog, g); relayed && decided && !there && k == kinNext {
		if err := s.endDeliveries(ctx, g); err != nil {
			return "", false, err
		}
		k, why = kinOf(&l, g, h, compares)
	}
	switch {
	case !decided:
		return "", false, undecided(h)
	case there:
		return "", false, s.refuse(ctx, g, h, l, w)
	case k == kinNext:
		return "", true, s.foundAgain(ctx, g, h.Life, l)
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

// foundAgain takes back what a life without what is stored has led to: the right one is
// there. That life is a second host then, unless it is this host, which has come home since.
func (s *Store) foundAgain(ctx context.Context, g *catalog.Group, right *ship.Life, l catalog.Lives) error {
	if l.Lost == "" {
		return nil
	}
	back, second := l, !wasLost(&l, right)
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

// wasLost reports whether the last that is known of a host is that it came without what is stored.
func wasLost(l *catalog.Lives, host *ship.Life) bool {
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
