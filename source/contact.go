package source

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// probeTimeout bounds one question to a master target.
const probeTimeout = 5 * time.Second

// contact is how this side speaks with the secondary, and what it said last. Any master
// target answers for the site.
type contact struct {
	*core
	authority *authority
	receipts  *receipts
	limit     *limit

	// firstTarget is the index of the node after the last one that failed. Questions start there, so
	// that a silent node does not use up the time of each.
	firstTarget atomic.Int32
	// unreported says that an image was changed before this start, or while this host was fenced. It is
	// cleared when the secondary names this host as the writer and no order to copy is waiting.
	unreported atomic.Bool
	// seenUnprotected says that the secondary has told this start that the group is unprotected.
	seenUnprotected atomic.Bool

	acked bell.Bell     // rung when the secondary has acknowledged something
	sent  atomic.Uint64 // LSN up to which something may have left this host

	mu     sync.Mutex // guards what follows
	life   lifeState
	sender *ship.Sender // nil unless shipping
	last   heard
}

// heard is what is known of the secondary from its answers.
type heard struct {
	welcome  *ship.Welcome  // the last one, other than on a stream; nil: none yet. Not changed
	at       time.Time      // of it
	lost     string         // why the secondary takes nothing from here
	troubles []ship.Trouble // of the secondary, as a probe heard it
	askErr   error          // why the last question about a planned failover got no answer
	unknown  error          // the secondary does not know the group
}

func newContact(a *authority, rs *receipts) *contact {
	c := &contact{core: a.core, authority: a, receipts: rs, acked: bell.New()}
	c.limit = &limit{core: a.core, contact: c, bucket: throttle.NewBucket()}
	return c
}

// hello is how this side introduces itself, whatever it wants.
func (c *contact) hello() (h ship.Hello) {
	c.authority.during(func(id identity, r Role) {
		head, tail := c.journal.Head(), c.journal.Tail()
		gap, _ := c.journal.Gap() // after the tail, or that could seem to lie behind it
		h = ship.Hello{
			Group: c.cfg.Name, UUID: id.UUID, Source: c.host.Name, Advertise: c.host.Advertise,
			Epoch: r.Epoch, Lineage: r.Lineage, Journal: c.journal.ID(),
			Head: head.LSN, HeadTime: c.journal.HeadTime(), Tail: tail, GivenUp: gap.UpTo,
			Disks: id.Disks, Joining: id.Joining, Gone: id.Gone, K: c.settings().K, M: c.settings().M,
			Life: c.living(), Cuts: !c.journalsEveryWrite, DisksChanged: id.DisksChanged,
		}
		if last := c.receipts.last.Load(); last != nil && !last.Bound && r.Mode != ModeWriter { // what is told counts as exact
			h.Receipt = last.summary()
		}
	})
	return h
}

// ask returns what the group's owner says of the group, ErrNotFound if the site does
// not know it. It hears what is to be told to it.
func (c *contact) ask(ctx context.Context) (ship.Welcome, error) {
	return c.askOf(ctx, c.authority.held().Ask, nil)
}

// askOf is ask, with something that the operator wants, or what a job has come to.
func (c *contact) askOf(ctx context.Context, ask *ship.Ask, r *ship.JobReport) (ship.Welcome, error) {
	var last error
	targets, first := c.host.targets(), int(c.firstTarget.Load())
	for i := range targets {
		n := (first + i) % len(targets)
		addr := targets[n]
		w, err := c.probe(ctx, addr, ask, r)
		if err == nil && w.Redirect != "" {
			w, err = c.probe(ctx, w.Redirect, ask, r)
		}
		if ship.IsUndecided(err) && c.sending() == nil {
			w, err = c.introduce(ctx, addr)
		}
		if err == nil && w.Refused() {
			c.keepWelcome(w)
			return ship.Welcome{}, w.RefusedError("ask the secondary site about group", c.cfg.Name)
		}
		if err == nil && w.Redirect == "" {
			c.keepRefusal(nil)
			return w, nil
		}
		if errors.Is(err, redoubt.ErrNotFound) {
			err = &redoubt.Error{Op: "ask the secondary site about group", Object: string(c.cfg.Name), Err: redoubt.ErrNotFound,
				Hint: "the group was removed with redoubt group forget, or the secondary site is new; redoubt group protect " + string(c.cfg.Name) + " makes this host the group's writer and copies the disks"}
			c.keepRefusal(err)
			return ship.Welcome{}, err
		}
		if ship.IsRefusal(err) {
			c.keepRefusal(err)
		}
		last = err
		c.firstTarget.Store(int32(n + 1))
		if ctx.Err() != nil {
			break
		}
	}
	return ship.Welcome{}, &redoubt.Error{Op: "contact the secondary site for group", Object: string(c.cfg.Name), Err: redoubt.ErrUnavailable, Hint: hintOf(last)}
}

func (c *contact) probe(ctx context.Context, addr string, ask *ship.Ask, r *ship.JobReport) (ship.Welcome, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := c.host.Dial(ctx, addr)
	if err != nil {
		return ship.Welcome{}, err
	}
	defer func() { _ = conn.Close() }()
	h := c.hello()
	h.Probe, h.Ask, h.Job = true, ask, r
	w, err := ship.Probe(ctx, conn, h)
	c.mu.Lock()
	c.last.troubles = w.Troubles
	c.mu.Unlock()
	return w, err
}

// introduce has the secondary find out who this host is, which has lost its journal or
// was put back to an earlier state: it does so with hosts that want to ship alone, and one
// that only asks would never be known.
func (c *contact) introduce(ctx context.Context, addr string) (w ship.Welcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*probeTimeout) // with a redirection
	defer cancel()
	for range 2 {
		conn, err := c.host.Dial(ctx, addr)
		if err != nil {
			return w, err
		}
		h := c.hello()
		h.Watch = c.relayed()
		h.Relayed = h.Watch
		w, err = ship.Introduce(ctx, conn, h)
		_ = conn.Close()
		if err != nil || w.Redirect == "" {
			return w, err
		}
		addr = w.Redirect
	}
	return w, nil
}

func hintOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// sending returns the sender, nil unless this side ships.
func (c *contact) sending() *ship.Sender {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sender
}

// stream returns the sender's status, which is the zero value unless this side ships.
func (c *contact) stream() ship.SenderStatus {
	if s := c.sending(); s != nil {
		return s.Status()
	}
	return ship.SenderStatus{}
}

// heard returns what the secondary said last.
func (c *contact) heard() heard {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.last
}

func (c *contact) setSender(s *ship.Sender) {
	c.mu.Lock()
	c.sender = s
	c.mu.Unlock()
}

func (c *contact) keepWelcome(w ship.Welcome) {
	switch {
	case c.host.Link == nil:
	case w.SharedLink:
		c.host.Link.Join()
	case w.Accepted:
		c.host.Link.Leave()
	}
	c.mu.Lock()
	c.last.welcome, c.last.at, c.last.lost, c.last.unknown = &w, c.host.Now(), w.Lost, nil
	c.mu.Unlock()
	if w.State == states.Unprotected {
		c.seenUnprotected.Store(true)
	}
	orderWaits := !w.Compare.IsZero() || w.Anew > c.authority.Role().Epoch && w.State != states.Unprotected
	namedWriter := w.Writer == states.HostWriter(c.host.Name) && w.Redirect == ""
	if w.Accepted || namedWriter && !orderWaits {
		c.unreported.Store(false)
	}
}

// keepRefusal notes that the secondary does not know the group, or refuses this host.
func (c *contact) keepRefusal(err error) {
	c.mu.Lock()
	c.last.unknown = err
	if errors.Is(err, redoubt.ErrNotFound) { // nothing is left to resynchronise with
		c.last.lost = ""
	}
	c.mu.Unlock()
}

func (c *contact) keepAskError(err error) {
	c.mu.Lock()
	c.last.askErr = err
	c.mu.Unlock()
}

// awaitAck returns when there may be an acknowledgement.
func (c *contact) awaitAck(ctx context.Context) { c.acked.Wait(ctx, time.After(ackPoll)) }

// compareTargets returns the nodes in the order in which a comparison tries them. Any can answer, but
// the group's owner keeps the stored checksums current. It comes first unless it may have failed.
func (c *contact) compareTargets() []string {
	targets := c.host.targets()
	first := int(c.firstTarget.Load()) % max(1, len(targets))
	targets = slices.Concat(targets[first:], targets[:first])
	last := c.heard()
	if current := c.stream().Connected || c.host.Now().Sub(last.at) < probeTimeout; !current || last.welcome == nil || last.welcome.OwnerAddr == "" {
		return targets
	}
	owner := last.welcome.OwnerAddr
	return slices.Insert(slices.DeleteFunc(targets, func(addr string) bool { return addr == owner }), 0, owner)
}

// dialCompare connects to a node to compare the disks.
func (c *contact) dialCompare(ctx context.Context) (*compare.Client, error) {
	var last error
	for _, addr := range c.compareTargets() {
		dctx, cancel := context.WithTimeout(ctx, probeTimeout)
		conn, err := c.host.DialCompare(dctx, addr)
		cancel()
		if err == nil {
			var client *compare.Client
			if client, err = compare.NewClient(ctx, conn); err == nil {
				return client, nil
			}
		}
		last = err
	}
	return nil, &redoubt.Error{Op: "connect to the secondary site for group", Object: string(c.cfg.Name), Err: errors.Join(redoubt.ErrUnavailable, last)}
}
