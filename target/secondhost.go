package target

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// Detecting a second host
//
// A clone of a host has its certificate, its group UUID and its journal. What differs is the
// incarnation (ship.Life): a random name for each start of the journal, sent with the names of the
// incarnations before it. The catalog (catalog.Lives) records the accepted incarnation, those that
// were found to be second hosts, and the one that came without the stored writes (Lost).
//
// When another incarnation says Hello, the group's owner decides between a restart and a clone:
//
//  1. If the accepted incarnation is silent and the newcomer has its address, the host has restarted.
//  2. Otherwise the newcomer has a claim. The open stream is ended, which makes a live host
//     reconnect, and the newcomer is told to retry.
//  3. If the accepted incarnation answers a new Welcome, there are two hosts. The newcomer is
//     recorded as a second host and refused.
//  4. If the group has no stream when Options.LifeGrace has passed, the claim succeeds.
//
// After step 1 or 4, a newcomer that descends from the accepted incarnation and has all stored
// writes replaces it. Any other is recorded as Lost, and the group requires a resynchronisation,
// unless one has been ordered and not yet begun (resyncorder.go).
//
// Invariants:
//
//   - Only an answer to a Welcome that was sent after the claim proves that a host is alive.
//     Heartbeats and deltas do not: they can arrive long after their sender has died.
//   - The incarnation that has the stream keeps it for as long as it answers.
//   - A second host and its descendants stay refused until an operator chooses one (Resync).
//   - If the accepted incarnation returns, the mismatch that a Lost one caused is withdrawn.
//   - Relays may still deliver for the accepted incarnation. Their stream is stopped, and the
//     newcomer is classified again, before it takes over.
//   - Claims are decided under the group's Hello lock, and live only in the owner's memory: a new
//     owner starts the wait again. Results go to the catalog by compare-and-swap (SetLives.Was).

const (
	claimKept   = time.Minute     // a claim that is not repeated is forgotten after this
	claimSilent = 3 * time.Second // a stream without heartbeats counts as dead after this
	secondFresh = 3 * time.Minute // a second host is reported for this long after its last Hello
	secondNoted = time.Minute     // the time of that Hello is recorded at most this often
)

// hostGuard decides which incarnation of a host may write its group.
type hostGuard struct {
	*localNode
	streams  *streamTable
	contacts *contactTable
	grace    time.Duration // Options.LifeGrace

	unfenced sync.Map // by group: the failover's epoch in which its host was found to write on

	mu         sync.Mutex
	claims     map[redoubt.GroupID]*claim
	successors map[redoubt.GroupID]claim // of incarnations that are known only from relays
}

// claim is the attempt of an incarnation to replace the accepted one.
type claim struct {
	life    string
	since   time.Time
	heard   time.Time
	stream  uint64 // streams with a larger number were opened after the claim
	refuted bool   // the accepted incarnation has answered since
}

// is reports whether c is a claim of the incarnation life that has not expired.
func (c *claim) is(life string, now time.Time) bool {
	return c != nil && c.life == life && now.Sub(c.heard) <= claimKept
}

// challenge records the claim of h's sender and makes the accepted incarnation reconnect. The claim
// is decided once that has happened (alive), or once it has been silent for long enough.
func (hg *hostGuard) challenge(l *catalog.Lives, h *ship.Hello) (alive, decided bool) {
	now := time.Now()
	hg.mu.Lock()
	// The Hello lock keeps new streams out, so a stream found here was open when the contact was read.
	heard := hg.contacts.get(h.Group).heard
	c, st := hg.claims[h.Group], hg.streams.get(h.Group)
	if st != nil && st.unattended { // no sign of the host
		st = nil
	}
	if !c.is(h.Life.ID, now) {
		silent := st == nil || now.Sub(heard) > claimSilent
		if silent && (l.Addr == h.From || l.Addr == "") { // the host has restarted
			hg.mu.Unlock()
			return false, true
		}
		c = &claim{life: h.Life.ID, since: now, stream: hg.streams.newest()}
		hg.claims[h.Group] = c
	}
	c.heard = now
	alive = c.refuted
	predatesClaim := st != nil && st.number <= c.stream
	decided = alive || st == nil && now.Sub(c.since) >= hg.grace
	hg.mu.Unlock()
	if predatesClaim {
		st.stop(st.storeError(fmt.Errorf("another host is connecting with this host's identity: %w", redoubt.ErrUnavailable), "the secondary site closed this connection to test whether the original host is still running; this host reconnects automatically"))
	}
	return alive, decided
}

// answered records that the sender of a stream has answered a Welcome.
func (hg *hostGuard) answered(st *stream) {
	hg.mu.Lock()
	defer hg.mu.Unlock()
	if c := hg.claims[st.group]; c != nil && st.number > c.stream {
		c.refuted = c.refuted || st.life != "" && st.life != c.life
	}
}

// graceExpired reports whether the accepted incarnation has had its time to reconnect since a relay
// first delivered for the incarnation of h.
func (hg *hostGuard) graceExpired(h *ship.Hello) bool {
	hg.mu.Lock()
	defer hg.mu.Unlock()
	c, now := hg.successors[h.Group], time.Now()
	if !c.is(h.Life.ID, now) {
		c = claim{life: h.Life.ID, since: now}
	}
	c.heard = now
	hg.successors[h.Group] = c
	return now.Sub(c.since) >= hg.grace
}

// checkHost reports whether the sender of h may continue. If it may but lacks stored writes, why
// gives the reason. If it may not, either w refuses it or err tells it to retry.
func (hg *hostGuard) checkHost(ctx context.Context, g *catalog.Group, h *ship.Hello, w *ship.Welcome) (why string, ok bool, err error) {
	if h.Life == nil {
		return "", true, nil
	}
	l := hg.catalog.Lives(g.ID)
	compares := h.Epoch < g.Epoch && orderUnused(hg.catalog, g)
	k, why := relationOf(&l, g, h, compares)
	owns := g.Owner == hg.self && !h.Probe
	switch {
	case k == secondHost:
		return "", false, hg.refuseSecond(ctx, g, h, l, w)
	case k == sameStart && owns:
		return "", true, hg.withdrawMismatch(ctx, g, h.Life, l)
	case k == sameStart, k == laterStart && !owns:
		return "", true, nil
	case k == olderCopy && l.Lost == h.Life.ID:
		return why, true, nil // it is known, and an operator decides
	case !owns && !h.Probe:
		return "", true, nil // the owner decides
	case h.Probe:
		return "", false, undecided(h)
	}
	alive, decided := hg.challenge(&l, h)
	takesOver := decided && !alive && k == laterStart
	if _, relayed := runsOf(hg.catalog, g); relayed && takesOver {
		if err := hg.endDeliveries(ctx, g); err != nil {
			return "", false, err
		}
		k, why = relationOf(&l, g, h, compares)
	}
	switch {
	case !decided:
		return "", false, undecided(h)
	case alive:
		return "", false, hg.refuseSecond(ctx, g, h, l, w)
	case k == laterStart:
		return "", true, hg.withdrawMismatch(ctx, g, h.Life, l)
	case compares:
		return "", true, nil // all disks are compared, and the accepted incarnation is silent
	}
	l.Lost = h.Life.ID
	return why, true, hg.setLives(ctx, catalog.SetLives{Group: g.ID, Was: l.Life, Lives: l})
}

func undecided(h *ship.Hello) error {
	return acceptError(h.Group, fmt.Errorf("this host is not accepted as %s yet, because another host recently connected under that name: %w", h.Source, redoubt.ErrUnavailable),
		"this host retries automatically; the secondary site waits a few seconds for the other host to reconnect")
}

func (hg *hostGuard) setLives(ctx context.Context, c catalog.SetLives) error {
	c.Now = hg.now().UnixNano()
	return hg.propose(ctx, c)
}

// endDeliveries stops the stream that relays feed, and updates g. Without this they could deliver
// past the write that a new incarnation continues from. The caller holds the group's Hello lock.
func (hg *hostGuard) endDeliveries(ctx context.Context, g *catalog.Group) error {
	if st := hg.streams.get(g.ID); st != nil && st.relayed {
		st.stop(st.storeError(redoubt.ErrClosed, "the stream was closed because the host has restarted"))
	}
	now, err := hg.history.CurrentGroup(ctx, g.ID)
	if err != nil {
		return err
	}
	if !sameTerm(&now, g) {
		return acceptError(g.ID, errGroupChanged, "")
	}
	*g = now
	return nil
}

// withdrawMismatch undoes the mismatch that a Lost incarnation caused, now that the accepted one is
// back. The Lost one was a second host, unless host came back by reverse replication instead.
func (hg *hostGuard) withdrawMismatch(ctx context.Context, g *catalog.Group, host *ship.Life, l catalog.Lives) error {
	if l.Lost == "" {
		return nil
	}
	back, second := l, descendsFromAccepted(&l, host)
	if second {
		now := hg.now().UnixNano()
		back = l.Note(catalog.OtherLife{Life: l.Lost, Since: now, Seen: now})
	}
	back.Lost = ""
	if err := hg.setLives(ctx, catalog.SetLives{Group: g.ID, Was: l.Life, Lives: back, Found: true}); err != nil {
		return err
	}
	if second {
		hg.logger.Warn("the original host has reconnected; the mismatch that required a resynchronisation came from another host with the same identity, so the resynchronisation is no longer needed", "group", g.ID, "source", g.Source)
	}
	n, err := hg.group(g.ID)
	if err == nil {
		*g = n
	}
	return err
}

// descendsFromAccepted reports whether the newest of host's incarnations that the catalog knows is the accepted one.
func descendsFromAccepted(l *catalog.Lives, host *ship.Life) bool {
	for _, life := range slices.Backward(append(slices.Clone(host.Before), ship.PastLife{ID: host.ID})) {
		if life.ID == l.Lost || life.ID == l.Life {
			return life.ID != l.Lost
		}
	}
	return false
}

// recordSender records the sector sizes of the sender's disks, with which their points are exported,
// and makes its incarnation the accepted one. While the nodes are being upgraded the catalog can
// record neither; stream.recordSenderLate does it afterwards.
func (hg *hostGuard) recordSender(ctx context.Context, g *catalog.Group, h *ship.Hello) error {
	if hg.catalog.Cluster() == "" {
		return nil
	}
	if sectors := catalog.SectorsOf(h.Disks); !hg.catalog.SectorsOf(g.ID).Covers(sectors) {
		if err := hg.propose(ctx, catalog.NoteSectors{Group: g.ID, Sectors: sectors}); err != nil {
			return err
		}
	}
	l := hg.catalog.Lives(g.ID)
	if h.Life == nil || l.Life == h.Life.ID && l.Epoch == g.Epoch {
		return nil
	}
	was := l.Life
	l.Life, l.Epoch, l.Addr, l.Lost = h.Life.ID, g.Epoch, h.From, ""
	return hg.setLives(ctx, catalog.SetLives{Group: g.ID, Was: was, Lives: l})
}

// refuseSecond records the sender of h as a second host, and puts the refusal into w.
func (hg *hostGuard) refuseSecond(ctx context.Context, g *catalog.Group, h *ship.Hello, l catalog.Lives, w *ship.Welcome) error {
	now := hg.now().UnixNano()
	o, known := l.Other(h.Life.ID)
	if !known {
		o = catalog.OtherLife{Life: h.Life.ID, Since: now}
	}
	if !known || o.Addr != h.From || time.Duration(now-o.Seen).Abs() > secondNoted {
		o.Addr, o.Seen = h.From, now
		if err := hg.setLives(ctx, catalog.SetLives{Group: g.ID, Was: l.Life, Lives: l.Note(o)}); err != nil {
			return err
		}
	}
	w.Second = &ship.Second{Source: g.Source, Refused: true, Here: ship.Speaker{Addr: o.Addr, Life: o.Life}, Other: ship.Speaker{Addr: l.Addr, Life: l.Life}, Since: o.Since}
	w.Reason, w.Job, w.Hold = w.Second.Text(), nil, nil
	if !known {
		hg.logger.Warn("duplicate host identity: two hosts are connecting as the same protected host", "group", g.ID, "what", w.Reason, "hint", w.Second.Hint(g.ID))
	}
	return nil
}

// Second returns the second host that uses the identity of the group's host, in the form in which
// it is reported to the accepted one, or nil.
func (hg *hostGuard) Second(g *catalog.Group) *ship.Second {
	l := hg.catalog.Lives(g.ID)
	if len(l.Others) == 0 || g.Writer != catalog.SourceWriter(g.Source) {
		return nil
	}
	o := l.Others[len(l.Others)-1]
	if hg.now().Sub(time.Unix(0, o.Seen)).Abs() > secondFresh { // the clock may have been set back since
		return nil
	}
	return &ship.Second{Source: g.Source, Here: ship.Speaker{Addr: l.Addr, Life: l.Life}, Other: ship.Speaker{Addr: o.Addr, Life: o.Life}, Since: o.Since}
}

// HostUnfenced reports whether the group's uncommitted failover has failed to fence its host,
// because the host is in an epoch that this site has forgotten.
func (hg *hostGuard) HostUnfenced(g *catalog.Group) bool {
	epoch, _ := hg.unfenced.Load(g.ID)
	return g.State == catalog.StateFailoverCommitPending && epoch == g.Epoch
}
