package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

const opRollback = "roll back group"

func rollbackCommand(a *app) *cobra.Command {
	var dryRun bool
	var c *cobra.Command
	c = pointCommand(a, "rollback GROUP", "return the protected host's disks to a recovery point, in place",
		`Run it on a secondary node, after shutting down the VM or detaching the disks. It fails over to the point without
starting a VM, sends the host the blocks that differ, verifies its disks, and fails back. The group may already be
failed over. The replaced data is kept as a branch, and a VM stays off.

Ctrl-C does not stop a rollback that has begun. If a step fails, the group's health says so: run the command again
with the position that it printed. Blocks that the host has received are not sent again.`,
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			if !c.Flags().Changed("at") {
				return usage(c, "run redoubt points "+group+" to see the recovery points, or redoubt check bisect to find the last good one", "--at is required")
			}
			r, err := a.newRollback(ctx, group, at)
			if err != nil {
				return err
			}
			if dryRun {
				return a.checkFailover(ctx, r.checks())
			}
			if err := r.check(ctx); err != nil {
				return err
			}
			request := &adminv1.RollbackRequest{Group: group, Point: r.point.Point, StepTimeout: durationpb.New(a.timeout)}
			return a.withConsent(ctx, request, func(ctx context.Context) error { return r.run(ctx, request) })
		})
	c.Flag("at").DefValue = ""
	dryRunChecksFlag(c, &dryRun)
	return c
}

// rollback is one run of the command.
type rollback struct {
	app   *app
	group *adminv1.Group
	point *adminv1.ResolvePointResponse
	at    *adminv1.PointSpec // the position of point

	warned []string
}

func (a *app) newRollback(ctx context.Context, group string, at *adminv1.PointSpec) (r *rollback, err error) {
	r = &rollback{app: a}
	r.point, err = ask(ctx, a, (*admin.Client).ResolvePoint, &adminv1.ResolvePointRequest{Group: group, Point: admin.FormatPoint(at), BeforeFailover: true})
	if err != nil {
		return nil, err
	}
	if _, r.group, err = a.findGroup(ctx, group); err != nil {
		return nil, err
	}
	latest, _ := query(ctx, a, a.timeout, (*admin.Client).ResolvePoint, &adminv1.ResolvePointRequest{Group: group, BeforeFailover: true}) // It may be unreadable.
	if at.LatestClean && latest.GetPoint() == r.point.Point {
		return nil, &redoubt.Error{Op: opRollback, Object: group, Err: fmt.Errorf("no suspicion concerns the latest recovery point, so latest-clean would undo nothing: %w", redoubt.ErrState),
			Hint: "give the point's position, also to finish an interrupted rollback; redoubt suspicion list " + group + " shows the clean points"}
	}
	r.at, err = admin.ParsePoint(r.point.Point)
	return r, err
}

func (r *rollback) checks() *adminv1.CheckFailoverRequest {
	return &adminv1.CheckFailoverRequest{Group: r.group.Id, Kind: "rollback", Point: r.at}
}

// check prints the warnings of the checks before anything is changed. The node repeats the checks.
func (r *rollback) check(ctx context.Context) error {
	checked, err := ask(ctx, r.app, (*admin.Client).CheckFailover, r.checks())
	if err == nil {
		r.warned, err = admin.RollbackWarnings(r.group.Id, checked)
	}
	r.app.warn(r.warned)
	return err
}

func (r *rollback) run(ctx context.Context, request *adminv1.RollbackRequest) error {
	a, id := r.app, r.group.Id
	if !a.json {
		fmt.Fprintf(a.err, "opening recovery point %s, and sending the blocks that differ to %s\n", r.point.Point, r.group.Source)
	}
	ctx, w := a.waitFor(ctx, "the rollback of "+id+" to "+r.point.Point, id)
	out, err := query(ctx, a, 0, (*admin.Client).Rollback, request)
	if w.end(); err != nil && (ctx.Err() != nil || errors.Is(err, redoubt.ErrUnavailable)) { // The node may not have been able to say this.
		return &redoubt.Error{Op: "finish the rollback of", Object: id, Err: err, Hint: fmt.Sprintf("a rollback that has begun continues without this command; run redoubt status %s, which says what to do as long as it has not finished", id)}
	} else if err != nil {
		return err
	}
	a.warn(slices.DeleteFunc(slices.Clone(out.Warnings), func(w string) bool { return slices.Contains(r.warned, w) }))
	out.Failback.Warnings = out.Warnings
	return cmp.Or(a.show(out.Failback, func(w io.Writer) {
		fmt.Fprintf(w, "rolled %s back to recovery point %s (%s); sent %s; %s accepts writes again\n", id, r.point.Point, stamp(r.point.Time), iec(out.SentBytes), r.group.Source)
		printConnect(w, out.Failback.Shares...)
		next := "attach the disks or start the VM on the host"
		if len(out.Failback.Shares) > 0 { // Attaching a disk that an initiator uses would damage it.
			next = "connect the initiators to the new targets"
		}
		fmt.Fprintf(w, "\nnext: %s; redoubt branch list %s shows the replaced data\n", next, id)
	}), shareFailure(id, out.Failback.Shares))
}
