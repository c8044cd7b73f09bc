package target

import (
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// lostIdentity reports whether a hello of the group's own host, which does not
// know the group's UUID any more, is for the same disks, or only asks. While a master
// target has production any disks will do: the host must learn that it is fenced.
func lostIdentity(g *catalog.Group, peer pki.Identity, h *ship.Hello) bool {
	failedOver := g.Writer != catalog.SourceWriter(g.Source) && g.State != catalog.StateUnprotected
	return !h.Reverse && peer == (pki.Identity{Role: pki.RoleSource, Name: g.Source}) && (h.Inquires() || failedOver || slices.EqualFunc(h.Disks, g.Disks, func(a, b redoubt.Disk) bool {
		a.Sector = b.Sector // the catalog keeps them beside the group
		return a == b
	}))
}

// checkJournal finds out whether the writer's journal is the one that was known,
// and puts into w what the source must do if it is not. why is what is known
// already to speak against it.
func (s *Store) checkJournal(ctx context.Context, g *catalog.Group, h *ship.Hello, w *ship.Welcome, why string) error {
	if h.Inquires() {
		return nil // it has none
	}
	if s.Seeding(g) {
		if !g.Held() { // else it gets no stream anyway
			w.Lost, w.Reason, w.Seeding = seedingReason, seedingReason, true
		}
		return nil
	}
	if err := s.resumeResync(ctx, g, w); err != nil {
		return err
	}
	if w.Compare = s.resyncFrom(g); !w.Compare.IsZero() && h.Epoch < g.Epoch {
		w.Reason = fmt.Sprintf("epoch %d begins with a comparison of the disks", g.Epoch)
		return nil // whatever its journal is: another one begins
	}
	known := s.catalog.Binding(g.ID)
	lives := s.catalog.Lives(g.ID)
	reason := mismatch(g, &known, &lives, h, why)
	switch {
	case reason == "" && known.Journal == "" && h.Journal != "" && h.Epoch == g.Epoch:
		_, err := s.node.Propose(ctx, catalog.BindJournal{Group: g.ID, Epoch: g.Epoch, Journal: h.Journal})
		return err
	case reason == "":
		return nil
	case g.Baseline == 0 && g.Committed.LSN == 0 && g.UUID == h.UUID: // nothing is stored that it could be compared with
		if !h.Probe {
			if err := s.followEpoch(ctx, g, g.Epoch, reason); err != nil {
				return err
			}
			*w = s.welcome(g)
		}
		return nil
	case known.Lost == "" || !resyncRequired(g):
		if _, err := s.node.Propose(ctx, catalog.RequireResync{Group: g.ID, Epoch: g.Epoch, Reason: reason, Now: s.o.Now().UnixNano()}); err != nil {
			return err
		}
		s.o.Logger.Warn("a resynchronisation is needed", "group", g.ID, "why", reason)
	}
	w.Lost, w.Reason, w.State = reason, reason, catalog.StateResyncRequired.String()
	return nil
}

// resumeResync begins a resynchronisation again that a cancelled failover has interrupted before
// anything was stored. The cancel returns the group to Resyncing, but in an epoch without a gap.
func (s *Store) resumeResync(ctx context.Context, g *catalog.Group, w *ship.Welcome) error {
	if g.State != catalog.StateResyncing {
		return nil
	}
	if _, open := s.catalog.OpenGapOf(g.ID, g.Epoch); open || s.catalog.Standing(g.ID).Gap {
		return nil
	}
	if now, _ := s.catalog.Group(g.ID); now.State != catalog.StateResyncing || now.Committed != g.Committed {
		return nil // the gap has just been closed
	}
	v, err := s.node.Propose(ctx, catalog.BeginResync{Group: g.ID, NewEpoch: g.Epoch + 1, Now: s.o.Now().UnixNano()})
	if n, ok := v.(catalog.Group); ok && err == nil {
		answer := w.Answer
		*g, *w = n, s.welcome(&n)
		w.Answer = answer
	}
	return err
}

// followEpoch brings g to the epoch of its source, of which this site knows nothing:
// it was installed again, or put back to a copy of before a failover.
func (s *Store) followEpoch(ctx context.Context, g *catalog.Group, e redoubt.Epoch, reason string) error {
	if g.Moved() { // both sites may have written since: a source's word ends no production
		return &redoubt.Error{Op: "follow the source of group", Object: string(g.ID), Err: fmt.Errorf("%s, in which %s has production: %w", reason, g.Writer, redoubt.ErrState),
			Hint: "if this host's disks are right, protect them under another name (redoubt group delete " + string(g.ID) + " --force, then redoubt protect --group NAME; " +
				"or rename the group in the configuration file and restart redoubtd); the old name keeps its recovery points. " +
				"If the secondary's are, stop redoubtd here, move the folder journal out of DATA_DIR/groups/" + string(g.ID) + ", create the file without-journal there, and start it; what differs is kept as a branch"}
	}
	v, err := s.node.Propose(ctx, catalog.FollowEpoch{Group: g.ID, Epoch: g.Epoch, Source: e, Reason: reason, Now: s.o.Now().UnixNano()})
	if err != nil {
		return err
	}
	if n, ok := v.(catalog.Group); ok {
		s.o.Logger.Warn("the group goes on from the epoch of its source", "group", g.ID, "source", e, "was", g.Epoch, "now", n.Epoch, "state", n.State.String(), "why", reason)
		*g = n
	}
	return nil
}

// resyncFrom returns the position whose content the source compares its disks
// with, zero if it does not.
func (s *Store) resyncFrom(g *catalog.Group) redoubt.Position {
	gap, open := s.catalog.OpenGapOf(g.ID, g.Epoch)
	f, ok := g.Lineage.Find(g.Epoch)
	if !open || !ok || gap.After != f.At || gap.Cause != catalog.GapResync {
		return redoubt.Position{}
	}
	return redoubt.Position{Epoch: f.Parent, LSN: f.At}
}

// openGap notes in the catalog that what the source ships next leaves a gap, if
// what is committed ends before givenUp, the last LSN that the source's journal
// gave up. It reports whether what is committed ends in a gap.
func (s *Store) openGap(ctx context.Context, g *catalog.Group, givenUp redoubt.LSN) (bool, error) {
	_, open := s.catalog.OpenGapOf(g.ID, g.Epoch)
	if open || givenUp <= g.Committed.LSN {
		return open, nil
	}
	_, err := s.node.Propose(ctx, catalog.OpenGap{Group: g.ID, Epoch: g.Epoch, OwnerTerm: g.OwnerTerm, After: g.Committed.LSN,
		Cause: catalog.GapOverflow, Now: s.o.Now().UnixNano()})
	if err != nil {
		return false, err
	}
	s.o.Logger.Warn("the source's journal overflowed: no points until it has caught up", "group", g.ID, "last_point", g.Committed.String(), "given_up", givenUp)
	return true, nil
}

// Resync begins an epoch in which the group's source ships what differs from
// what is committed. While two hosts speak as that source it is refused: see ResyncWith.
func (s *Store) Resync(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	return s.ResyncWith(ctx, id, "")
}

// ResyncWith is Resync with the host of that address, or of that life. "" means
// the only one that there is.
func (s *Store) ResyncWith(ctx context.Context, id redoubt.GroupID, host string) (catalog.Group, error) {
	if err := s.node.Barrier(ctx); err != nil {
		return catalog.Group{}, err
	}
	g, err := s.group(id)
	if err != nil {
		return g, err
	}
	l := s.catalog.Lives(id)
	with, err := s.choose(&g, &l, host)
	if err != nil {
		return g, err
	}
	if err := s.endSeeding(ctx, &g); err != nil {
		return g, err
	}
	if with.Life == l.Life {
		_, err = s.node.Propose(ctx, catalog.BeginResync{Group: id, NewEpoch: g.Epoch + 1, Now: s.o.Now().UnixNano()})
	} else {
		next := catalog.Lives{Life: with.Life, Epoch: g.Epoch + 1, Addr: with.Addr, Others: l.Others}
		if host != "" {
			now := s.o.Now().UnixNano()
			next = next.Note(catalog.OtherLife{Life: l.Life, Addr: l.Addr, Since: now, Seen: now})
		}
		next.Others = slices.DeleteFunc(slices.Clone(next.Others), func(o catalog.OtherLife) bool { return o.Life == with.Life })
		err = s.setLives(ctx, catalog.SetLives{Group: id, Was: l.Life, Lives: next, Resync: g.Epoch + 1})
	}
	if err != nil {
		return g, err
	}
	if err := s.discardCorruptDocuments(ctx, id); err != nil {
		return g, err
	}
	s.o.Logger.Warn("a resynchronisation begins", "group", id, "epoch", g.Epoch+1, "from", g.Committed.String(), "with", with.String())
	return s.group(id)
}

// choose finds the host with which the group is resynchronised.
func (s *Store) choose(g *catalog.Group, l *catalog.Lives, host string) (ship.Speaker, error) {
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
			Hint: fmt.Sprintf("name the one whose disks are right, by its address or its start: redoubt resync %s --host HOST; known are %s", g.ID, slices.Compact(all))}
	}
	if host == "" {
		if n := s.Second(g); n != nil {
			return fail(redoubt.ErrState, n.Text())
		}
		if l.Lost != "" { // the right one is gone, and this is what came in its place
			return ship.Speaker{Life: l.Lost}, nil
		}
		return right, nil
	}
	all = slices.DeleteFunc(all, func(p ship.Speaker) bool { return p.Life == "" })
	named := slices.DeleteFunc(slices.Clone(all), func(p ship.Speaker) bool { return p.Life != host && p.Addr != host })
	switch len(named) {
	case 0:
		return fail(redoubt.ErrNotFound, "no host "+host+" has spoken as "+g.Source)
	case 1:
		return named[0], nil
	}
	return fail(redoubt.ErrInvalid, "several have spoken from "+host)
}
