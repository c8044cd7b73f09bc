package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// confirmAllSteps has the consequences of all steps of a failback accepted before the first one commits
// the failover. On a terminal, it also offers to create a VM that is gone.
func (a *app) confirmAllSteps(ctx context.Context, request *adminv1.StartVMFailbackRequest) error {
	if a.consent.yes {
		return nil
	}
	checked, err := ask(ctx, a, (*admin.Client).CheckFailover, &adminv1.CheckFailoverRequest{Group: request.Group, Kind: catalog.JobFailback.String(),
		NoMachine: request.NoMachine, AllSteps: true, CreateVm: request.CreateVm || a.asks(), RescueAddress: request.RescueAddress})
	if err != nil {
		return err
	}
	if checked.GetVm().GetGone() && a.asks() {
		request.CreateVm = true
		checked.Consequences = append(checked.Consequences, notices("create VM "+checked.Vm.Name+
			" again only if it was deleted, and is not merely hidden from the site's vCenter user, or moved to another vCenter")...)
	}
	return a.confirm(ctx, checked.Consequences)
}

// failBackVM fails a server back through vCenter. It reports false if the node has left that to the caller.
func (a *app) failBackVM(ctx context.Context, request *adminv1.StartVMFailbackRequest) (handled bool, _ error) {
	group := request.Group
	if _, g, err := a.findGroup(ctx, group); err != nil || !g.VmwareGuest {
		return false, err
	}
	r, err := ask(ctx, a, (*admin.Client).StartVMFailback, request)
	if err != nil || r.Failback == nil {
		return false, err
	}
	f, err := a.followVMFailback(ctx, group, r.Failback)
	if err != nil {
		return true, err
	}
	a.warn(f.Result.GetWarnings())
	return true, a.show(f.Result, func(w io.Writer) {
		outcome := "runs again on VM " + f.Vm
		if request.NoMachine {
			outcome = "is back on VM " + f.Vm + ", which stays off,"
		}
		fmt.Fprintf(w, "%s %s from position %s, in epoch %d; the rescue image and its token are deleted\n", group, outcome, position(f.Result.GetPosition()), f.Result.GetEpoch())
	})
}

// followVMFailback prints each step. It outlasts a restart of the node, for at most --timeout.
func (a *app) followVMFailback(ctx context.Context, group string, started *adminv1.VMFailback) (*adminv1.VMFailback, error) {
	var shown string
	var err error
	heard, seen := time.Now(), false
	for ctx, w := range a.poll(ctx, "the failback of "+group, group, time.Second) {
		var g *adminv1.Group
		_, g, err = a.findGroup(ctx, group)
		f := g.GetVmFailback()
		// This node's catalog may be behind that of the job's node.
		if seen = seen || err == nil && f.GetId() == started.Id && (f.Step != "finished" || time.Since(heard) > 5*time.Second); err != nil || !seen {
			if err != nil && !errors.Is(err, redoubt.ErrUnavailable) || a.timeout > 0 && time.Since(heard) >= a.timeout {
				break
			}
			continue
		}
		heard = time.Now()
		if done, err := admin.VMFailbackDone(group, f); done {
			return f, err
		}
		if f.Activity != shown && !a.json {
			shown = f.Activity
			w.print(shown)
		}
	}
	return nil, &redoubt.Error{Op: "wait for the failback of", Object: group, Err: cmp.Or(ctx.Err(), err, redoubt.ErrUnavailable),
		Hint: fmt.Sprintf("the failback continues at the site; repeat the command to follow it, or stop it with redoubt job cancel %s", group)}
}
