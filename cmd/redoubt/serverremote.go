package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server/protect"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const aboutRemoteServers = `With --host, run it on a node. The server must allow this with source.allow_remote_server. It
continues after Ctrl-C.`

// protectServerRemotely has a host protect itself.
func (a *app) protectServerRemotely(c *cobra.Command, host string, o protect.Options, yes bool) error {
	if err := refuseWithHost(c, "claim", "wait"); err != nil {
		return err
	}
	send := func(dryRun, accept bool) (*adminv1.ProtectMachineResponse, error) {
		return ask(c.Context(), a, (*admin.Client).ProtectMachine, &adminv1.ProtectMachineRequest{
			Host: host, Server: true, Group: o.Group, Exclude: o.Exclude, Labels: o.Labels, Interval: o.Interval, NoFix: o.NoFix, DryRun: dryRun, Accept: accept})
	}
	m, err := a.orderServer(c.Context(), "protect server", host, states.MachineProtected, o.DryRun, yes, send)
	if err != nil {
		return err
	}
	return a.show(m, func(w io.Writer) {
		if o.DryRun {
			fmt.Fprintln(w, "nothing was changed")
			return
		}
		fmt.Fprintf(w, "the server is in group %[1]s; to see when it has a recovery point, run redoubt status %[1]s\n"+serverNextSteps, m.Group)
	})
}

// releaseServerRemotely has a host end its protection as a server.
func (a *app) releaseServerRemotely(ctx context.Context, host string, dryRun bool) error {
	send := func(dryRun, _ bool) (*adminv1.ProtectMachineResponse, error) {
		return ask(ctx, a, (*admin.Client).ReleaseMachine, &adminv1.ReleaseMachineRequest{Host: host, Server: true, DryRun: dryRun})
	}
	m, err := a.orderServer(ctx, "release server", host, states.MachineUnprotected, dryRun, false, send)
	if err != nil {
		return err
	}
	return a.show(m, func(w io.Writer) {
		if dryRun {
			fmt.Fprintln(w, "nothing was changed")
		} else {
			fmt.Fprintln(w, "the server is no longer protected")
		}
	})
}

// orderServer shows the dry run of a request, sends the request, and waits until the server has the
// protection want.
func (a *app) orderServer(ctx context.Context, op, host, want string, dryRun, yes bool, send func(dryRun, accept bool) (*adminv1.ProtectMachineResponse, error)) (*adminv1.InventoryMachine, error) {
	operator := &serverOperator{moveReport{app: a}, yes}
	plan, err := send(true, false)
	if err != nil {
		return nil, err
	}
	for _, line := range plan.Notes {
		operator.Say("%s", line)
	}
	if !dryRun {
		if plan.NeedsAccept && !operator.Agrees(ctx) {
			return nil, protect.ErrNotConfirmed
		}
		if _, err := send(false, plan.NeedsAccept || yes); err != nil {
			return nil, err
		}
	}
	m, err := a.follow(ctx, host, &operator.moveReport, !dryRun, func(h *adminv1.HostInventory) (*adminv1.InventoryMachine, error) { return h.Server, nil })
	if err != nil {
		return nil, &redoubt.Error{Op: "wait for server", Object: host, Err: err, Hint: "the server continues by itself; see redoubt status, or run the command again"}
	} else if dryRun {
		m.Warnings = plan.Warnings
		return m, nil
	}
	if !a.json {
		a.warn(slices.DeleteFunc(slices.Clone(m.Warnings), func(w string) bool { return slices.Contains(plan.Warnings, w) }))
	}
	if m.Protection != want {
		return nil, unfinished(op, host, m)
	}
	return m, nil
}
