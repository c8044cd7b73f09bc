package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const (
	opRollback = "roll back group"
	// rollbackAsker begins the By field of a rollback's jobs. The catalog stores it, so it must not change.
	rollbackAsker = "rollback, started by "
)

// rollback is a failover, reverse replication and a failback. Once its checks have passed, it runs
// without its caller. It stores nothing but its jobs, from which unfinishedRollback tells that a step
// has failed or its node has stopped. A second attempt promotes the point again, so the result does
// not depend on what happened in between.
type rollback struct {
	*Service
	id      string
	at      *adminv1.PointSpec // a position
	timeout time.Duration      // of each step; 0 means none

	stop context.CancelFunc
	done chan struct{} // closed when out and err are final
	out  *adminv1.RollbackResponse
	err  error
}

// rollbacks are those that run on this node, at most one for each group.
type rollbacks struct {
	mu      sync.Mutex
	running map[string]*rollback
	all     sync.WaitGroup
}

// find returns the rollback of a group that runs here, or nil.
func (rs *rollbacks) find(group string) *rollback {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return rs.running[group]
}

// start runs r in the background until ctx is done, after it has stopped the group's earlier rollback.
func (rs *rollbacks) start(ctx context.Context, r *rollback) {
	ctx, r.stop = context.WithCancel(ctx)
	r.done = make(chan struct{})
	rs.mu.Lock()
	defer rs.mu.Unlock()
	earlier := rs.running[r.id]
	rs.running[r.id] = r
	rs.all.Go(func() {
		defer close(r.done)
		defer r.stop()
		if earlier != nil {
			earlier.stop()
			<-earlier.done
		}
		if r.err = withQuorum(ctx, r.router.target.Node, opRollback, r.id, r.run); r.err != nil {
			r.status.node.Logger.Warn("a rollback has stopped before it finished", "group", r.id, "point", r.out.Point, "err", r.err)
		}
		rs.mu.Lock()
		defer rs.mu.Unlock()
		if rs.running[r.id] == r {
			delete(rs.running, r.id)
		}
	})
}

// await returns the result of a rollback that has started.
func (r *rollback) await(ctx context.Context) (*adminv1.RollbackResponse, error) {
	select {
	case <-ctx.Done():
		return nil, &redoubt.Error{Op: "wait for the rollback of", Object: r.id, Err: ctx.Err(), Hint: "the rollback continues; redoubt status " + r.id + " shows whether it has finished"}
	case <-r.done:
	}
	if r.err != nil {
		first := redoubt.Hint(r.err)
		if errors.As(r.err, new(*admin.ConsentError)) { // --yes would not help.
			first = stopClientsHint
		}
		advice := fmt.Sprintf("%s; to finish the rollback, run redoubt rollback %s --at %s", first, r.id, r.out.Point)
		return nil, &redoubt.Error{Op: opRollback, Object: r.id, Err: r.err, Hint: strings.TrimPrefix(advice, "; ")}
	}
	return proto.CloneOf(r.out), nil // Several callers may wait.
}

// unfinishedRollback returns the rollback that has moved a group's production to the secondary site,
// and has not brought it back.
func unfinishedRollback(c *catalog.Catalog, g catalog.Group) *adminv1.UnfinishedRollback {
	if !states.Writer(g.Writer).IsNode() {
		return nil
	}
	for _, j := range slices.Backward(c.Jobs(g.ID)) {
		opensPoint := j.Kind == catalog.JobPlanned || j.Kind == catalog.JobUnplanned || j.Kind == catalog.JobChange
		if !opensPoint || !j.Promoted() {
			continue
		}
		person, isRollback := strings.CutPrefix(j.By, rollbackAsker)
		if !isRollback {
			break
		}
		return &adminv1.UnfinishedRollback{Point: g.Promoted.String(), By: person, Began: admin.FromNanos(j.Began)}
	}
	return nil
}

// Rollback returns the host's disks to a recovery point.
func (s *Service) Rollback(ctx context.Context, request *adminv1.RollbackRequest) (*adminv1.RollbackResponse, error) {
	r := &rollback{Service: s, id: request.GetGroup(), timeout: request.GetStepTimeout().AsDuration()}
	if request.GetPoint() == "" {
		return nil, &redoubt.Error{Op: opRollback, Object: r.id, Err: fmt.Errorf("the recovery point is missing: %w", redoubt.ErrInvalid)}
	}
	point, err := s.ResolvePoint(ctx, &adminv1.ResolvePointRequest{Group: r.id, Point: request.GetPoint(), BeforeFailover: true})
	if err != nil {
		return nil, err
	}
	if r.at, err = admin.ParsePoint(point.Point); err != nil {
		return nil, err
	}
	if running := s.rollbacks.find(r.id); running != nil && proto.Equal(running.at, r.at) {
		return running.await(ctx)
	}
	r.out = &adminv1.RollbackResponse{Point: point.Point, Time: point.Time}
	checked, err := rollbackStep(ctx, r, "CheckFailover", &adminv1.CheckFailoverRequest{Group: r.id, Kind: rollbackKind, Point: r.at}, r.CheckFailover)
	if err == nil {
		r.out.Warnings, err = admin.RollbackWarnings(r.id, checked)
	}
	if err != nil {
		return nil, err
	}
	who := caller(ctx)
	if p, _ := admin.PeerFrom(ctx); p.Local { // The jobs may run on another node.
		who += " at " + s.status.node.Name
	}
	// The replaced writes become a branch, or the caller has accepted their loss. No step may cut off a
	// client, because the checks have found none.
	s.rollbacks.start(admin.Accepting(admin.OnBehalfOf(s.watch.life, rollbackAsker+who), admin.KindWrites), r)
	return r.await(ctx)
}

// rollbackStep makes one call, at the node that has to answer it.
func rollbackStep[Q, A any](ctx context.Context, r *rollback, method string, request *Q, here func(context.Context, *Q) (*A, error)) (*A, error) {
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	return ask(ctx, r.router, method, request, here)
}

func (r *rollback) run(ctx context.Context) error {
	p, err := r.promote(ctx)
	if err == nil && !p.GetCommitted() {
		_, err = rollbackStep(ctx, r, "CommitFailover", &adminv1.CommitFailoverRequest{Group: r.id}, r.CommitFailover)
	}
	if err == nil {
		_, err = rollbackStep(ctx, r, "ReverseReplicate", &adminv1.ReverseReplicateRequest{Group: r.id}, r.ReverseReplicate)
	}
	if err == nil {
		r.out.SentBytes, err = r.awaitHost(ctx, p.GetEpoch())
	}
	if err == nil {
		r.out.Failback, err = rollbackStep(ctx, r, "Failback", &adminv1.FailbackRequest{Group: r.id, NoMachine: true}, r.Failback)
	}
	r.out.Warnings = append(r.out.Warnings, r.out.Failback.GetWarnings()...)
	return err
}

// promote opens the point at the secondary site. It drops the failover's warnings, which advise
// against replacing a host that is running. The checks have reported those about the point.
func (r *rollback) promote(ctx context.Context) (*adminv1.Promotion, error) {
	if g, _ := r.router.target.Node.Catalog().Group(redoubt.GroupID(r.id)); states.Writer(g.Writer).IsNode() {
		out, err := rollbackStep(ctx, r, "ChangeRecoveryPoint", &adminv1.ChangeRecoveryPointRequest{Group: r.id, Point: r.at, NoMachine: true}, r.ChangeRecoveryPoint)
		return out.GetPromotion(), err
	}
	out, err := rollbackStep(ctx, r, "UnplannedFailover", &adminv1.UnplannedFailoverRequest{Group: r.id, Point: r.at, NoMachine: true, NoPowerOff: true}, r.UnplannedFailover)
	return out.GetPromotion(), err
}

// awaitHost waits until the host has the disks of an epoch, and returns how many bytes it was sent.
func (r *rollback) awaitHost(ctx context.Context, epoch uint64) (sent uint64, _ error) {
	heard := time.Now()
	for range uptime.NowAndEvery(ctx, 250*time.Millisecond) {
		if err := r.router.target.Node.Barrier(ctx); err != nil {
			return 0, err
		}
		st, err := r.GetStatus(ctx, &adminv1.GetStatusRequest{Group: r.id})
		if err != nil {
			return 0, err
		}
		g := st.Groups[len(st.Groups)-1] // This site's view follows that of a host in the same daemon.
		if g.GetPromotion().GetEpoch() != epoch {
			return 0, fmt.Errorf("another command has replaced the production disks: %w", redoubt.ErrState)
		}
		if g.Reverse != nil {
			heard = time.Now()
		}
		if done, err := admin.ReverseInSync(g, r.timeout > 0 && time.Since(heard) >= r.timeout); done || err != nil {
			return g.GetReverse().GetBytesCopied(), err
		}
	}
	return 0, ctx.Err()
}

// asRollback rewrites the activity of a job that is part of a rollback. Together, the jobs record only
// the rollback's start and its end. ok is false if the job has nothing to add.
func asRollback(a events.Activity, o *catalog.OperationRecord) (_ events.Activity, ok bool) {
	person, isRollback := strings.CutPrefix(o.By, rollbackAsker)
	if !isRollback || o.Plan != "" {
		return a, true
	}
	a.Start.Action, a.Start.Person = events.ActionRollback, person
	a.Event.Action, a.Event.Person = events.ActionRollback, person
	promotes := o.Kind == catalog.JobUnplanned.String() || o.Kind == catalog.JobChange.String()
	switch outcome := a.Event.Outcome; {
	case promotes && (outcome == events.Started || outcome == events.OK):
		a.Event = *a.Start
		a.Event.Text = cmp.Or(o.Steps[0].Note, a.Event.Text)
	case outcome == events.Started, outcome == events.OK && o.Kind != catalog.JobFailback.String():
		return a, false
	}
	a.Start = nil
	return a, true
}
