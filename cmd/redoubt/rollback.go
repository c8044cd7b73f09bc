package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const opRollback = "roll back group"

func rollbackCommand(a *app) *cobra.Command {
	var dryRun, yes bool
	var c *cobra.Command
	c = pointCommand(a, "rollback GROUP", "return the protected host's disks to a recovery point, in place",
		`Run it on a secondary node, after shutting down the VM or detaching the disks. It fails over to the point without
starting a VM, sends the host the blocks that differ, verifies its disks, and fails back. The group may already be
failed over. The replaced data is kept as a branch, and a VM stays off.

If the command is interrupted, run it again with the position that it printed. Blocks that the host has received
are not sent again.`,
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			if !c.Flags().Changed("at") {
				return usage(c, "run redoubt points "+group+" to see the recovery points", "--at is required")
			}
			r, err := a.newRollback(ctx, group, at)
			if err != nil {
				return err
			}
			if dryRun {
				return a.checkFailover(ctx, r.checks())
			}
			if !yes && a.interactive() { // It asks only now, so that it names the point that is used.
				if err := a.confirm(c, nil, r.loss); err != nil {
					return err
				}
			}
			return r.run(ctx)
		})
	c.Flag("at").DefValue = ""
	dryRunChecksFlag(c, &dryRun)
	c.Flags().BoolVar(&yes, "yes", false, yesUsage)
	return c
}

// rollback is a failover, reverse replication and a failback. It keeps no state: a second attempt
// promotes the point again, so that the result does not depend on what happened in between.
type rollback struct {
	app   *app
	group *adminv1.Group
	point *adminv1.ResolvePointResponse
	at    *adminv1.PointSpec // the position of point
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
		return nil, &redoubt.Error{Op: opRollback, Object: group, Err: fmt.Errorf("no open suspicion concerns the latest recovery point, so latest-clean would undo nothing: %w", redoubt.ErrState),
			Hint: "give the point's position, also to finish an interrupted rollback; redoubt suspicion list " + group + " shows the clean points"}
	}
	r.at, err = admin.ParsePoint(r.point.Point)
	return r, err
}

func (r *rollback) checks() *adminv1.CheckFailoverRequest {
	return &adminv1.CheckFailoverRequest{Group: r.group.Id, Kind: "rollback", Point: r.at}
}

func (r *rollback) loss(*app, *cobra.Command, []string) ([]string, error) {
	return []string{fmt.Sprintf("This overwrites the disks of %s on %s with recovery point %s from %s.", r.group.Id, r.group.Source, r.point.Point, dated(r.point.Time))}, nil
}

func (r *rollback) run(ctx context.Context) error {
	a, id := r.app, r.group.Id
	checked, err := ask(ctx, a, (*admin.Client).CheckFailover, r.checks())
	if err != nil {
		return err
	}
	var warnings []string
	for _, c := range checked.Checks {
		if c.Result == states.CheckWarning {
			warnings = append(warnings, strings.TrimSuffix(c.Text+"; "+c.Hint, "; "))
		}
		if c.Result == states.CheckFailed {
			return &redoubt.Error{Op: opRollback, Object: id, Err: redoubt.NewRemoteError(c.Text, redoubt.ErrState), Hint: strings.TrimSuffix("nothing was changed; "+c.Hint, "; ")}
		}
	}
	a.warn(warnings)
	r.progress("opening recovery point " + r.point.Point)
	var result *adminv1.FailbackResponse
	promotion, err := r.promote(ctx)
	if err == nil {
		result, err = r.returnToHost(ctx, promotion)
	}
	if err != nil {
		advice := fmt.Sprintf("%s; to finish the rollback, run redoubt rollback %s --at %s", redoubt.Hint(err), id, r.point.Point)
		return &redoubt.Error{Op: opRollback, Object: id, Err: err, Hint: strings.TrimPrefix(advice, "; ")}
	}
	result.Warnings = append(result.Warnings, warnings...)
	return a.show(result, func(w io.Writer) {
		fmt.Fprintf(w, "rolled %s back to recovery point %s (%s); %s accepts writes again\n", id, r.point.Point, stamp(r.point.Time), r.group.Source)
		fmt.Fprintf(w, "\nnext: attach the disks or start the VM on the host; redoubt branch list %s shows the replaced data\n", id)
	})
}

func (r *rollback) progress(text string) {
	if !r.app.json {
		fmt.Fprintln(r.app.err, text)
	}
}

// promote opens the point at the secondary site. It does not print the failover's warnings, which advise against
// replacing a host that is running. The checks have reported those about the point.
func (r *rollback) promote(ctx context.Context) (*adminv1.Promotion, error) {
	return ask(ctx, r.app, func(c *admin.Client, ctx context.Context, req *adminv1.UnplannedFailoverRequest) (*adminv1.Promotion, error) {
		if states.Writer(r.group.Writer).IsNode() {
			out, err := c.ChangeRecoveryPoint(ctx, &adminv1.ChangeRecoveryPointRequest{Group: req.Group, Point: req.Point, NoMachine: true})
			return out.GetPromotion(), err
		}
		out, err := c.UnplannedFailover(ctx, req)
		return out.GetPromotion(), err
	}, &adminv1.UnplannedFailoverRequest{Group: r.group.Id, Point: r.at, NoMachine: true})
}

func (r *rollback) returnToHost(ctx context.Context, p *adminv1.Promotion) (*adminv1.FailbackResponse, error) {
	a, id := r.app, r.group.Id
	if !p.GetCommitted() {
		if _, err := ask(ctx, a, (*admin.Client).CommitFailover, &adminv1.CommitFailoverRequest{Group: id}); err != nil {
			return nil, err
		}
	}
	r.progress("sending the blocks that differ to " + r.group.Source + ", and verifying its disks")
	if _, err := ask(ctx, a, (*admin.Client).ReverseReplicate, &adminv1.ReverseReplicateRequest{Group: id}); err != nil {
		return nil, err
	}
	if err := a.waitInSync(ctx, id); err != nil {
		return nil, err
	}
	_, g, err := a.findGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	if g.GetPromotion().GetEpoch() != p.GetEpoch() {
		return nil, fmt.Errorf("another command has replaced the production disks: %w", redoubt.ErrState)
	}
	r.progress("sent " + iec(g.GetReverse().GetBytesCopied()) + "; failing back")
	return ask(ctx, a, (*admin.Client).Failback, &adminv1.FailbackRequest{Group: id, NoMachine: true})
}
