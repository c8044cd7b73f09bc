package target

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	helloTimeout = 10 * time.Second
	// askExpiry is how long an operator's order in a Hello may wait, as for a quorum. After five
	// seconds the host reports a failure, and the order must not take effect after that.
	askExpiry = 4500 * time.Millisecond
)

// sink takes the streams of the groups that this node owns.
type sink struct{ s *Store }

// Hello answers a sender in four steps: identify finds out for which group it speaks
// and whether it is the host that it was; report records what it tells; admit (admit.go)
// decides whether it may ship; open begins its stream.
func (k sink) Hello(conn context.Context, peer pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	ctx, cancel := context.WithTimeout(conn, helloTimeout)
	defer cancel()
	c := &caller{s: k.s, peer: peer, h: h, arrived: time.Now()}
	if err := c.mayCall(); err != nil {
		return ship.Welcome{}, nil, err
	}
	defer k.s.lockGroup(h.Group)()
	if h.Warrant != nil {
		return c.deliver(ctx, conn)
	}
	if w, ok, err := c.identify(ctx); !ok || err != nil {
		return w, nil, err
	}
	w, err := c.report(ctx)
	if err != nil {
		return ship.Welcome{}, nil, err
	}
	v := admit(candidateOf(&c.g, &w, &c.h, peer.String(), k.s.o.ID))
	switch v {
	case ships:
		return c.open(ctx, conn)
	case redirected:
		w, err = k.s.redirect(&c.g)
		return w, nil, err
	}
	v.tell(&w, &c.g, &c.h)
	return w, nil, nil
}

// caller is a sender that has said Hello.
type caller struct {
	s    *Store
	peer pki.Identity
	h    ship.Hello
	g    catalog.Group // for which it speaks, as it is after the last step
	// primary: it is the host that writes the group, also after it was protected again.
	primary bool
	// behind says why the host cannot have what is stored; "": nothing speaks against it.
	behind  string
	arrived time.Time
}

func (c *caller) fail(err error, hint string) error {
	return &redoubt.Error{Op: "accept stream of group", Object: string(c.h.Group), Err: err, Hint: hint}
}

// mayCall refuses what has no business here, whatever the group.
func (c *caller) mayCall() error {
	if err := redoubt.ValidName("group", string(c.h.Group)); err != nil {
		return err
	}
	if c.h.Reverse {
		return c.fail(fmt.Errorf("a reverse stream goes to a source: %w", redoubt.ErrInvalid), "")
	}
	if c.peer.Role != pki.RoleSource && c.peer.Role != pki.RoleTarget {
		return c.fail(fmt.Errorf("certificate of %s: %w", c.peer, redoubt.ErrDenied), "a stream needs the certificate of a source or a target")
	}
	return nil
}

// home reports whether the sender is the host whose group it is, whoever writes it.
func (c *caller) home() bool {
	return c.peer == pki.Identity{Role: pki.RoleSource, Name: c.g.Source}
}

// identify finds the group that the sender speaks for, and whether it is the host that
// it was. If it is not ok to go on, the Welcome refuses the sender, or redirects it to the
// node that can tell.
func (c *caller) identify(ctx context.Context) (w ship.Welcome, ok bool, err error) {
	s, h := c.s, &c.h
	if err := c.find(ctx); err != nil {
		return w, false, err
	}
	if err := s.checkDocuments(&c.g); err != nil {
		return w, false, err
	}
	if w, is := c.overtaken(); is {
		return w, false, nil
	}
	// The source writes an epoch that this site does not know, or has given to one of its nodes.
	forgotten := h.Epoch > c.g.Epoch || h.Epoch == c.g.Epoch && c.g.Writer != catalog.SourceWriter(c.g.Source)
	if forgotten && !h.Probe && c.g.Owner == s.o.ID && c.home() && c.g.UUID == h.UUID {
		why := fmt.Sprintf("the secondary was put back to a copy of before epoch %d, or installed again: it knows epoch %d", h.Epoch, c.g.Epoch)
		if err := s.followEpoch(ctx, &c.g, h.Epoch, why); err != nil {
			return w, false, err
		}
	}
	c.primary = c.peer.Role == pki.RoleSource && c.peer.String() == c.g.Writer && h.Epoch >= s.catalog.Standing(c.g.ID).Anew
	if !c.primary || s.Seeding(&c.g) { // what a seed has stored, no host has shipped
		return w, true, nil
	}
	if h.Life != nil && !h.Probe && c.g.Owner != s.o.ID {
		w, err = s.redirect(&c.g)
		return w, false, err
	}
	w = s.welcome(&c.g)
	c.behind, ok, err = s.checkHost(ctx, &c.g, h, &w)
	return w, ok, err
}

// find looks the group up. A source that names one which does not exist, or of which
// all points are deleted, gets it created.
func (c *caller) find(ctx context.Context) (err error) {
	s, h := c.s, &c.h
	if err := s.node.Barrier(ctx); err != nil {
		return err
	}
	g, known := s.catalog.Group(h.Group)
	foreign := func() bool { return g.UUID != h.UUID && !lostIdentity(&g, c.peer, h) }
	renew := known && foreign() && s.catalog.Vacant(g.ID) == nil
	if !known || renew {
		if c.peer.Role == pki.RoleTarget && c.peer.Name == h.Source {
			return c.fail(fmt.Errorf("the certificate is for %s, not for source/%s: %w", c.peer, h.Source, redoubt.ErrDenied),
				"a host of both roles runs two redoubtd: the source has its own name, certificate and data_dir")
		}
		if h.Probe || c.peer.Role != pki.RoleSource || c.peer.Name != h.Source {
			return c.fail(redoubt.ErrNotFound, "the source creates the group when it first connects")
		}
		if g, err = s.create(ctx, h, renew); err != nil {
			return err
		}
	}
	c.g = g
	if foreign() && c.home() {
		return c.fail(fmt.Errorf("the group there has other disks, or numbers them otherwise: %w", redoubt.ErrExists),
			fmt.Sprintf("to get it back, at the host: redoubt group delete %[1]s --force, then redoubt protect --group %[1]s with its disks; in redoubtd.yaml they need their old order; or choose another group name", g.ID))
	}
	if foreign() {
		return c.fail(fmt.Errorf("the group there belongs to another source: %w", redoubt.ErrExists),
			"choose another group name")
	}
	return nil
}

// report records what the sender tells (where it listens, which writes it has lost, how
// its job is, and whether its journal follows what is stored), does what its operator
// asks, and returns the Welcome that says how the group is then.
func (c *caller) report(ctx context.Context) (w ship.Welcome, err error) {
	s, h := c.s, &c.h
	if err := s.noteAddress(ctx, &c.g, c.peer, h); err != nil {
		return w, err
	}
	if known := s.catalog.Binding(c.g.ID).Journal; known != "" && h.Journal != "" && known != h.Journal {
		h.Receipt = nil // of a journal that is not the one in which writes were lost
	}
	if h.Receipt != nil && c.g.UUID == h.UUID && c.home() {
		// A receipt that cannot be recorded is told again with the next Hello.
		if err := s.receipt(ctx, &c.g, h.Receipt); err != nil {
			s.o.Logger.Warn("loss receipt not recorded", "group", c.g.ID, "err", err)
		}
	}
	if h.Job != nil && c.home() {
		if c.g, err = s.tell(ctx, c.g, h.Job); err != nil {
			return w, err
		}
	}
	var answer *ship.Answer
	if h.Ask != nil && h.Probe && c.home() {
		if time.Since(c.arrived) > askExpiry {
			return w, c.fail(fmt.Errorf("the order has waited too long for the other master targets: %w", redoubt.ErrUnavailable), "nothing was changed; try again")
		}
		answer = s.grant(ctx, &c.g, h.Ask)
	}
	w = s.welcome(&c.g)
	w.Answer = answer
	if c.primary {
		w.Second = s.Second(&c.g)
		err = s.checkJournal(ctx, &c.g, h, &w, c.behind)
	}
	if c.g.UUID != h.UUID {
		w.UUID = c.g.UUID // which the source has lost
	}
	return w, err
}

// open begins the stream of a sender that may ship, and notes who it is.
func (c *caller) open(ctx, conn context.Context) (ship.Welcome, ship.Stream, error) {
	s, h := c.s, &c.h
	if c.peer.Role == pki.RoleTarget { // a node that was given up stays the writer until the next failover
		if err := s.node.Belongs(ctx, c.peer.Name); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	if c.peer.Role == pki.RoleSource {
		if err := checkDisks(&c.g, h); err != nil {
			return ship.Welcome{}, nil, err
		}
		if err := s.noteSender(ctx, &c.g, h); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	var lowest ship.Run
	sealed := (h.Run != 0 || h.Relayed) && c.home() && s.catalog.Cluster() != ""
	if sealed {
		var err error
		if lowest, err = s.noteRun(ctx, &c.g, h.Run, h.Life); err != nil {
			return ship.Welcome{}, nil, err
		}
	}
	if h.Watch {
		h.GivenUp = 0 // relays have it, or another Hello will tell
	}
	st, g, err := s.openStream(ctx, c.g.ID, h)
	if err != nil {
		return ship.Welcome{}, nil, err
	}
	if st.writer != c.peer.String() || st.series.Epoch != h.Epoch || g.Owner != s.o.ID {
		st.Close()
		return ship.Welcome{}, nil, c.fail(redoubt.ErrUnavailable, "the group changed meanwhile; connect again")
	}
	w := s.welcome(&g)
	w.Second, w.Sealed, w.Run = s.Second(&g), sealed, lowest
	st.tellEnd(&w)
	if w.Gap, err = s.openGap(ctx, &g, h.GivenUp); err != nil {
		st.Close()
		return ship.Welcome{}, nil, err
	}
	// The gap of a resynchronisation ends with its copy: the journal knows nothing of it.
	if w.Compare = s.resyncFrom(&g); !w.Compare.IsZero() && h.GivenUp == 0 {
		w.Gap = false
	}
	st.contact(h.Head, h.HeadTime)
	st.endWith(conn)
	return w, st, nil
}

// redirect sends a sender to the group's owner.
func (s *Store) redirect(g *catalog.Group) (ship.Welcome, error) {
	info, ok := s.catalog.Node(g.Owner)
	if !ok {
		return ship.Welcome{}, &redoubt.Error{Op: "accept stream of group", Object: string(g.ID), Err: fmt.Errorf("owner %s has no address: %w", g.Owner, redoubt.ErrUnavailable)}
	}
	w := s.welcome(g)
	w.Redirect = info.Addr
	w.Reason = "node " + string(g.Owner) + " owns the group"
	return w, nil
}

// lockGroup lets one Hello of the group at a time pass, and returns the unlock.
func (s *Store) lockGroup(id redoubt.GroupID) func() {
	s.mu.Lock()
	m := s.joining[id]
	if m == nil {
		m = &waitlock.Mutex{}
		s.joining[id] = m
	}
	s.mu.Unlock()
	m.Lock()
	return m.Unlock
}

func (s *Store) welcome(g *catalog.Group) ship.Welcome {
	st := s.catalog.Standing(g.ID)
	w := ship.Welcome{Epoch: g.Epoch, Lineage: g.Lineage, Writer: g.Writer, Committed: g.Committed, Baseline: g.Baseline,
		State: g.State.String(), Owner: string(g.Owner), Anew: st.Anew, Jobs: true, Job: s.order(g), Life: s.catalog.Lives(g.ID).Life}
	w.Disks, w.NextDisk = g.Disks, s.catalog.NextDisk(g.ID)
	w.SharedLink = s.sharesLink(g)
	for _, n := range s.catalog.Nodes() {
		w.Nodes = append(w.Nodes, string(n.ID))
	}
	if g.Held() {
		w.Hold = &ship.Hold{State: g.State.String(), By: st.By, Since: st.Since, Reason: st.Reason}
	}
	return w
}

// create makes the group; renew says that it takes the name of one whose points
// are deleted.
func (s *Store) create(ctx context.Context, h *ship.Hello, renew bool) (catalog.Group, error) {
	of := 0
	for _, g := range s.catalog.Groups() {
		if g.Source == h.Source {
			of++
		}
	}
	if of >= s.o.GroupsEach && !renew {
		return catalog.Group{}, &redoubt.Error{Op: "create group", Object: string(h.Group), Err: fmt.Errorf("%s has %d groups: %w", h.Source, of, redoubt.ErrDenied),
			Hint: "a host may have no more; what it does not need goes by redoubt group unprotect GROUP --delete-points and redoubt group forget GROUP"}
	}
	k, m := h.K, h.M
	if k == 0 {
		k, m = s.o.K, s.o.M
	}
	c := catalog.CreateGroup{ID: h.Group, UUID: h.UUID, Source: h.Source, SourceAddr: h.Advertise,
		Disks: h.Members(), K: k, M: m, Now: s.o.Now().UnixNano()}
	var cmd catalog.Command = c
	if renew {
		cmd = catalog.RenewGroup(c)
	}
	v, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return catalog.Group{}, err
	}
	g, ok := v.(catalog.Group)
	if !ok {
		return catalog.Group{}, &redoubt.Error{Op: "create group", Object: string(h.Group), Err: redoubt.ErrUnavailable}
	}
	s.o.Logger.Info("group created", "group", g.ID, "source", g.Source, "owner", g.Owner, "k", g.K, "m", g.M)
	return g, nil
}

// noteAddress tells the cluster where the group's source listens now, also when
// another host writes the group: reverse replication goes there.
func (s *Store) noteAddress(ctx context.Context, g *catalog.Group, peer pki.Identity, h *ship.Hello) error {
	if h.Advertise == g.SourceAddr || h.Advertise == "" || peer != (pki.Identity{Role: pki.RoleSource, Name: g.Source}) {
		return nil
	}
	v, err := s.node.Propose(ctx, catalog.UpdateGroup{Group: g.ID, SourceAddr: h.Advertise})
	if err != nil {
		return err
	}
	if n, ok := v.(catalog.Group); ok {
		s.o.Logger.Info("the source listens elsewhere", "group", g.ID, "was", g.SourceAddr, "now", n.SourceAddr)
		*g = n
	}
	return nil
}

// checkDisks refuses a source that lacks a disk, or a part of one, that the cluster knows.
func checkDisks(g *catalog.Group, h *ship.Hello) error {
	if len(h.Disks) == 0 {
		return nil
	}
	for _, known := range g.Disks {
		var why, hint string
		switch d, ok := h.Named(known.ID); {
		case !ok || d.Name != known.Name:
			why, hint = "the source does not have disk "+known.Name, fmt.Sprintf("to continue with the disks that the source has: redoubt group unprotect %[1]s, then redoubt group protect %[1]s; the recovery points stay", g.ID)
		case d.Size < known.Size:
			why = fmt.Sprintf("disk %s has %d bytes at the source and %d at the secondary", d.Name, d.Size, known.Size)
			hint = fmt.Sprintf("enlarge its image or device, then at the source: redoubt disk grow %s %s --size %d", g.ID, d.Name, known.Size)
		default:
			continue
		}
		return &redoubt.Error{Op: "accept stream of group", Object: string(g.ID), Err: fmt.Errorf("%s: %w", why, redoubt.ErrInvalid), Hint: hint}
	}
	return nil
}

// receipt records which writes the returned source has lost.
func (s *Store) receipt(ctx context.Context, g *catalog.Group, l *ship.LossSummary) error {
	r := catalog.Receipt{Epoch: l.Head.Epoch, Writes: l.Writes, Bytes: l.Bytes, FirstTime: l.FirstTime, LastTime: l.LastTime}
	if l.Head.LSN > l.Fork.LSN && l.Writes > 0 {
		r.First, r.Last = l.Fork.LSN+1, l.Head.LSN
	}
	if r.Epoch >= g.Epoch {
		return nil // of a writer that has come back meanwhile
	}
	if at, ok := g.Lineage.PartsFrom(r.Epoch); !ok || l.Fork.LSN != min(at, l.Head.LSN) {
		return nil // made for another recovery point than the present one
	}
	if old := g.Receipt; old != nil && old.Epoch == r.Epoch && old.First == r.First && old.Last == r.Last && old.Writes == r.Writes {
		return nil // told before
	}
	r.Time = s.o.Now().UnixNano()
	_, err := s.node.Propose(ctx, catalog.RecordReceipt{Group: g.ID, Receipt: r})
	return err
}
