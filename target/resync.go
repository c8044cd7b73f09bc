package target

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/timeline"
)

// lostIdentity reports whether h comes from the group's own host, which has lost the group's UUID,
// and is only a query or is for the same disks. After a failover any disks will do, because the host
// must learn that it is fenced. The same goes for a VM that has moved, which may have gained a disk.
// While a resynchronisation is pending, one common disk suffices, because the host can add and grow disks.
func lostIdentity(g *catalog.Group, peer pki.Identity, h *ship.Hello) bool {
	failedOver := g.Writer != catalog.SourceWriter(g.Source) && g.State != catalog.StateUnprotected
	moved := h.Cuts && g.State == catalog.StateResyncing
	pending := g.State == catalog.StateResyncRequired || g.State == catalog.StateResyncing
	sameDisks := slices.EqualFunc(h.Disks, g.Disks, func(a, b redoubt.Disk) bool {
		a.Sector = b.Sector // the catalog keeps them beside the group
		return a == b
	})
	ownHost := !h.Reverse && peer == pki.Identity{Role: pki.RoleSource, Name: g.Source}
	return ownHost && (h.Inquires() || failedOver || moved || sameDisks || pending && shareDisk(h.Disks, g.Disks))
}

// shareDisk reports whether both lists have a disk with the same number and name.
func shareDisk(here, there []redoubt.Disk) bool {
	for _, a := range here {
		if slices.ContainsFunc(there, func(b redoubt.Disk) bool { return a.ID == b.ID && a.Name == b.Name }) {
			return true
		}
	}
	return false
}

// checkJournal checks that the host's journal continues the stored history. If it does not, the
// group requires a resynchronisation, and w says so.
func (c *handshake) checkJournal(ctx context.Context, w *ship.Welcome) error {
	g, h := &c.g, &c.h
	if h.Inquires() {
		return nil // it has no journal
	}
	if isSeeding(c.catalog, g) {
		if !g.Held() { // else it gets no stream anyway
			w.Lost, w.Reason, w.Seeding = seedingReason, seedingReason, true
		}
		return nil
	}
	if err := c.resumeResync(ctx, w); err != nil {
		return err
	}
	if w.Compare = resyncFrom(c.catalog, g); !w.Compare.IsZero() && h.Epoch < g.Epoch && c.mayCompare() {
		w.Reason = fmt.Sprintf("epoch %d begins with a comparison of the disks", g.Epoch)
		w.Restored, w.Uncompared = c.unseenRestore(), c.uncomparedChange()
		return nil // its journal does not matter, because it starts a new one
	}
	known := c.catalog.Binding(g.ID)
	lives := c.catalog.Lives(g.ID)
	reason := mismatch(g, &known, &lives, h, c.behind)
	_, inGap := c.catalog.OpenGapOf(g.ID, g.Epoch)
	if cannotCatchUp := inGap && h.LacksGapList && h.Epoch == g.Epoch; reason == "" && cannotCatchUp {
		reason = "the secondary site is waiting for the end of a catch-up, but the host no longer has the list of changed blocks"
	}
	firstJournal := known.Journal == "" && h.Journal != "" && h.Epoch == g.Epoch
	switch {
	case reason == "" && firstJournal:
		return c.propose(ctx, catalog.BindJournal{Group: g.ID, Epoch: g.Epoch, Journal: h.Journal})
	case reason == "":
		return nil
	case g.Baseline == 0 && g.Committed.LSN == 0 && g.UUID == h.UUID: // nothing is stored to compare with
		if !h.Probe {
			if err := c.followEpoch(ctx, g.Epoch, reason); err != nil {
				return err
			}
			*w = c.welcome(g)
		}
		return nil
	case g.State == catalog.StateUnprotected && g.UUID == h.UUID && g.Epoch == h.Epoch:
		return nil // protecting it again copies everything
	case known.Lost == "" || !resyncRequired(g):
		if err := c.propose(ctx, catalog.RequireResync{Group: g.ID, Epoch: g.Epoch, Reason: reason, Now: c.now().UnixNano()}); err != nil {
			return err
		}
		c.logger.Warn("a resynchronisation is needed", "group", g.ID, "why", reason)
	}
	w.Lost, w.Reason, w.State = reason, reason, catalog.StateResyncRequired.String()
	w.Compare = redoubt.Position{}
	return nil
}

// resyncInterrupted reports whether a cancelled failover has interrupted a resynchronisation before
// anything was stored. Cancelling returns the group to Resyncing, but in an epoch without a gap.
func resyncInterrupted(c *catalog.Catalog, g *catalog.Group) bool {
	// A gap's end is known before the last writes within it have arrived.
	unfinished := func(gap timeline.Gap) bool {
		awaitsWrites := gap.Open() || gap.Whole > g.Committed.LSN
		return gap.Epoch == g.Epoch && gap.Cause != timeline.GapReread && awaitsWrites
	}
	return g.State == catalog.StateResyncing && !copiesAgain(c, g) && !slices.ContainsFunc(c.Gaps(g.ID), unfinished)
}

// resumeResync restarts an interrupted resynchronisation.
func (c *handshake) resumeResync(ctx context.Context, w *ship.Welcome) error {
	g := &c.g
	if !resyncInterrupted(c.catalog, g) || !c.mayCompare() {
		return nil
	}
	if now, _ := c.catalog.Group(g.ID); now.State != catalog.StateResyncing || now.Committed != g.Committed {
		return nil // the gap has just been closed
	}
	ok, err := c.update(ctx, g, catalog.BeginResync{Group: g.ID, NewEpoch: g.Epoch + 1, Now: c.now().UnixNano()})
	if ok {
		answer := w.Answer
		*w = c.welcome(g)
		w.Answer = answer
	}
	return err
}

// copiesAgain reports whether the host is copying all of its disks because the group was protected again.
func copiesAgain(c *catalog.Catalog, g *catalog.Group) bool {
	st := c.Standing(g.ID)
	if g.State == catalog.StateInitialSync {
		// Standing.Gap is not set for a group without recovery points, so check whether
		// protection was restarted in the current epoch.
		return st.Anew == g.Epoch
	}
	// Standing.Gap stays set if a failover has abandoned the copy, so this epoch must be hidden too.
	hidden := func(t timeline.Track) bool { return t.Epoch == g.Epoch && t.Horizon > g.Committed.LSN }
	return st.Gap && slices.ContainsFunc(c.Retention(g.ID).Tracks, hidden)
}

// followEpoch moves the group on to its host's epoch e. The site does not know that epoch if it was
// reinstalled, or restored from a backup taken before a failover.
func (c *handshake) followEpoch(ctx context.Context, e redoubt.Epoch, reason string) error {
	g, was := &c.g, c.g.Epoch
	if g.Moved() { // both sites may have written since, so the host alone cannot end the failover
		return &redoubt.Error{Op: "update the secondary site's outdated records to the host's epoch for group", Object: string(g.ID), Err: fmt.Errorf("%s; according to the site's record, the group is failed over and %s serves the production disks: %w", reason, g.Writer, redoubt.ErrState),
			Hint: "if this host's disks are the right ones, protect them under another name (redoubt group remove " + string(g.ID) + " --force, then redoubt protect --group NAME; " +
				"or rename the group in the configuration file and restart redoubtd); the old name keeps its recovery points. " +
				"If the secondary site's disks are the right ones, stop redoubtd on this host, move the directory named journal out of DATA_DIR/groups/" + string(g.ID) +
				", create the file without-journal in the group's directory, and start redoubtd; the data that differs is saved as a branch"}
	}
	ok, err := c.update(ctx, g, catalog.FollowEpoch{Group: g.ID, Epoch: g.Epoch, Source: e, Reason: reason, Now: c.now().UnixNano()})
	if ok {
		c.logger.Warn("the secondary site had no record of the host's epoch, and has updated the group to match the host", "group", g.ID, "source", e, "was", was, "now", g.Epoch, "state", g.State.String(), "why", reason)
	}
	return err
}

// resyncFrom returns the position that the host must compare its disks with, or zero.
func resyncFrom(c *catalog.Catalog, g *catalog.Group) redoubt.Position {
	gap, open := c.OpenGapOf(g.ID, g.Epoch)
	f, ok := g.Lineage.Find(g.Epoch)
	opensEpoch := open && ok && gap.After == f.At
	if !opensEpoch || gap.Cause != timeline.GapResync {
		return redoubt.Position{}
	}
	return redoubt.Position{Epoch: f.Parent, LSN: f.At}
}

// openGap records a gap if the committed writes end before givenUp, the last LSN that the host's
// journal has dropped. It reports whether the committed writes end in a gap.
func (s *sink) openGap(ctx context.Context, g *catalog.Group, givenUp redoubt.LSN) (bool, error) {
	_, open := s.catalog.OpenGapOf(g.ID, g.Epoch)
	if open || givenUp <= g.Committed.LSN {
		return open, nil
	}
	err := s.propose(ctx, catalog.OpenGap{Group: g.ID, Epoch: g.Epoch, OwnerTerm: g.OwnerTerm, After: g.Committed.LSN,
		Cause: timeline.GapOverflow, Now: s.now().UnixNano()})
	if err != nil {
		return false, err
	}
	s.logger.Warn("the host's journal overflowed; there are no new recovery points until replication has caught up", "group", g.ID, "last_point", g.Committed.String(), "given_up", givenUp)
	return true, nil
}

// resyncer starts the resynchronisations that an operator or the end of a seed import asks for.
type resyncer struct {
	*localNode
	hosts *hostGuard
}

// Resync begins an epoch in which the group's host sends the blocks that differ from the committed
// ones. If two hosts use the same identity, host must give the address or incarnation of one of them.
func (r *resyncer) Resync(ctx context.Context, id redoubt.GroupID, host string) (catalog.Group, error) {
	g, err := r.history.CurrentGroup(ctx, id)
	if err != nil {
		return g, err
	}
	l := r.catalog.Lives(id)
	with, err := r.chooseHost(&g, &l, host)
	if err != nil {
		return g, err
	}
	if isSeeding(r.catalog, &g) && g.State == catalog.StateInitialSync { // which allows no resynchronisation
		if err := r.propose(ctx, catalog.RequireResync{Group: id, Epoch: g.Epoch, Reason: "a seed was imported", Now: r.now().UnixNano()}); err != nil {
			return g, err
		}
	}
	if with.Life == l.Life {
		err = r.propose(ctx, catalog.BeginResync{Group: id, NewEpoch: g.Epoch + 1, Now: r.now().UnixNano()})
	} else {
		next := catalog.Lives{Life: with.Life, Epoch: g.Epoch + 1, Addr: with.Addr, Others: l.Others}
		if host != "" {
			now := r.now().UnixNano()
			next = next.Note(catalog.OtherLife{Life: l.Life, Addr: l.Addr, Since: now, Seen: now})
		}
		next.Others = slices.DeleteFunc(slices.Clone(next.Others), func(o catalog.OtherLife) bool { return o.Life == with.Life })
		err = r.hosts.setLives(ctx, catalog.SetLives{Group: id, Was: l.Life, Lives: next, Resync: g.Epoch + 1})
	}
	if err != nil {
		return g, err
	}
	if err := r.discardCorruptDocuments(ctx, id); err != nil {
		return g, err
	}
	r.logger.Warn("resynchronisation started", "group", id, "epoch", g.Epoch+1, "from", g.Committed.String(), "with", with.String())
	return r.group(id)
}

// chooseHost finds the host with which the group is resynchronised.
func (r *resyncer) chooseHost(g *catalog.Group, l *catalog.Lives, host string) (ship.Speaker, error) {
	right := ship.Speaker{Addr: l.Addr, Life: l.Life}
	all := []ship.Speaker{right}
	if l.Lost != "" && l.Lost != l.Life {
		all = append(all, ship.Speaker{Life: l.Lost})
	}
	for _, o := range l.Others {
		all = append(all, ship.Speaker{Addr: o.Addr, Life: o.Life})
	}
	fail := func(cause error, why string) (ship.Speaker, error) {
		return right, &redoubt.Error{Op: "resynchronise group", Object: string(g.ID), Err: fmt.Errorf("%s: %w", why, cause),
			Hint: fmt.Sprintf("choose the host that has the correct disks, by its address or by the ID that its redoubtd got at startup: redoubt resync %s --host HOST; the known hosts are %s", g.ID, slices.Compact(all))}
	}
	if host == "" {
		if n := r.hosts.Second(g); n != nil {
			return fail(redoubt.ErrState, n.Text())
		}
		if l.Lost != "" { // the accepted incarnation is gone, and this one came instead
			return ship.Speaker{Life: l.Lost}, nil
		}
		return right, nil
	}
	all = slices.DeleteFunc(all, func(p ship.Speaker) bool { return p.Life == "" })
	named := slices.DeleteFunc(slices.Clone(all), func(p ship.Speaker) bool { return p.Life != host && p.Addr != host })
	switch len(named) {
	case 0:
		return fail(redoubt.ErrNotFound, "no host with the address or ID "+host+" has connected as "+g.Source)
	case 1:
		return named[0], nil
	}
	return fail(redoubt.ErrInvalid, "several hosts have connected from the address "+host)
}
