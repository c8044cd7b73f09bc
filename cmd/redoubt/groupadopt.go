package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
)

func adoptGroupCommand(a *app) *cobra.Command {
	var f groupFlags
	var create bool
	c := &cobra.Command{
		Use: "adopt GROUP [NAME=]PATH...", Short: "take over a group on a host that replaces a lost one", Args: argsOrMore("GROUP", "PATH"),
		Long: `Assigns disks on this host to a group that the secondary site still protects, and restores the
group's labels and settings. "redoubt status" lists such groups and their disks. Give a path for
every disk; each must have its previous size.

If a failover was committed, reverse replication overwrites the disks, so a disk that holds data
requires --overwrite. Otherwise, use the original disks of the lost host.`,
		Example: "  redoubt group adopt shop data=/srv/images/data.img --create\n  redoubt group adopt shop data=/dev/vg0/shop --overwrite",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r := &adminv1.CreateGroupRequest{Group: args[0], Adopt: true, OnlyEmpty: !f.overwrite}
			if err := f.fill(c, r, args[1:]); err != nil {
				return err
			}
			w, err := a.findWaiting(c.Context(), r.Group)
			if a.ifNeeded && errors.Is(err, redoubt.ErrExists) { // The daemon compares the group with the request.
				if _, same := ask(c.Context(), a, (*admin.Client).CreateGroup, r); effect.IsNeedless(same) {
					return same
				}
			}
			if err != nil {
				return err
			}
			if err := nameDisks(c, r.Disks, w); err != nil {
				return err
			}
			created, err := setup.PrepareImages(r.Disks, w, create)
			if err != nil {
				return a.withoutImages(created, err)
			}
			o, err := ask(c.Context(), a, (*admin.Client).CreateGroup, r)
			if slices.Contains([]int{exitState, exitUsage, exitNotFound, exitDenied}, exitCode(err)) {
				return a.withoutImages(created, err) // after other errors the daemon may be using them
			} else if err != nil {
				return err
			}
			return a.show(o, func(out io.Writer) { printAdopted(out, o.Group, w.FailedOver) })
		}),
	}
	c.Flags().BoolVar(&create, "create", false, "create missing paths as empty image files of the right size")
	f.declare(c)
	return c
}

// findWaiting returns a group that waits for this host.
func (a *app) findWaiting(ctx context.Context, group string) (*adminv1.WaitingGroup, error) {
	r, err := ask(ctx, a, (*admin.Client).GetConfig, &adminv1.GetConfigRequest{AskSite: true})
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(r.Groups, func(g *adminv1.ConfiguredGroup) bool { return g.Name == group }) {
		return nil, &redoubt.Error{Op: "adopt group", Object: group, Err: fmt.Errorf("this host already has the group: %w", redoubt.ErrExists), Hint: "run redoubt status " + group + " to see the group's state"}
	}
	hint := "run this command on the replacement host; it must have joined under the old host's name and be able to reach the secondary site"
	for _, w := range r.Waiting {
		if w.Name == group {
			return w, nil
		}
		hint = "run redoubt status to see the groups that this host can take over from the host that it replaces"
	}
	return nil, &redoubt.Error{Op: "adopt group", Object: group, Err: fmt.Errorf("the secondary site has no such group for this host to adopt: %w", redoubt.ErrNotFound), Hint: hint}
}

// nameDisks checks that the disks are exactly those of w. The only disk of a group needs no name.
func nameDisks(c *cobra.Command, disks []*adminv1.ConfiguredDisk, w *adminv1.WaitingGroup) error {
	if spec := waitingSpec(w); spec.Captured() {
		return usage(c, spec.CapturedHint(), "group %s captures a VM or a server by snapshots, so its disks have no paths", w.Name)
	}
	if len(disks) == 1 && len(w.Disks) == 1 && disks[0].Name == "" {
		disks[0].Name = w.Disks[0].Name
	}
	unnamed := func(want *adminv1.WaitingDisk) bool {
		return !slices.ContainsFunc(disks, func(d *adminv1.ConfiguredDisk) bool { return d.Name == want.Name })
	}
	if len(disks) != len(w.Disks) || slices.ContainsFunc(w.Disks, unnamed) {
		spec := waitingSpec(w)
		return usage(c, "give one path for each disk: "+spec.Command(), "group %s has the disks %s", w.Name, spec.DiskList(iec))
	}
	return nil
}

// withoutImages removes the images of a command that was refused, and returns the refusal.
func (a *app) withoutImages(created []string, refusal error) error {
	for _, path := range created {
		if err := os.Remove(path); err != nil {
			a.warn([]string{err.Error()})
		}
	}
	return refusal
}

func printAdopted(w io.Writer, g *adminv1.ConfiguredGroup, failedOver bool) {
	printConfiguredDisks(w, g)
	settings := map[string]string{}
	for key, v := range g.Settings {
		if v.From == "command" {
			settings[key] = v.Value
		}
	}
	fmt.Fprintln(w)
	fields(w, "labels", groupspec.Assignments(g.Labels), "settings", groupspec.Assignments(settings))
	if failedOver {
		fmt.Fprintf(w, "next, run at the secondary site: redoubt reverse %s --wait\n", g.Name)
	} else {
		fmt.Fprintf(w, "next, if these disks hold the correct data, run at the secondary site: redoubt resync %s\n", g.Name)
	}
}

// printWaiting tells a host that has just joined how it gets its groups back.
func printWaiting(out io.Writer, waiting []*adminv1.WaitingGroup) {
	for _, w := range waiting {
		spec := waitingSpec(w)
		if spec.Captured() {
			fmt.Fprintf(out, "\nGroup %s has the disks %s. To get it back, %s\n", w.Name, spec.DiskList(iec), spec.CapturedHint())
			continue
		}
		fmt.Fprintf(out, "\nGroup %s needs these disks on this host: %s. To give their paths, run:\n  %s\n", w.Name, spec.DiskList(iec), spec.Command())
		if w.FailedOver {
			fmt.Fprintln(out, "The group has failed over. Add --create to create empty images, or --overwrite to use disks that hold data.")
		} else {
			fmt.Fprintf(out, "If the disks are lost, first run at the secondary site: redoubt failover unplanned %[1]s, then redoubt failover commit %[1]s\n", w.Name)
		}
	}
}

func waitingSpec(w *adminv1.WaitingGroup) groupspec.Waiting {
	out := groupspec.Waiting{Name: w.Name, Spec: groupspec.Spec{Settings: w.Settings}}
	for _, d := range w.Disks {
		out.Disks = append(out.Disks, groupspec.Disk{Name: d.Name, Path: d.OldPath, Size: d.Size})
	}
	return out
}
