package target

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	helloTimeout = 10 * time.Second
	// askExpiry is how long an operator's command in a Hello may wait, for example for a quorum. After
	// five seconds the host reports a failure, and the command must not take effect after that.
	askExpiry = 4500 * time.Millisecond
)

var errGroupChanged = fmt.Errorf("the group's epoch or owner changed during the request: %w", redoubt.ErrUnavailable)

// sink answers the Hello with which each sender starts. It implements ship.Sink.
type sink struct {
	*localNode
	streams   *streamTable
	ingest    *ingest
	hosts     *hostGuard
	operator  *operator
	k, m      int // for a new group whose host asks for no number of shards
	maxGroups int // per host

	firstEpoch func(catalog.Group) redoubt.Epoch
	lateKeeper *atomic.Pointer[LateKeeper]
}

// Hello answers a sender in four steps: identify finds its group and checks that it is not a copy
// of the host; record stores what it reports; admit (admit.go) decides whether it may ship; and
// open starts its stream. A relay takes a shorter path (delivery.go).
func (s *sink) Hello(conn context.Context, peer pki.Identity, h ship.Hello) (ship.Welcome, ship.Stream, error) {
	ctx, cancel := context.WithTimeout(conn, helloTimeout)
	defer cancel()
	c := &handshake{sink: s, peer: peer, h: h, arrived: time.Now()}
	if err := c.validate(); err != nil {
		return ship.Welcome{}, nil, err
	}
	defer s.streams.lockGroup(h.Group)()
	if h.Warrant != nil {
		return c.deliver(ctx, conn)
	}
	if w, ok, err := c.identify(ctx); !ok || err != nil {
		return w, nil, err
	}
	w, err := c.record(ctx)
	if err != nil {
		return ship.Welcome{}, nil, err
	}
	v := admit(candidateOf(&c.g, &w, &c.h, peer.String(), s.self))
	switch v {
	case ships:
		return c.open(ctx, conn)
	case redirected:
		w, err = s.redirect(&c.g)
		return w, nil, err
	}
	v.tell(&w, &c.g, &c.h)
	if c.fromHost() && c.g.UUID == h.UUID && c.mayStartAnew() { // with another UUID, it needs a resync order too
		w.Restored, w.Uncompared = c.unseenRestore(), c.uncomparedChange()
	}
	return w, nil, nil
}

// handshake is the state of one call of Hello.
type handshake struct {
	*sink
	peer    pki.Identity
	h       ship.Hello
	g       catalog.Group // the sender's group, updated by each step
	primary bool          // the sender is the host that writes the group, and not from before it was protected again
	behind  string        // why the host cannot have all stored writes, or ""
	arrived time.Time
}

func acceptError(id redoubt.GroupID, cause error, hint string) error {
	return &redoubt.Error{Op: "accept the replication stream of group", Object: string(id), Err: cause, Hint: hint}
}

func (c *handshake) fail(cause error, hint string) error { return acceptError(c.h.Group, cause, hint) }

// sameTerm reports whether a and b are the same group with the same epoch and owner.
func sameTerm(a, b *catalog.Group) bool {
	return a.UUID == b.UUID && a.Epoch == b.Epoch && a.OwnerTerm == b.OwnerTerm
}

// validate refuses a Hello that is wrong for any group.
func (c *handshake) validate() error {
	if err := redoubt.ValidName("group", string(c.h.Group)); err != nil {
		return err
	}
	if c.h.Reverse {
		return c.fail(fmt.Errorf("reverse replication must connect to a protected host, not to a node: %w", redoubt.ErrInvalid), "")
	}
	if c.peer.Role != pki.RoleSource && c.peer.Role != pki.RoleTarget {
		return c.fail(fmt.Errorf("the certificate of %s does not allow replication: %w", c.peer, redoubt.ErrDenied), "replication needs a certificate with the role source or target")
	}
	return nil
}

// fromHost reports whether the sender is the group's own host, even if a node writes the group now.
func (c *handshake) fromHost() bool {
	return c.peer == pki.Identity{Role: pki.RoleSource, Name: c.g.Source}
}

// identify finds the sender's group and checks the sender's incarnation. If ok is false, the
// Welcome refuses the sender or redirects it to the group's owner.
func (c *handshake) identify(ctx context.Context) (w ship.Welcome, ok bool, err error) {
	g, h := &c.g, &c.h
	if err := c.findGroup(ctx); err != nil {
		return w, false, err
	}
	if err := checkDocuments(c.catalog, g); err != nil {
		return w, false, err
	}
	if w, is := c.overtaken(); is {
		return w, false, nil
	}
	// The host writes an epoch that this site does not know, or has given to one of its nodes.
	unknownEpoch := h.Epoch > g.Epoch || h.Epoch == g.Epoch && g.Writer != catalog.SourceWriter(g.Source)
	hostWantsStream := c.fromHost() && g.UUID == h.UUID && !h.Probe
	if unknownEpoch && hostWantsStream && g.State == catalog.StateFailoverCommitPending {
		c.hosts.unfenced.Store(g.ID, g.Epoch)
	}
	if unknownEpoch && hostWantsStream && g.Owner == c.self {
		why := fmt.Sprintf("the secondary site was reinstalled or restored from an older backup: the host is in epoch %d, but the site's own record ends at epoch %d", h.Epoch, g.Epoch)
		if err := c.followEpoch(ctx, h.Epoch, why); err != nil {
			return w, false, err
		}
	}
	// A host to which a VM has moved starts with an empty journal, which is in epoch 1.
	arriving := h.Cuts && !resyncFrom(c.catalog, g).IsZero()
	isWriter := c.peer.Role == pki.RoleSource && c.peer.String() == g.Writer
	c.primary = isWriter && (arriving || !c.mayStartAnew())
	if !c.primary || isSeeding(c.catalog, g) { // no host has shipped the writes of a seed
		return w, true, nil
	}
	if h.Life != nil && !h.Probe && g.Owner != c.self {
		w, err = c.redirect(g)
		return w, false, err
	}
	w = c.welcome(g)
	c.behind, ok, err = c.hosts.checkHost(ctx, g, h, &w)
	return w, ok, err
}

// open starts the stream of a sender that may ship, and records who it is.
func (c *handshake) open(ctx, conn context.Context) (none ship.Welcome, _ ship.Stream, err error) {
	h := &c.h
	if c.peer.Role == pki.RoleTarget { // a removed node stays the writer until the next failover
		err = c.node.Belongs(ctx, c.peer.Name)
	} else if err = checkDisks(&c.g, h); err == nil {
		err = c.hosts.recordSender(ctx, &c.g, h)
	}
	if err != nil {
		return none, nil, err
	}
	var lowest ship.Run
	usesRelays := h.Run != 0 || h.Relayed
	sealed := usesRelays && c.fromHost() && c.catalog.Cluster() != ""
	if sealed {
		if lowest, err = c.recordRun(ctx, &c.g, h.Run, h.Life); err != nil {
			return none, nil, err
		}
	}
	if h.Watch {
		h.GivenUp = 0 // relays have those writes, or another Hello will report the gap
	}
	st, g, err := c.ingest.openStream(ctx, c.g.ID, h)
	if err != nil {
		return none, nil, err
	}
	if st.writer != c.peer.String() || st.series.Epoch != h.Epoch || g.Owner != c.self {
		st.Close()
		return none, nil, c.fail(redoubt.ErrUnavailable, "the group's epoch or owner changed during the request; the sender reconnects automatically")
	}
	w := c.welcome(&g)
	w.Second, w.Sealed, w.Run = c.hosts.Second(&g), sealed, lowest
	st.describeEnd(&w)
	if w.Gap, err = c.openGap(ctx, &g, h.GivenUp); err != nil {
		st.Close()
		return none, nil, err
	}
	w.Compare = resyncFrom(c.catalog, &g)
	// A cut, a comparison or a full copy ends a gap without the journal's list of changed blocks.
	if needsNoList := h.Cuts || !w.Compare.IsZero() || copiesAgain(c.catalog, &g); needsNoList && h.GivenUp == 0 {
		w.Gap = false
	}
	st.recordContact(h.Head, h.HeadTime)
	st.endWith(conn)
	return w, st, nil
}

// redirect sends a sender to the group's owner.
func (s *sink) redirect(g *catalog.Group) (ship.Welcome, error) {
	info, ok := s.catalog.Node(g.Owner)
	if !ok {
		return ship.Welcome{}, acceptError(g.ID, fmt.Errorf("node %s owns the group, but the catalog has no address for that node: %w", g.Owner, redoubt.ErrUnavailable), "")
	}
	w := s.welcome(g)
	w.Redirect = info.Addr
	w.Reason = "node " + string(g.Owner) + " owns the group"
	return w, nil
}

// welcome describes the group's present state to a sender.
func (s *sink) welcome(g *catalog.Group) ship.Welcome {
	st := s.catalog.Standing(g.ID)
	w := ship.Welcome{Epoch: g.Epoch, Lineage: g.Lineage, Writer: g.Writer, Source: g.Source, Committed: g.Committed, Baseline: g.Baseline,
		State: g.State.String(), Owner: string(g.Owner), Anew: st.Anew, Jobs: true, Job: jobOrder(s.catalog, g), Life: s.catalog.Lives(g.ID).Life}
	w.Disks, w.NextDisk = g.Disks, s.catalog.NextDisk(g.ID)
	w.FirstEpoch = s.firstEpoch(*g)
	w.Cuts = s.catalog.OnlyCuts(g.ID, g.Epoch)
	w.SharedLink, w.Thaws = s.ingest.sharesLink(g.Source), true
	for _, n := range s.catalog.Nodes() {
		if w.Nodes = append(w.Nodes, string(n.ID)); n.ID == g.Owner {
			w.OwnerAddr = n.Addr
		}
	}
	if g.Held() {
		w.Hold = &ship.Hold{State: g.State.String(), By: st.By, Since: st.Since, Reason: st.Reason}
	}
	return w
}
