package export

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/verifyschedule"
	"github.com/redoubt-dr/redoubt/ship"
)

// lifecycle opens and closes productions, and after a restart reopens or removes every instance.
type lifecycle struct {
	*node
	registry *registry
	opener   *opener
	kept     *keptCopies
	unstored *unstoredWrites

	monitor blockdev.Monitor     // of the data files of all productions
	pacer   verifyschedule.Pacer // of their periodic verification
}

// outlive is asked before disks are opened again after a restart: they will be
// writable, and the process before may have sent the word that gives them up. The
// claim makes that word void, or the epoch shows that it was heard: then over is true.
func (lc *lifecycle) outlive(s Spec) (over bool, err error) {
	j, ok := lc.o.Node.Catalog().RunningJob(s.Group)
	if !ok || s.Kind != KindFailover || j.Kind != catalog.JobFailback {
		return false, nil
	}
	_, err = lc.o.Node.Propose(lc.ctx, catalog.ClaimJob{Job: ref(j), Node: lc.o.ID, Term: j.Term + 1, Now: lc.o.Now().UnixNano()})
	if err != nil && !errors.Is(err, redoubt.ErrState) && !errors.Is(err, redoubt.ErrFenced) {
		return false, err
	}
	g, err := lc.group(lc.ctx, s.Group)
	return err == nil && g.Epoch != s.Epoch, err
}

// openProduction opens the point at which g's epoch began, whose last write was
// made at when, as g's production here. If that fails, it keeps trying in the
// background if retry is set, and otherwise deletes what it has created.
func (lc *lifecycle) openProduction(ctx context.Context, g catalog.Group, when time.Time, hydrate, retry bool) (*Instance, error) {
	if err := lc.dropProduction(g.ID); err != nil {
		lc.o.Logger.Error("cannot remove the disks that the previous failover opened", "group", string(g.ID), "err", err)
	}
	generation := ServingOf(lc.o.Node.Catalog(), g).Generation
	spec := lc.specAt(g, g.Base(), when, Spec{Kind: KindFailover, ID: ProductionID(g.Epoch), Hydrate: hydrate, Generation: generation, Boot: lc.o.Boot})
	dir := lc.dir(spec)
	if err := writeSpec(dir, spec); err != nil {
		return nil, err
	}
	crashpoint.Here("target.export.spec")
	in, err := lc.opener.open(ctx, spec, dir, openNew)
	if err != nil && !retry {
		return nil, errors.Join(err, lc.drop(dir, spec))
	}
	if err != nil {
		// The promotion stands; the export is opened as soon as it can be.
		lc.wg.Go(func() { lc.reopen(dir) })
		return nil, err
	}
	return in, lc.adopt(in, g)
}

// dropProduction closes the group's production of this node, if any, and deletes its folder, unless
// that has writes that are not stored, or is still needed as a copy.
func (lc *lifecycle) dropProduction(id redoubt.GroupID) error {
	p := lc.registry.takeProduction(id)
	if p == nil {
		return nil
	}
	lc.removeMachine(p.Instance)
	err := p.close()
	spec := p.currentSpec()
	if spec.Suspect = p.isSuspect(); spec.Suspect {
		err = errors.Join(err, writeSpec(p.dir, spec))
	}
	allStored := p.Head().LSN <= lc.stored(&p.Spec, p.store.Acked()).LSN
	if allStored && !lc.replayOutcome(id, p.UUID, p.Epoch).awaited {
		return errors.Join(err, lc.kept.dropWhenUnneeded(p.dir, spec))
	}
	return errors.Join(err, lc.unstored.retire(p.dir, spec))
}

// reopen opens the instance in dir again after a restart, trying until the
// catalog and the history are there, or removes it if it is over.
func (lc *lifecycle) reopen(dir string) {
	spec, err := loadSpec(dir)
	if _, test := TestNode(spec.ID); err != nil && spec.Kind == KindTest && !test {
		return // not an instance's folder
	}
	if lc.misplaced(dir, spec) {
		lc.watchMisplaced(dir, spec)
		return
	}
	if err != nil {
		lc.o.Logger.Error("cannot reopen an export after the restart", "dir", dir, "err", err)
		if lc.registry.noteClosed(dir, err); !errors.Is(err, errDamaged) {
			return
		}
	}
	log := lc.o.Logger.With("group", string(spec.Group), "export", spec.ID)
	for {
		over, err := lc.tryReopen(spec, dir)
		if !lost(lc.registry.whyClosed(dir)) || over { // else it stays lost, whatever else fails meanwhile
			lc.registry.noteClosed(dir, err)
		}
		if over && err == nil {
			err = lc.unstored.retire(dir, spec)
		}
		switch {
		case over && err == nil:
			log.Info("found an export that is no longer in use; it is deleted unless its data is still needed")
			return
		case spec.Kind == KindTest && errors.Is(err, errDamaged):
			log.Error("cannot reopen the test failover", "err", err, "hint", "run redoubt failover cleanup to delete the test failover")
			return
		case over:
			log.Error("cannot delete an export that is no longer in use", "dir", dir, "err", err)
		case err == nil:
			log.Info("export reopened", "kind", string(spec.Kind), "point", spec.Point.String())
			return
		}
		if !over {
			lc.complaints.Warn(log, lc.o.Now(), dir+err.Error(), "cannot reopen the export yet; retrying", "err", err, "hint", redoubt.Hint(err))
		}
		if uptime.Sleep(lc.ctx, time.Second) != nil {
			return
		}
	}
}

func (lc *lifecycle) tryReopen(spec Spec, dir string) (over bool, err error) {
	g, err := lc.groupUnlessIsolated(spec.Group)
	if errors.Is(err, errNoQuorum) {
		return false, lc.reopenWithoutQuorum(spec, dir)
	}
	if errors.Is(err, redoubt.ErrNotFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if spec.isOver(g, lc.o.ID) {
		return true, nil
	}
	if err := lc.registry.whyClosed(dir); lost(err) {
		return false, err // the others are told that they may take it
	}
	if over, err := lc.outlive(spec); over || err != nil {
		return over, err
	}
	if spec.Kind == KindTest { // the node may have stopped between the spec and the pin
		if err := lc.pin(lc.ctx, &spec); err != nil {
			return false, err
		}
	}
	in, err := lc.opener.open(lc.ctx, spec, dir, openAgain)
	if err != nil {
		return false, err
	}
	if spec.Kind == KindFailover {
		return false, lc.adopt(in, g)
	}
	lc.registry.addTest(in)
	return false, nil
}

// isOver reports whether the catalog's group g shows that an instance on the given node must not be reopened.
func (s *Spec) isOver(g catalog.Group, here redoubt.NodeID) bool {
	otherGroup := g.UUID != s.UUID && s.UUID != ""
	replaced := s.Kind == KindFailover && (g.Writer != catalog.TargetWriter(here) || g.Epoch != s.Epoch)
	return otherGroup || replaced || s.Filling || s.Over // no client knows a branch that is still filling
}

// adopt makes in the production of g: its writes are shipped into the group's
// history from now on, and to the old primary if the group's state says so.
func (lc *lifecycle) adopt(in *Instance, g catalog.Group) error {
	cursor, err := in.journal.Cursor(storeCursor, in.Point.LSN)
	if err != nil {
		return errors.Join(err, in.close())
	}
	p := &production{Instance: in, node: lc.node, log: lc.o.Logger.With("group", string(g.ID)), store: cursor, lineage: g.Lineage,
		memory: lc.registry.memoryShare, neighbours: lc.registry.productionCount, deltas: ship.NewSharedDeltas()}
	p.ctx, p.end = context.WithCancel(lc.ctx)
	p.wg.Go(p.ship)
	p.wg.Go(func() { in.mirror.run(p.ctx) })
	p.wg.Go(func() { in.mirror.keepUnsafe(p.ctx) })
	p.startVerifying(&lc.monitor, &lc.pacer)
	p.startReleasing()
	p.wg.Go(p.follow)
	p.wg.Go(p.maintain)
	p.wg.Go(p.offerCopies)
	p.wg.Go(p.keepHealed)
	p.wg.Go(p.reportLocal)
	lc.registry.addProduction(p)
	lc.announceProduction()
	if g.State == catalog.StateReverseReplicating {
		_, err = p.startReverse(g)
	}
	return err
}
