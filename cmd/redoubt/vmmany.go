package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

// protectMany protects the selected VMs of this Proxmox node. It fails if any selected VM of the
// cluster is left unprotected.
func (a *app) protectMany(c *cobra.Command, s move.Selection, f moveFlags, noWait bool) error {
	if !a.local() {
		return usage(c, "run the command on the Proxmox node, as root and without --server", "--pool and --tag need the VMs' own host")
	}
	ctx := c.Context()
	var here, failed []string
	var elsewhere map[string][]string
	effect.Note(ctx, false) // this node may have none of the VMs
	err := a.atHypervisor(ctx, func(h *move.Host) (err error) {
		if here, elsewhere, err = h.Select(ctx, s); err != nil {
			return err
		}
		for _, name := range here {
			(&moveReport{app: a}).Say("VM %s:", name)
			if err := h.Protect(ctx, name, f.Options); ctx.Err() != nil {
				return ctx.Err()
			} else if err != nil {
				failed = append(failed, name)
				a.warn([]string{errtext.WithHint(err)})
			}
		}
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
	return leftUnprotected(failed, elsewhere)
}

// leftUnprotected returns an error if there are VMs that failed, or unprotected ones on other nodes.
func leftUnprotected(failed []string, elsewhere map[string][]string) error {
	var problems, hints []string
	if len(failed) > 0 {
		problems, hints = []string{"the command failed for VM " + strings.Join(failed, ", ")}, []string{"fix the problems above, and run the command again"}
	}
	for _, node := range slices.Sorted(maps.Keys(elsewhere)) {
		problems = append(problems, fmt.Sprintf("VM %s on node %s is not protected yet", strings.Join(elsewhere[node], ", "), node))
		hints = append(hints, "run the same command on "+node)
	}
	if len(problems) == 0 {
		return nil
	}
	return &redoubt.Error{Op: "protect VMs", Err: redoubt.NewRemoteError(strings.Join(problems, "; ")), Hint: strings.Join(hints, "; ")}
}
