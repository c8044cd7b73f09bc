package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
)

// failovers moves the writer of a group between the sites: failover.go to the secondary
// site, failback.go home.
type failovers struct {
	vms *vmSite // nil without the role target
	*secondary
	source Source // nil without the role
	peers  *peers
	board  *report.Board

	receipts *branches

	silence vcenterSilence
}

// PlannedFailover begins a planned failover to the node that is asked.
func (s *failovers) PlannedFailover(ctx context.Context, r *adminv1.PlannedFailoverRequest) (*adminv1.PlannedFailoverResponse, error) {
	warnings, err := s.checkFirst(ctx, &adminv1.CheckFailoverRequest{Group: r.GetGroup(), Kind: catalog.JobPlanned.String(), NoMachine: r.GetNoMachine()})
	if err != nil {
		return nil, err
	}
	if err := s.target.Dispatcher.ExpectPlanned(ctx, redoubt.GroupID(r.GetGroup()), !r.GetNoMachine()); err != nil {
		return nil, err
	}
	j, err := s.target.Exports.Planned(checkingClients(asked(ctx)), redoubt.GroupID(r.GetGroup()), r.GetNode() != "", time.Duration(r.GetLimitMs())*time.Millisecond, r.GetHydrate())
	if err != nil {
		return nil, err
	}
	return &adminv1.PlannedFailoverResponse{Job: jobInfo(j), Warnings: warnings}, nil
}

// inUsePatience bounds a question about the clients of a host or a node.
const inUsePatience = 3 * time.Second

// UnplannedFailover makes a point the production of the node that is asked.
func (s *failovers) UnplannedFailover(ctx context.Context, r *adminv1.UnplannedFailoverRequest) (*adminv1.UnplannedFailoverResponse, error) {
	start := time.Now()
	id := redoubt.GroupID(r.GetGroup())
	at, err := admin.ToPoint(r.GetPoint())
	if err != nil {
		return nil, err
	}
	if err := s.target.Dispatcher.Expect(ctx, id, !r.GetNoMachine()); err != nil {
		return nil, err
	}
	warnings := s.possibleLoss(id)
	in, err := s.target.Exports.Failover(asked(ctx), id, at, export.Choices{AllowUnreadable: r.GetAllowUnreadable(), Hydrate: r.GetHydrate()})
	if err != nil {
		return nil, err
	}
	g, _ := s.target.Node.Catalog().Group(id)
	warnings = slices.Concat(warnings, in.Warnings, s.target.contentWarnings(ctx, id, in.Point), s.target.Shares.Await(ctx, in))
	out := &adminv1.UnplannedFailoverResponse{Verify: s.lastVerified(g), Promotion: s.promotionOf(in), Export: s.exportInfo(in), TookMs: millis(start)}
	if !r.GetNoPowerOff() {
		out.PowerOff = s.target.Guests.PowerOffOriginal(ctx, id, caller(ctx))
	}
	out.Warnings = append(warnings, powerOffWarnings(out.PowerOff)...)
	return out, nil
}

// possibleLoss warns of writes that an unplanned failover may leave behind.
func (s *failovers) possibleLoss(id redoubt.GroupID) []string {
	return slices.Concat(s.sinceUnprotected(id), s.sourceAnswers(id), s.silentSinceFailback(id), s.troubleAtHome(id), s.sinceNewestCut(id), s.leftAtRelays(id), s.disksBeingAdded(id))
}

// sinceUnprotected warns that the points of an unprotected group may be old.
func (s *failovers) sinceUnprotected(id redoubt.GroupID) []string {
	c := s.target.Node.Catalog()
	if g, _ := c.Group(id); g.State != catalog.StateUnprotected {
		return nil
	}
	since := time.Unix(0, c.Standing(id).Since).UTC().Format(time.RFC3339)
	return []string{"the group has been unprotected since " + since + ": no recovery point has later writes, and the host may not notice the failover, so stop its applications yourself"}
}

// disksBeingAdded warns of disks that the host was still copying at its last contact.
func (s *failovers) disksBeingAdded(id redoubt.GroupID) []string {
	g, _ := s.target.Node.Catalog().Group(id)
	if n := s.target.Store.Delays(id).Adding; n > 0 && g.Writer == catalog.SourceWriter(g.Source) {
		return []string{fmt.Sprintf("the host was still adding %d of the group's disks, which the failover does not include; keep their images", n)}
	}
	return nil
}

// sinceNewestCut warns of what a VM with snapshot capture has written since its newest point.
func (s *failovers) sinceNewestCut(id redoubt.GroupID) []string {
	newest, _ := s.target.Node.Catalog().NewestCut(id)
	if newest.Time == 0 {
		return nil
	}
	at := time.Unix(0, newest.Time)
	return []string{fmt.Sprintf("the newest snapshot is from %s (%s ago); what the machine has written since is lost", at.UTC().Format(time.RFC3339), max(0, time.Since(at)).Round(time.Second))}
}

// troubleAtHome warns of a machine whose recovery points do not have all of it.
func (s *failovers) troubleAtHome(id redoubt.GroupID) []string {
	c := s.target.Node.Catalog()
	g, _ := c.Group(id)
	if m := home.Reported(c, &adminv1.Group{Id: string(id), Uuid: g.UUID, Source: g.Source, Writer: g.Writer}); m.GetCritical() {
		return []string{"the recovery point may lack data, because " + m.Host + " last reported this problem with the VM: " + m.Problem}
	}
	return nil
}

// sourceAnswers warns that an unplanned failover may take production from a source that
// was there a moment ago. It is asked before that.
func (s *failovers) sourceAnswers(id redoubt.GroupID) []string {
	g, ok := s.target.Node.Catalog().Group(id)
	if !ok || g.Writer != catalog.SourceWriter(g.Source) || g.State == catalog.StateUnprotected {
		return nil
	}
	heard := s.target.Store.LastHeard(id)
	if ago := max(0, time.Since(heard)); ago < contactFresh {
		return []string{fmt.Sprintf("if host %s is still running (last contact %s ago), an unplanned failover takes the disks away from its applications and may lose their last writes; %s", g.Source, ago.Round(time.Millisecond), s.insteadOfUnplanned(id))}
	}
	return nil
}

// insteadOfUnplanned advises the operator of a host that still runs.
func (s *failovers) insteadOfUnplanned(id redoubt.GroupID) string {
	if len(s.target.suspicionReasons(id)) > 0 { // A planned failover would keep the encrypted data.
		return "ransomware may be running there, so isolate the host, and fail over with `--at latest-clean`"
	}
	advice := fmt.Sprintf("`redoubt failover planned %s` loses no writes", id)
	if g, _ := s.target.Node.Catalog().Group(id); g.State == catalog.StatePaused {
		advice = fmt.Sprintf("after `redoubt group resume %s`, %s", id, advice)
	}
	return advice
}

// ChangeRecoveryPoint opens another point instead.
func (s *failovers) ChangeRecoveryPoint(ctx context.Context, r *adminv1.ChangeRecoveryPointRequest) (*adminv1.ChangeRecoveryPointResponse, error) {
	start := time.Now()
	id := redoubt.GroupID(r.GetGroup())
	at, err := admin.ToPoint(r.GetPoint())
	if err != nil {
		return nil, err
	}
	if err := s.target.Dispatcher.Expect(ctx, id, !r.GetNoMachine()); err != nil {
		return nil, err
	}
	in, err := s.target.Exports.Change(asked(ctx), id, at, export.Choices{AllowUnreadable: r.GetAllowUnreadable(), Hydrate: r.GetHydrate()})
	if err != nil {
		return nil, err
	}
	unshared := s.target.Shares.Await(ctx, in)
	return &adminv1.ChangeRecoveryPointResponse{Promotion: s.promotionOf(in), Export: s.exportInfo(in), TookMs: millis(start),
		Warnings: slices.Concat(in.Warnings, s.target.contentWarnings(ctx, id, in.Point), unshared)}, nil
}

// CommitFailover confirms the failover, which can then no longer be cancelled.
func (s *failovers) CommitFailover(ctx context.Context, r *adminv1.CommitFailoverRequest) (*adminv1.CommitFailoverResponse, error) {
	g, err := s.target.Exports.Commit(asked(ctx), redoubt.GroupID(r.GetGroup()), export.Choices{AllowUnreadable: r.GetAllowUnreadable()})
	if errors.Is(err, export.ErrUnreadable) { // The node that serves the disks may have a complete copy of its own.
		if c, _ := s.peers.writer(ctx, redoubt.GroupID(r.GetGroup())); c != nil {
			defer c.Close()
			return c.CommitFailover(ctx, r)
		}
	}
	if err != nil {
		return nil, err
	}
	return &adminv1.CommitFailoverResponse{Position: admin.FromPosition(g.Promoted), Epoch: uint64(g.Epoch)}, nil
}

// CancelFailover gives the group back to its source.
func (s *failovers) CancelFailover(ctx context.Context, r *adminv1.CancelFailoverRequest) (*adminv1.CancelFailoverResponse, error) {
	if r.GetForce() {
		return s.forceResume(ctx, redoubt.GroupID(r.GetGroup()))
	}
	g, err := s.target.Exports.Cancel(asked(ctx), redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	// A client that connects before the host has learnt of this gets a read-only disk.
	retryFor(ctx, inUsePatience, func() bool {
		atHost, _ := callHost(ctx, s.peers, time.Second, client.GetStatus, &adminv1.GetStatusRequest{Group: r.GetGroup()}) // It may be down.
		return len(atHost.GetGroups()) == 0 || !atHost.Groups[0].ReadOnly
	})
	return &adminv1.CancelFailoverResponse{State: g.State.String(), Epoch: uint64(g.Epoch), Writer: g.Writer}, nil
}

// forceResume lets the clients of a stopped source write, by an operator's word alone.
func (s *failovers) forceResume(ctx context.Context, id redoubt.GroupID) (*adminv1.CancelFailoverResponse, error) {
	g, err := s.source.Group(id)
	if err != nil {
		return nil, err
	}
	if _, err := g.ForceResume(); err != nil {
		return nil, err
	}
	st := g.Status()
	return &adminv1.CancelFailoverResponse{State: sourceState(st), Epoch: uint64(st.Role.Epoch), Writer: catalog.SourceWriter(s.node.Name)}, nil
}

func (s *failovers) promotionOf(in *export.Instance) *adminv1.Promotion {
	g, _ := s.target.Node.Catalog().Group(in.Group)
	p := promotion(s.target.Node.Catalog(), g)
	p.PointTime = stamp(in.Time)
	return p
}

// ListJobs returns the jobs of a group that are kept; without a group, jobs and runs of
// plans alike.
func (s *failovers) ListJobs(ctx context.Context, r *adminv1.ListJobsRequest) (*adminv1.ListJobsResponse, error) {
	id := redoubt.GroupID(r.GetGroup())
	if id == "" {
		return &adminv1.ListJobsResponse{Operations: s.operations(catalog.OperationFilter{})}, nil
	}
	if _, ok := s.target.Node.Catalog().Group(id); !ok {
		return nil, &redoubt.Error{Op: "list jobs of group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to see the groups"}
	}
	out := &adminv1.ListJobsResponse{}
	for _, j := range s.target.Node.Catalog().Jobs(id) {
		out.Jobs = append(out.Jobs, s.jobResult(j))
	}
	return out, nil
}

// GetJob returns one job, as the catalog of this node knows it.
func (s *failovers) GetJob(ctx context.Context, r *adminv1.GetJobRequest) (*adminv1.GetJobResponse, error) {
	j, ok := s.target.Node.Catalog().Job(redoubt.GroupID(r.GetGroup()), r.GetId())
	if !ok {
		return nil, &redoubt.Error{Op: "show job", Object: fmt.Sprintf("%s/%d", r.GetGroup(), r.GetId()), Err: redoubt.ErrNotFound, Hint: "run `redoubt job list` to see the recorded jobs"}
	}
	return &adminv1.GetJobResponse{Job: s.jobResult(j)}, nil
}

// CancelJob ends a job.
func (s *failovers) CancelJob(ctx context.Context, r *adminv1.CancelJobRequest) (*adminv1.CancelJobResponse, error) {
	if r.GetId() == 0 {
		if out, err := s.cancelVMFailback(ctx, redoubt.GroupID(r.GetGroup())); out != nil || err != nil {
			return out, err
		}
	}
	j, err := s.target.Exports.CancelJob(asked(ctx), redoubt.GroupID(r.GetGroup()), r.GetId())
	if err != nil {
		return nil, err
	}
	return &adminv1.CancelJobResponse{Job: jobInfo(j)}, nil
}

// asked returns a context that carries who asks into the records of jobs.
func asked(ctx context.Context) context.Context {
	if who := caller(ctx); who != "" {
		return export.By(ctx, who)
	}
	return ctx
}

// jobResult is jobInfo with what became known after the job's end.
func (s *failovers) jobResult(j catalog.Job) *adminv1.Job {
	out := jobInfo(s.target.Exports.Explain(j))
	out.OutageMs = uint64(s.target.Dispatcher.Outage(j).Milliseconds())
	out.Unflushed = target.Unflushed(s.target.Node.Catalog(), j)
	return out
}

func jobInfo(j catalog.Job) *adminv1.Job {
	out := &adminv1.Job{
		Id: j.ID, Group: string(j.Group), Kind: j.Kind.String(), State: j.State.String(), By: j.By, Node: string(j.Node),
		Began: admin.FromNanos(j.Began), Ended: admin.FromNanos(j.Ended), Step: j.Step.String(), Error: catalog.ShownJobNote(j.Error), Hint: j.Hint,
		Done: j.Done, Total: j.Total, Epoch: uint64(j.Epoch), LimitMs: uint64(time.Duration(j.Limit).Milliseconds()),
		HeadLsn: uint64(j.Head), PausedMs: uint64(time.Duration(j.Held).Milliseconds()),
	}
	for _, d := range j.Steps {
		out.Steps = append(out.Steps, &adminv1.JobStep{Step: d.Step.String(), At: admin.FromNanos(d.At), Note: catalog.ShownJobNote(d.Note)})
	}
	for _, st := range j.Kind.Steps() {
		out.Plan = append(out.Plan, st.String())
	}
	return out
}

// operations describes jobs and runs of plans alike, as the catalog of this node knows them.
func (s *secondary) operations(of catalog.OperationFilter) (out []*adminv1.Operation) {
	list := s.target.Node.Catalog().Operations(of)
	for i := range list {
		out = append(out, operation(&list[i]))
	}
	return out
}

func operation(o *catalog.OperationRecord) *adminv1.Operation {
	out := &adminv1.Operation{
		Id: o.ID(), Group: string(o.Group), Plan: o.Plan, Number: o.Number, Kind: o.Kind, State: o.State, UnderWay: o.UnderWay(),
		By: o.By, Node: string(o.Holder), Term: o.Term, Began: admin.FromNanos(o.Began), Ended: admin.FromNanos(o.Ended), Deadline: admin.FromNanos(o.Deadline),
		Done: o.Done, Total: o.Total, Error: catalog.ShownJobNote(o.Error), Hint: o.Hint,
	}
	for _, s := range o.Steps {
		out.Steps = append(out.Steps, &adminv1.OperationStep{Step: s.Name, State: stepState(s.State, o.State), At: admin.FromNanos(s.At), Note: catalog.ShownJobNote(s.Note)})
	}
	return out
}
