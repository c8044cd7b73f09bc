package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/dispatch"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
)

// Move implements plan.Site.
func (p planSite) Move(ctx context.Context, m plan.Move) ([]plan.Disk, error) {
	ctx, cancel := p.while(p.accepting(forRun(ctx, m), acceptedByRuns, m), m.Node)
	defer cancel()
	ds, err := p.move(ctx, m)
	return ds, withRetryHint(why(ctx, err), "move group", m, "redoubt plan resume "+m.Run)
}

// forRun returns a context that names the run in the records of the jobs that it begins.
func forRun(ctx context.Context, m plan.Move) context.Context {
	return admin.OnBehalfOf(ctx, runAsker(m))
}

// runAsker identifies a run in the By field of its jobs. The catalog stores it, so it must not change.
func runAsker(m plan.Move) string {
	return redoubt.Clip(events.ForRun(m.Run, m.By), 256) // the limit of admin.OnBehalfOf
}

// ownsFailover reports whether the uncommitted failover of g belongs to the run. If an earlier
// attempt was cancelled, the failover began in a later epoch than the step, and its job decides.
func ownsFailover(m plan.Move, g catalog.Group, jobs []catalog.Job) bool {
	return g.Before.Epoch == m.Before || slices.ContainsFunc(jobs, func(j catalog.Job) bool {
		return j.Epoch == g.Before.Epoch && j.Promoted() && j.By == runAsker(m)
	})
}

// point returns the point that the run opens for the group.
func (p planSite) point(ctx context.Context, m plan.Move) (*adminv1.PointSpec, error) {
	if !strings.HasPrefix(m.Point, "bookmark:") {
		return admin.ParsePoint(m.Point)
	}
	name, number, err := catalog.ParseRunID(m.Run)
	if err != nil {
		return nil, err
	}
	run, _ := p.target.Node.Catalog().Run(name, number) // it is kept while it is carried out
	text, err := plan.Stored(run.Text)
	if err != nil {
		return nil, err
	}
	points, err := groupPoints(p.target.Node.Catalog(), text.GroupNames(), m.Point, plan.Opened(&run))
	if err != nil {
		return nil, err
	}
	chosen := points[string(m.Group)]
	plan.Warn(ctx, chosen.warnings...)
	return admin.ParsePoint(chosen.point)
}

func (p planSite) move(ctx context.Context, m plan.Move) ([]plan.Disk, error) {
	point, err := p.point(ctx, m)
	if err != nil {
		return nil, err
	}
	switch {
	case m.Direction == catalog.RunFailback:
		return nil, p.goHome(ctx, m)
	case m.Kind == catalog.RunTest:
		request := &adminv1.TestFailoverRequest{Group: string(m.Group), Point: point, Node: string(m.Node), Hydrate: m.Hydrate, NoMachine: m.NoMachine, Label: m.Run}
		r, err := ask(ctx, p.router, "TestFailover", request, p.tests.TestFailover)
		if err != nil {
			return nil, err
		}
		plan.Warn(ctx, r.Warnings...)
		disks, err := p.ready(ctx, r.Export)
		if err == nil { // The report counts these events. The run's own events do not name its groups.
			e := action(ctx, "TestFailover", request)
			e.Outcome, e.Text = events.OK, resultOf(r)
			p.node.Events.Record(e)
		}
		return disks, err
	case m.Kind == catalog.RunUnplanned:
		return p.unplanned(ctx, m, point)
	}
	return p.planned(ctx, m)
}

// planned fails a group over without loss: it begins a job, or follows the one
// that an earlier attempt began, and waits for its end.
func (p planSite) planned(ctx context.Context, m plan.Move) ([]plan.Disk, error) {
	if done, err := p.promoted(ctx, m); err != nil || done {
		return p.production(ctx, m, err)
	}
	j, ok := p.target.Node.Catalog().RunningJob(m.Group)
	if ok && j.Kind != catalog.JobPlanned {
		if err := p.idle(ctx, m.Group); err != nil {
			return nil, err
		}
	}
	id := j.ID
	if !ok || j.Kind != catalog.JobPlanned {
		r, err := ask(ctx, p.router, "PlannedFailover", &adminv1.PlannedFailoverRequest{Group: string(m.Group), Node: string(m.Node), Hydrate: m.Hydrate, NoMachine: m.NoMachine}, p.failovers.PlannedFailover)
		if err != nil {
			return nil, err
		}
		id = r.Job.Id
		plan.Warn(ctx, r.Warnings...)
	}
	j, err := p.jobEnd(ctx, m.Group, id)
	switch {
	case errors.Is(err, plan.ErrCancelled):
		return nil, errors.Join(err, p.cancelJob(ctx, m.Group, id))
	case err != nil:
		return nil, err
	case j.State != catalog.JobDoneWell:
		return nil, &redoubt.Error{Op: "complete the planned failover of", Object: string(m.Group), Err: fmt.Errorf("job %d ended in state %s: %s", id, j.State, j.Error), Hint: j.Hint}
	}
	plan.Warn(ctx, admin.UnflushedWarnings(target.Unflushed(p.target.Node.Catalog(), j))...)
	return p.production(ctx, m, nil)
}

// cancelTime bounds how long it is tried to cancel a job whose run was cancelled.
const cancelTime = 10 * time.Second

// cancelJob ends the job: its source goes on as if nothing had been.
func (p planSite) cancelJob(ctx context.Context, group redoubt.GroupID, id uint64) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTime)
	defer cancel()
	_, err := p.failovers.CancelJob(ctx, &adminv1.CancelJobRequest{Group: string(group), Id: id})
	return err
}

// jobEnd waits until the job is over.
func (p planSite) jobEnd(ctx context.Context, group redoubt.GroupID, id uint64) (catalog.Job, error) {
	for {
		changed := p.target.Node.Catalog().Changed()
		// Another node may have begun it: it is in the catalog here a moment later.
		if j, ok := p.target.Node.Catalog().Job(group, id); ok && j.State != catalog.JobRunning && j.State != catalog.JobCancelling {
			return p.target.Exports.Explain(j), nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return catalog.Job{}, context.Cause(ctx)
		}
	}
}

// idle waits until no job of the group is under way: an earlier attempt, or an
// operator, may have begun one.
func (p planSite) idle(ctx context.Context, group redoubt.GroupID) error {
	for {
		j, ok := p.target.Node.Catalog().RunningJob(group)
		if !ok || j.Step == catalog.StepExport { // that may take long, and is waited for by its effect
			return nil
		}
		if _, err := p.jobEnd(ctx, group, j.ID); err != nil {
			return err
		}
	}
}

// unplanned fails a group over, unless that is done already.
func (p planSite) unplanned(ctx context.Context, m plan.Move, point *adminv1.PointSpec) ([]plan.Disk, error) {
	if err := p.idle(ctx, m.Group); err != nil {
		return nil, err
	}
	done, err := p.promoted(ctx, m)
	if err != nil {
		return nil, err
	}
	var r *adminv1.UnplannedFailoverResponse
	if !done {
		r, err = ask(ctx, p.router, "UnplannedFailover", &adminv1.UnplannedFailoverRequest{Group: string(m.Group), Point: point, Node: string(m.Node), Hydrate: m.Hydrate, NoMachine: m.NoMachine,
			NoPowerOff: true}, p.failovers.UnplannedFailover) // The run does that itself, while the copy boots.
		if done, _ = p.promoted(ctx, m); err != nil && !done { // This also brings the catalog up to date.
			return nil, err
		}
	}
	defer p.powerOff(ctx, m)()
	if r != nil {
		plan.Warn(ctx, r.Warnings...)
		return p.ready(ctx, r.Export)
	}
	return p.production(ctx, m, nil) // the promotion stands; the disks are opened in the background
}

// promoted reports whether the group is failed over since the step first began.
func (p planSite) promoted(ctx context.Context, m plan.Move) (bool, error) {
	g, err := p.group(ctx, m.Group)
	return err == nil && g.Epoch > m.Before && g.State == catalog.StateFailoverCommitPending, err
}

func (p planSite) group(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	if err := p.target.Node.Barrier(ctx); err != nil {
		return catalog.Group{}, err
	}
	g, ok := p.target.Node.Catalog().Group(id)
	if !ok {
		return g, noGroup(id)
	}
	return g, nil
}

// production waits until the group's disks are open at its writer.
func (p planSite) production(ctx context.Context, m plan.Move, err error) ([]plan.Disk, error) {
	for err == nil {
		var g catalog.Group
		if g, err = p.group(ctx, m.Group); err != nil {
			break
		}
		at, ok := states.Writer(g.Writer).Node()
		if !ok {
			return nil, &redoubt.Error{Op: "find the failed-over disks of", Object: string(m.Group), Err: fmt.Errorf("the group is no longer failed over, and its disks are now served by %s: %w", g.Writer, redoubt.ErrState), Hint: "another command has moved the group back to its host"}
		}
		var list []*adminv1.Export
		if list, err = p.exportsAt(ctx, redoubt.NodeID(at), m.Group); err != nil {
			break
		}
		for _, x := range list {
			if x.Kind == string(export.KindFailover) {
				return p.ready(ctx, x)
			}
		}
		err = uptime.Sleep(ctx, 100*time.Millisecond)
	}
	return nil, err
}

func (p planSite) exportsAt(ctx context.Context, node redoubt.NodeID, id redoubt.GroupID) ([]*adminv1.Export, error) {
	c, err := p.peers.node(ctx, node)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return p.exports(id), nil
	}
	defer c.Close()
	r, err := c.ListExports(ctx, &adminv1.ListExportsRequest{Group: string(id)})
	return r.GetExports(), err
}

// failback moves the writer back, after reverse replication if that was not on.
func (p planSite) failback(ctx context.Context, m plan.Move) error {
	if handled, err := p.failbackThroughVCenter(ctx, m); handled || err != nil {
		return err
	}
	if err := p.idle(ctx, m.Group); err != nil {
		return err
	}
	g, err := p.group(ctx, m.Group)
	if err != nil {
		return err
	}
	req := string(m.Group)
	switch {
	case g.Epoch > m.Before && g.Writer == catalog.SourceWriter(g.Source):
		return p.confirmFailback(ctx, m, g) // done by an earlier attempt
	case g.State == catalog.StateFailoverCommitPending:
		return &redoubt.Error{Op: "fail back", Object: req, Err: fmt.Errorf("the group's failover is not committed: %w", redoubt.ErrState), Hint: "run `redoubt failover commit " + req + "`, or cancel the failover"}
	case g.State == catalog.StateFailedOver:
		if err := p.failovers.oldPrimaryAnswers(ctx, g); err != nil { // Reverse replication would wait for it without end.
			return err
		}
		if _, err := ask(ctx, p.router, "ReverseReplicate", &adminv1.ReverseReplicateRequest{Group: req}, p.failovers.ReverseReplicate); err != nil {
			return err
		}
	}
	r, err := ask(ctx, p.router, "Failback", &adminv1.FailbackRequest{Group: req, NoMachine: m.NoMachine}, p.failovers.Failback)
	if err == nil {
		plan.Warn(ctx, r.Warnings...)
		return sharing.Problem(r.Shares...)
	}
	if errors.Is(err, redoubt.ErrState) { // For example, the disks are back but the VM did not start.
		return err
	}
	if g, gerr := p.group(ctx, m.Group); gerr == nil && g.Epoch > m.Before && g.Writer == catalog.SourceWriter(g.Source) {
		return p.confirmFailback(ctx, m, g)
	}
	return err
}

// confirmFailback checks the disks, their shares and the VM after a failback whose result the run has not received.
func (p planSite) confirmFailback(ctx context.Context, m plan.Move, g catalog.Group) error {
	disks, err := p.failovers.hostServes(ctx, g.ID)
	if err == nil {
		err = sharing.Problem(p.failovers.awaitHostShares(ctx, g.ID, disks)...)
	}
	if err != nil || m.NoMachine || !dispatch.IsMachine(g.Disks) {
		return err
	}
	return p.failovers.confirmStart(ctx, g.ID, startCheck{mayStayOff: true})
}

func planDisks(x *adminv1.Export) (out []plan.Disk) {
	for _, d := range x.GetDisks() {
		out = append(out, plan.Disk{Group: redoubt.GroupID(x.Group), Name: d.Name, Node: x.Node, URI: d.Uri, Position: admin.ToPosition(x.Position).String(), Time: x.GetTime().AsTime()})
	}
	return out
}

// ready returns the disks of an export when its machine, if it has one, and its shares are ready.
func (p planSite) ready(ctx context.Context, x *adminv1.Export) (_ []plan.Disk, err error) {
	if x.GetPlacement() != nil {
		_, err = p.target.Dispatcher.Await(ctx, redoubt.GroupID(x.Group), x.Id)
	}
	if err == nil {
		err = p.awaitShares(ctx, x)
	}
	return planDisks(x), err
}

// goHome fails a group back. A machine that was ready here is waited for until it runs at
// home, with its agent if that gave the proof.
func (p planSite) goHome(ctx context.Context, m plan.Move) error {
	here := p.target.Dispatcher.Placement(m.Group, "")
	wasReady := here != nil && here.State == runner.Ready
	if err := p.failback(ctx, m); err != nil || m.NoMachine || !wasReady {
		return err
	}
	mapping, err := p.target.Dispatcher.Mapping(m.Group)
	for began := time.Now(); err == nil; err = uptime.Sleep(ctx, time.Second) {
		var home *adminv1.Machine
		for _, g := range p.groups(m.Group) {
			home = g.Machine
		}
		needsAgent := here.Proof.NeedsAgent() && !home.GetServer()
		if home.GetState() == states.VMRunning && (home.Agent || !needsAgent) {
			break
		}
		if limit := mapping.ReadyLimit(); time.Since(began) > limit {
			return &redoubt.Error{Op: "wait for the VM of group", Object: string(m.Group), Err: fmt.Errorf("the VM is not ready on its protected host after %s: %w", limit, redoubt.ErrUnavailable),
				Hint: "the disks have failed back; run `redoubt vm status` for details, or `redoubt plan resume` with --skip to continue without waiting for the VM"}
		}
	}
	return err
}
