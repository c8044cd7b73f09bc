package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// protectMany protects the selected VMs of this Proxmox node. It fails if any selected VM of the
// cluster is left unprotected.
func (a *app) protectMany(c *cobra.Command, s move.Selection, f moveFlags, noWait bool) error {
	if !a.local() {
		return usage(c, "run the command on the Proxmox node, as root and without --server, or add --host", "--pool and --tag need the VMs' own host")
	}
	ctx := c.Context()
	var here, failed []string
	var elsewhere map[string][]string
	effect.Note(ctx, false) // this node may have none of the VMs
	err := a.atHypervisor(ctx, func(h *move.Host) (err error) {
		if here, elsewhere, err = h.Select(ctx, s); err != nil {
			return err
		}
		failed, err = a.forEachVM(ctx, here, func(name string) error { return h.Protect(ctx, name, f.Options) })
		for _, name := range here {
			if wait := !noWait && !f.DryRun; wait && err == nil && !slices.Contains(failed, name) {
				err = awaitPoint(ctx, h, name)
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	all, err := a.vms(ctx)
	if err != nil {
		return err
	}
	if err := a.printVMs(slices.DeleteFunc(all, func(v vmStatus) bool { return !slices.Contains(here, v.Name) })); err != nil {
		return err
	}
	return leftUnprotected(c, failed, elsewhere)
}

// protectManyRemotely has the daemon of a Proxmox node protect those of its VMs that are selected.
func (a *app) protectManyRemotely(c *cobra.Command, host string, s move.Selection, f moveFlags) error {
	if err := refuseWithHost(c, "set"); err != nil {
		return err
	}
	ctx := c.Context()
	list, err := a.selectRemotely(ctx, host, s)
	if err != nil {
		return err
	}
	var names []string
	for _, m := range list.Hosts[0].Machines {
		names = append(names, m.Name)
	}
	failed, err := a.forEachVM(ctx, names, func(name string) error {
		r, err := ask(ctx, a, checkedProtect, f.request(host, name))
		for _, line := range r.GetNotes() {
			(&moveReport{app: a}).Say("%s", line)
		}
		return err
	})
	if err != nil {
		return err
	}
	if list, err = a.selectRemotely(ctx, host, s); err != nil {
		return err
	}
	if err := a.show(list, func(w io.Writer) { printInventory(w, list) }); err != nil {
		return err
	}
	return leftUnprotected(c, failed, nil)
}

// selectRemotely returns the inventory of one host, with only the selected VMs.
func (a *app) selectRemotely(ctx context.Context, host string, s move.Selection) (*adminv1.ListMachinesResponse, error) {
	r, err := ask(ctx, a, (*admin.Client).ListMachines, &adminv1.ListMachinesRequest{Host: host})
	if err != nil {
		return nil, err
	}
	for _, h := range r.Hosts {
		h.Machines = slices.DeleteFunc(h.Machines, func(m *adminv1.InventoryMachine) bool { return !s.Has(m.Pool, m.Tags) })
		switch {
		case h.State != states.InventoryListed && h.Problem != "":
			return nil, &redoubt.Error{Op: "list the VMs of", Object: host, Err: redoubt.NewRemoteError(h.Problem, redoubt.ErrUnavailable), Hint: h.Hint}
		case h.Hypervisor == "":
			return nil, move.ErrNoPools
		case len(h.Machines) > 0:
			return r, nil
		}
	}
	return nil, s.NotFound(host)
}

// forEachVM calls do for each VM, warns of its errors, and returns the VMs that had one.
func (a *app) forEachVM(ctx context.Context, names []string, do func(name string) error) (failed []string, _ error) {
	for _, name := range names {
		(&moveReport{app: a}).Say("VM %s:", name)
		if err := do(name); ctx.Err() != nil {
			return nil, ctx.Err()
		} else if err != nil {
			failed = append(failed, name)
			a.warn([]string{errtext.WithHint(err)})
		}
	}
	return failed, nil
}

// leftUnprotected returns an error if there are VMs that failed, or unprotected ones on other nodes.
func leftUnprotected(c *cobra.Command, failed []string, elsewhere map[string][]string) error {
	var problems, hints []string
	if len(failed) > 0 {
		problems, hints = []string{"the command failed for VM " + strings.Join(failed, ", ")}, []string{"fix the problems above, and run the command again"}
	}
	nodes := slices.Sorted(maps.Keys(elsewhere))
	for _, node := range nodes {
		problems = append(problems, fmt.Sprintf("VM %s on node %s is not protected yet", strings.Join(elsewhere[node], ", "), node))
	}
	if len(nodes) > 0 {
		hints = append(hints, "run on "+strings.Join(nodes, ", ")+": "+commandForOtherNode(c))
	}
	if len(problems) == 0 {
		return nil
	}
	return &redoubt.Error{Op: "protect VMs", Err: redoubt.NewRemoteError(strings.Join(problems, "; ")), Hint: strings.Join(hints, "; ")}
}

// commandForOtherNode returns the command with those of its flags that select and configure the VMs.
func commandForOtherNode(c *cobra.Command) string {
	line := c.CommandPath()
	for _, name := range []string{"pool", "tag", "interval", "label", "set"} {
		flag := c.Flags().Lookup(name)
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if flag.Changed {
				line += " --" + name + " " + shell.Word(value)
			}
		}
	}
	return line
}
