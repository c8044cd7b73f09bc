package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// listInventory lists the VMs of one host, or of all hosts.
func (a *app) listInventory(ctx context.Context, host string) error {
	return askAndShow(ctx, a, (*admin.Client).ListMachines, &adminv1.ListMachinesRequest{Host: host}, printInventory)
}

func printInventory(w io.Writer, r *adminv1.ListMachinesResponse) {
	var notes []string
	note := func(about, problem, hint string) {
		if problem != "" {
			notes = append(notes, about+": "+oneLine(problem))
		}
		if problem != "" && hint != "" {
			notes = append(notes, "  hint: "+oneLine(hint))
		}
	}
	t := newTable(w, "HOST", "MACHINE", "STATE", "PROTECTION", "GROUP")
	for _, h := range r.Hosts {
		note(h.Host, h.Problem, h.Hint)
		for _, m := range h.Machines {
			protection := m.Protection
			if m.TotalBytes > 0 {
				protection += " " + percent(m.DoneBytes, m.TotalBytes)
			}
			t.row(h.Host, titled(m.Name, m.Title), m.State, protection, m.Group)
			note(h.Host+"/"+oneLine(m.Name), m.Problem, m.Hint)
			if m.Problem != "" && m.SnapshotPossible {
				notes = append(notes, "  hint: --capture snapshot may protect the VM as it is")
			}
		}
		if !h.ProtectAllowed && slices.ContainsFunc(h.Machines, func(m *adminv1.InventoryMachine) bool { return m.Protection != states.MachineProtected }) {
			note(h.Host, "this host does not allow the secondary site to protect its VMs", h.AllowHint)
		}
	}
	t.flush()
	for _, line := range notes {
		fmt.Fprintln(w, line)
	}
}

// refuseWithHost returns a usage error if one of the flags was given.
func refuseWithHost(c *cobra.Command, flags ...string) error {
	for _, flag := range flags {
		if c.Flags().Changed(flag) {
			return usage(c, "run the command on the host itself, without --host", "--%s cannot be used with --host", flag)
		}
	}
	return nil
}

// moveRemotely has the daemon of a host protect or release one of its VMs, as the command's name says.
func (a *app) moveRemotely(c *cobra.Command, host, name string, f moveFlags, noWait bool) error {
	err := refuseWithHost(c, "to", "volume-group", "limit", "set", "format", "accept-disks", "delete-originals", "forget-originals")
	if err != nil {
		return err
	}
	ctx, releases := c.Context(), c.Name() == "release"
	var r *adminv1.ProtectMachineResponse
	if releases {
		r, err = ask(ctx, a, (*admin.Client).ReleaseMachine, &adminv1.ReleaseMachineRequest{Host: host, Name: name, DryRun: f.DryRun, Cancel: f.cancel})
	} else {
		r, err = ask(ctx, a, (*admin.Client).ProtectMachine, &adminv1.ProtectMachineRequest{
			Host: host, Name: name, Group: f.Group, Exclude: f.Exclude, Labels: f.Labels, DryRun: f.DryRun, Cancel: f.cancel, Capture: f.Capture, Interval: f.Interval})
	}
	if err != nil {
		return err
	}
	report := &moveReport{app: a}
	for _, line := range r.Notes {
		report.Say("%s", line)
	}
	missing := &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm list --host " + host + " to see the VMs"}
	wait := !noWait && !f.DryRun && !f.cancel
	m, err := a.follow(ctx, host, report, wait, func(h *adminv1.HostInventory) (*adminv1.InventoryMachine, error) {
		if i := slices.IndexFunc(h.Machines, func(m *adminv1.InventoryMachine) bool { return m.Name == name }); i >= 0 {
			return h.Machines[i], nil
		} else if h.State == states.InventoryListed {
			return nil, missing
		}
		return nil, nil
	})
	if errors.Is(err, missing) {
		return err
	} else if err != nil {
		return &redoubt.Error{Op: "follow the move of VM", Object: name, Err: err,
			Hint: fmt.Sprintf("the host continues the move by itself; see redoubt vm list --host %[1]s, or cancel it with redoubt vm %[3]s %[2]s --host %[1]s --cancel", host, shell.Word(name), c.Name())}
	}
	if !f.DryRun && !a.json {
		a.warn(slices.DeleteFunc(slices.Clone(m.Warnings), func(w string) bool { return slices.Contains(r.Warnings, w) }))
	}
	failed := m.Protection == states.MachineFailed || m.Protection == states.MachineReleaseFailed
	if stillProtected := releases && wait && m.Group != ""; failed && !f.DryRun || stillProtected {
		return unfinished(c.Name()+" VM", name, m)
	}
	return a.show(m, func(w io.Writer) {
		fields(w, "machine", titled(m.Name, m.Title), "state", m.State, "host", host, "group", m.Group, "protection", m.Protection, "problem", m.Problem, "hint", m.Hint)
		if m.Protection == states.MachineProtected && !releases {
			fmt.Fprintf(w, "\nthe VM has a recovery point once its first copy is complete; see redoubt status %s\n", m.Group)
		}
	})
}

// unfinished returns the error for a VM or a server that has not reached the protection that was asked for.
func unfinished(op, name string, m *adminv1.InventoryMachine) error {
	problem := cmp.Or(m.Problem, "the operation was cancelled or interrupted, and the state is now "+m.Protection)
	return &redoubt.Error{Op: op, Object: name, Err: redoubt.NewRemoteError(problem, redoubt.ErrState), Hint: cmp.Or(m.Hint, "run the command again")}
}

// follow returns the VM or the server that find picks from a host's inventory: with wait, once it is
// no longer being protected or released. find returns nil if the host has not answered. A host that
// restarts meanwhile is waited for, for at most --timeout.
func (a *app) follow(ctx context.Context, host string, report *moveReport, wait bool, find func(*adminv1.HostInventory) (*adminv1.InventoryMachine, error)) (*adminv1.InventoryMachine, error) {
	defer report.clear()
	for answered := time.Now(); ; {
		r, err := ask(ctx, a, (*admin.Client).ListMachines, &adminv1.ListMachinesRequest{Host: host})
		if err != nil {
			return nil, err
		}
		for _, h := range r.Hosts {
			switch m, err := find(h); {
			case err != nil:
				return nil, err
			case m == nil && a.timeout > 0 && time.Since(answered) > a.timeout:
				return nil, redoubt.NewRemoteError(h.Problem, redoubt.ErrUnavailable)
			case m == nil:
			case !wait || m.Protection != states.MachineProtecting && m.Protection != states.MachineReleasing:
				return m, nil
			default:
				answered = time.Now()
				report.Progress("moving", m.DoneBytes, m.TotalBytes)
			}
		}
		if err := uptime.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}
