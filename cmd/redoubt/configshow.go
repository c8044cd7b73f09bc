package main

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
)

func showConfigCommand(a *app) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "show [GROUP]", Short: "show the running daemon's settings, and where each one comes from", Args: args("[GROUP]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetConfig, &adminv1.GetConfigRequest{Group: optional(args, 0)}, func(w io.Writer, o *adminv1.GetConfigResponse) {
				if len(args) > 0 {
					printConfigured(w, o.Groups[0], all)
					return
				}
				t := newTable(w, "KEY", "VALUE", "FROM")
				valueRows(t, o.Node, all)
				t.flush()
				for _, g := range o.Groups {
					fmt.Fprintln(w)
					printConfigured(w, g, all)
				}
			})
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "include keys that have their default value")
	return c
}

func printConfigured(w io.Writer, g *adminv1.ConfiguredGroup, all bool) {
	t := newTable(w, "GROUP "+g.Name, "VALUE", "FROM")
	for _, d := range g.Disks {
		t.row("disk "+d.Name, d.Path, g.From)
	}
	for _, key := range slices.Sorted(maps.Keys(g.Labels)) {
		t.row("label "+key, g.Labels[key], g.From)
	}
	valueRows(t, g.Settings, all)
	t.flush()
	for _, key := range slices.Sorted(maps.Keys(g.Deviations)) {
		fmt.Fprintf(w, "the group overrides the policy setting %s=%s (%s)\n", key, g.Deviations[key].Value, g.Deviations[key].From)
	}
	for _, key := range slices.Sorted(maps.Keys(g.Unapplied)) {
		u := g.Unapplied[key]
		fmt.Fprintf(w, "policy setting not applied: %s=%s (%s): %s\n", key, u.Value, u.From, u.WhyNot)
	}
	if g.Error != "" {
		fmt.Fprintln(w, "NOT SERVED:", g.Error)
	}
}

func valueRows(t *table, values map[string]*adminv1.ConfiguredValue, all bool) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if v := values[key]; all || v.From != groups.FromDefault {
			t.row(key, v.Value, v.From)
		}
	}
}
