package service

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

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

// rollback is a failover, reverse replication and a failback. It keeps no state, and ends with its
// call. A second attempt promotes the point again, so the result does not depend on what happened
// in between.
type rollback struct {
	*Service
	id      string
	at      *adminv1.PointSpec // a position
	timeout time.Duration      // of each step; 0 means none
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
	out := &adminv1.RollbackResponse{Point: point.Point, Time: point.Time}
	checked, err := rollbackStep(ctx, r, "CheckFailover", &adminv1.CheckFailoverRequest{Group: r.id, Kind: rollbackKind, Point: r.at}, r.CheckFailover)
	if err == nil {
		out.Warnings, err = admin.RollbackWarnings(r.id, checked)
	}
	if err != nil {
		return nil, err
	}
	who := caller(ctx)
	if p, _ := admin.PeerFrom(ctx); p.Local { // The jobs may run on another node.
		who += " at " + s.status.node.Name
	}
	if err := r.run(admin.OnBehalfOf(ctx, rollbackAsker+who), out); err != nil {
		advice := fmt.Sprintf("%s; to finish the rollback, run redoubt rollback %s --at %s", redoubt.Hint(err), r.id, point.Point)
		return nil, &redoubt.Error{Op: opRollback, Object: r.id, Err: err, Hint: strings.TrimPrefix(advice, "; ")}
	}
	out.Warnings = append(out.Warnings, out.Failback.Warnings...)
	return out, nil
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

func (r *rollback) run(ctx context.Context, out *adminv1.RollbackResponse) error {
	p, err := r.promote(ctx)
	if err == nil && !p.GetCommitted() {
		_, err = rollbackStep(ctx, r, "CommitFailover", &adminv1.CommitFailoverRequest{Group: r.id}, r.CommitFailover)
	}
	if err == nil {
		_, err = rollbackStep(ctx, r, "ReverseReplicate", &adminv1.ReverseReplicateRequest{Group: r.id}, r.ReverseReplicate)
	}
	if err == nil {
		out.SentBytes, err = r.awaitHost(ctx, p.GetEpoch())
	}
	if err == nil {
		out.Failback, err = rollbackStep(ctx, r, "Failback", &adminv1.FailbackRequest{Group: r.id, NoMachine: true}, r.Failback)
	}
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
