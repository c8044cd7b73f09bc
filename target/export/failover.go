package export

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// failovers runs the commands that begin, change, commit and cancel a failover.
type failovers struct {
	*node
	registry  *registry
	faults    *faults
	points    *pointChecks
	lifecycle *lifecycle
	jobs      *jobs
}

// Failover makes a point of the group the production of this node: the epoch
// is raised in the catalog first, then the disks are opened writable. The old
// writer is refused from that moment on.
func (fo *failovers) Failover(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, c Choices) (*Instance, error) {
	g, unlock, err := fo.jobs.begin(ctx, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	kind, err := fo.unplannedKind(ctx, g)
	if err != nil {
		return nil, err
	}
	return fo.promote(ctx, g, catalog.JobUnplanned, kind, at, c)
}

// Change opens another point instead of the one that was failed over to. What
// was written since the failover stays in the history, as a branch. After the
// commit, the point must be named, and reverse replication stops.
func (fo *failovers) Change(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, c Choices) (*Instance, error) {
	defer fo.jobs.hold(id)()
	g, unlock, err := fo.jobs.begin(ctx, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := fo.changeAllowed(ctx, g); err != nil {
		return nil, err
	}
	if g.Moved() && fo.o.Store.History().MeansLatest(&g, at) { // A repeated command must not replace running production.
		return nil, refused("change the recovery point of group", g, "the failover is committed, so name the point with --at, as a time, a bookmark or EPOCH:LSN; "+
			"latest-clean works only while the current history has suspicious writes")
	}
	// Until the commit, times and bookmarks refer to the history before the failover.
	at.Before = g.Before
	return fo.promote(ctx, g, catalog.JobChange, catalog.PromoteChange, at, c)
}

func (fo *failovers) promote(ctx context.Context, g catalog.Group, job catalog.JobKind, kind catalog.PromoteKind, at timeline.PointSpec, c Choices) (*Instance, error) {
	if err := fo.o.Store.RevealProduction(ctx, &g); err != nil { // a failover must not depend on it
		fo.o.Logger.Error("the group was already failed over, and the writes to its production disks cannot be turned into recovery points; the new failover continues without those writes", "group", string(g.ID), "err", err, "hint", redoubt.Hint(err))
	}
	checked, err := fo.points.CheckPoint(ctx, g, at, true, c)
	if err != nil {
		return nil, err
	}
	if s := ServingOf(fo.o.Node.Catalog(), g); s.Log != "" && kind == catalog.PromoteElsewhere {
		checked.Warnings = append(checked.Warnings, "the standby node could not take over, so the last flushed writes may be missing")
	}
	point := checked.Position
	point = fo.o.Node.Catalog().FailoverPoint(&g, point)
	if job == catalog.JobChange {
		if g.Moved() && g.State != catalog.StateFailedOver {
			checked.Warnings = append(checked.Warnings, "reverse replication has stopped, and the host still has the replaced data; to overwrite it, run redoubt reverse "+string(g.ID))
		}
		defer fo.lifecycle.storeLastWrites(ctx, g.ID)()
	}
	if err := fo.o.Store.MakeRoom(fo.o.Dir, exportRoom); err != nil {
		return nil, err // before anybody's writer changes
	}
	if err := fo.pinReplaced(ctx, g.ID, g.Written(point)); err != nil { // A failover must not depend on it.
		checked.Warnings = append(checked.Warnings, "the retention policy may soon delete the replaced data, because it cannot be pinned: "+err.Error())
	}
	head, headTime, contact := fo.known(g)
	begin := catalog.BeginJob{Kind: job, Hydrate: c.Hydrate, Note: fmt.Sprintf("recovery point %s starts epoch %d", point, g.Epoch+1), Do: catalog.Promote{
		Group: g.ID, Kind: kind, Point: point, NewEpoch: g.Epoch + 1, Writer: catalog.TargetWriter(fo.o.ID),
		KnownHead: head, KnownHeadTime: headTime, LastContact: contact, Now: fo.o.Now().UnixNano(),
	}.For(&g)}
	var in *Instance
	err = fo.jobs.runHere(ctx, g, begin, catalog.StepExport, fo.jobs.hold(g.ID), func(after catalog.Group) (_ string, err error) {
		g = after
		in, err = fo.lifecycle.openProduction(ctx, g, checked.Time, c.Hydrate, true)
		return servedNote(fo.o.ID), err
	})
	if err != nil {
		return nil, err
	}
	in.Warnings = checked.Warnings
	fo.o.Logger.Warn("failed over", "group", string(g.ID), "point", point.String(), "epoch", g.Epoch, "known_head", g.KnownHead)
	return in, nil
}

// known returns how far the group's writer is known to have been, the time of
// that write, and since when nothing is known. What the writer said last may be
// older than its last committed write: it says so once a second.
func (fo *failovers) known(g catalog.Group) (head redoubt.LSN, headTime, contact int64) {
	head, said, heard := fo.o.Store.Head(g.ID)
	headTime, contact = unixNano(said), unixNano(heard)
	if g.Committed.LSN >= head {
		head, headTime = g.Committed.LSN, g.CommittedTime
	}
	if cut, captured := fo.o.Node.Catalog().NewestCut(g.ID); captured { // the host does not see the VM's writes
		return head, headTime, cut.Time
	}
	return head, headTime, max(contact, headTime)
}

// Commit confirms the failover, which can then no longer be cancelled.
func (fo *failovers) Commit(ctx context.Context, id redoubt.GroupID, c Choices) (catalog.Group, error) {
	g, unlock, err := fo.jobs.begin(ctx, id)
	if err != nil {
		return catalog.Group{}, err
	}
	defer unlock()
	if err := fo.checkCommit(ctx, g, c); err != nil {
		return catalog.Group{}, err
	}
	_, after, err := fo.jobs.start(ctx, g, catalog.BeginJob{Kind: catalog.JobCommit, Note: "the failover to recovery point " + g.Promoted.String() + " is final",
		Do: catalog.CommitFailover{Group: id, Epoch: g.Epoch, Now: fo.o.Now().UnixNano()}})
	return after, err
}

// Cancel gives the group back to its source, which goes on where it was. What
// was written at the secondary stays in the history, as a branch. A job that has
// not promoted anything yet is ended, and that is all.
func (fo *failovers) Cancel(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	if g, over, err := fo.jobs.callOff(ctx, id); over || err != nil {
		return g, err
	}
	return fo.cancelIf(ctx, id, fo.jobs.hold(id), func(catalog.Group) error { return nil })
}

// cancelIf cancels the group's failover unless check refuses. check runs under the group's lock,
// before and after writes are stopped. release ends the caller's reservation of the group's jobs.
func (fo *failovers) cancelIf(ctx context.Context, id redoubt.GroupID, release func(), check func(catalog.Group) error) (catalog.Group, error) {
	g, unlock, err := fo.jobs.begin(ctx, id)
	if err != nil {
		release()
		return catalog.Group{}, err
	}
	defer unlock()
	if err = check(g); err == nil && g.State == catalog.StateFailoverCommitPending {
		defer fo.lifecycle.storeLastWrites(ctx, id)()
		err = check(g)
	}
	if err != nil {
		release()
		return g, err
	}
	begin := catalog.BeginJob{Kind: catalog.JobCancel, Note: fmt.Sprintf("epoch %d returns the group to %s", g.Epoch+1, catalog.SourceWriter(g.Source)),
		Do: catalog.CancelFailover{Group: id, NewEpoch: g.Epoch + 1, Now: fo.o.Now().UnixNano()}}
	err = fo.jobs.runHere(ctx, g, begin, catalog.StepClose, release, func(after catalog.Group) (string, error) {
		g = after
		return closedNote(fo.o.ID), fo.lifecycle.dropProduction(id)
	})
	return g, err
}

func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// Planned begins a planned failover to this node and returns its job, which is
// driven in the background. fixed: to no other node. limit bounds the time for
// which the clients cannot write; 0 is DefaultLimit.
func (fo *failovers) Planned(ctx context.Context, id redoubt.GroupID, fixed bool, limit time.Duration, hydrate bool) (catalog.Job, error) {
	limit = cmp.Or(limit, DefaultLimit)
	g, err := fo.group(ctx, id)
	if err != nil {
		return catalog.Job{}, err
	}
	if g.State == catalog.StateReverseReplicating {
		return catalog.Job{}, plannedAllowed(g)
	}
	if err := fo.CheckCopies(g); err != nil {
		return catalog.Job{}, err
	}
	if err := fo.o.Store.MakeRoom(fo.o.Dir, exportRoom); err != nil {
		return catalog.Job{}, err
	}
	fo.jobs.idle(ctx, id)
	r, _, err := fo.jobs.start(ctx, g, catalog.BeginJob{Kind: catalog.JobPlanned, Fixed: fixed, Limit: int64(limit), Hydrate: hydrate})
	if err != nil {
		return catalog.Job{}, err
	}
	j, _ := fo.o.Node.Catalog().Job(id, r.ID)
	return j, nil
}
