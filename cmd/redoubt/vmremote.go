package main

import (
	"context"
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
	"github.com/redoubt-dr/redoubt/internal/vm/move"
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
			t.row(h.Host, m.Name, m.State, protection, m.Group)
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

// protectRemotely has the daemon of a host protect one of its VMs.
func (a *app) protectRemotely(c *cobra.Command, host, name string, f moveFlags, noWait bool) error {
	for _, flag := range []string{"to", "volume-group", "limit", "set", "accept-disks", "delete-originals", "forget-originals"} {
		if c.Flags().Changed(flag) {
			return usage(c, "run the command on the VM's host, without --host", "--%s cannot be used with --host", flag)
		}
	}
	ctx := c.Context()
	protect := func(daemon *admin.Client, ctx context.Context, q *adminv1.ProtectMachineRequest) (*adminv1.ProtectMachineResponse, error) {
		if err := move.CheckRemoteCapture(ctx, daemon, q); err != nil { // an older node does not check
			return nil, err
		}
		return daemon.ProtectMachine(ctx, q)
	}
	r, err := ask(ctx, a, protect, &adminv1.ProtectMachineRequest{
		Host: host, Name: name, Group: f.Group, Exclude: f.Exclude, Labels: f.Labels, DryRun: f.DryRun, Cancel: f.cancel, Capture: f.Capture, Interval: f.Interval})
	if err != nil {
		return err
	}
	report := &moveReport{app: a}
	for _, line := range r.Notes {
		report.Say("%s", line)
	}
	m, err := a.followMove(ctx, host, name, report, !noWait && !f.DryRun && !f.cancel)
	if err != nil {
		return err
	}
	if !f.DryRun && !a.json {
		a.warn(slices.DeleteFunc(slices.Clone(m.Warnings), func(w string) bool { return slices.Contains(r.Warnings, w) }))
	}
	if m.Protection == states.MachineFailed && !f.DryRun {
		return &redoubt.Error{Op: "protect VM", Object: name, Err: redoubt.NewRemoteError(m.Problem, redoubt.ErrState), Hint: m.Hint}
	}
	return a.show(m, func(w io.Writer) {
		fields(w, "machine", m.Name, "state", m.State, "host", host, "group", m.Group, "protection", m.Protection, "problem", m.Problem, "hint", m.Hint)
		if m.Protection == states.MachineProtected {
			fmt.Fprintf(w, "\nthe VM has a recovery point once its first copy is complete; see redoubt status %s\n", m.Group)
		}
	})
}

// followMove returns a VM of a host: with wait, once its disks are no longer being moved. A host
// that restarts meanwhile is waited for, for at most --timeout.
func (a *app) followMove(ctx context.Context, host, name string, report *moveReport, wait bool) (*adminv1.InventoryMachine, error) {
	defer report.clear()
	stopped := func(err error) error {
		return &redoubt.Error{Op: "follow the move of VM", Object: name, Err: err,
			Hint: fmt.Sprintf("the host continues the move by itself; see redoubt vm list --host %[1]s, or cancel it with redoubt vm protect %[2]s --host %[1]s --cancel", host, shell.Word(name))}
	}
	for answered := time.Now(); ; {
		r, err := ask(ctx, a, (*admin.Client).ListMachines, &adminv1.ListMachinesRequest{Host: host})
		if err != nil {
			return nil, stopped(err)
		}
		for _, h := range r.Hosts {
			i := slices.IndexFunc(h.Machines, func(m *adminv1.InventoryMachine) bool { return m.Name == name })
			switch {
			case i >= 0 && (!wait || h.Machines[i].Protection != states.MachineProtecting):
				return h.Machines[i], nil
			case i >= 0:
				answered = time.Now()
				report.Progress("moving", h.Machines[i].DoneBytes, h.Machines[i].TotalBytes)
			case h.State == states.InventoryListed:
				return nil, &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm list --host " + host + " to see the VMs"}
			case a.timeout > 0 && time.Since(answered) > a.timeout:
				return nil, stopped(redoubt.NewRemoteError(h.Problem, redoubt.ErrUnavailable))
			}
		}
		if err := uptime.Sleep(ctx, time.Second); err != nil {
			return nil, stopped(err)
		}
	}
}
