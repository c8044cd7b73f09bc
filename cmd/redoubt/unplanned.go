package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func unplannedCommand(a *app) *cobra.Command {
	var node string
	var hydrate, dryRun, unreadable, noPowerOff bool
	l, relays := &launch{app: a}, &relayWait{app: a}
	c := pointCommand(a, "unplanned GROUP", "move production to the secondary site when the protected host is lost",
		`Run it on a secondary node. It fences the host and opens a recovery point as the production disks. Writes that
were not replicated are lost. Any retained point will do, also of a branch or an unprotected group. Until you commit
the failover, you can cancel it. If the host still answers and has clients or unreplicated writes, the command asks
first, or needs --yes.

After the commit, use it again only if the node that serves the production disks is lost and no standby takes over. Another node then
opens the disks from the writes stored at the secondary site. This second failover needs no commit, and cannot be cancelled.`,
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			if dryRun {
				return a.checkFailover(ctx, &adminv1.CheckFailoverRequest{Group: group, Kind: catalog.JobUnplanned.String(), Node: node, Point: at, NoMachine: l.noMachine, AllowUnreadable: unreadable, NoPowerOff: noPowerOff})
			}
			if relays.limit > 0 {
				if _, err := relays.before(ctx, group); err != nil {
					return err
				}
			}
			r, err := ask(ctx, a, (*admin.Client).UnplannedFailover, &adminv1.UnplannedFailoverRequest{Group: group, Point: at, Node: node, Hydrate: hydrate, NoMachine: l.noMachine, AllowUnreadable: unreadable, NoPowerOff: noPowerOff})
			if err != nil {
				return err
			}
			l.follow(ctx, r.Export)
			return l.end(a.show(r, func(w io.Writer) {
				printPromotion(w, r.Promotion, r.Export, r.TookMs)
				if r.PowerOff != nil {
					fmt.Fprintf(w, "\n%s\n", r.PowerOff.Text)
				}
				fmt.Fprintf(w, "\n%s\n", lastProof(r.Verify, r.Promotion.GetPromoted().AsTime()))
				next := "failover commit|change|cancel"
				if r.Promotion.GetCommitted() {
					next = "reverse"
				}
				fmt.Fprintf(w, "\nnext: redoubt %s %s\n", next, group)
			}))
		})
	hydrateFlag(c, &hydrate)
	allowUnreadableFlag(c, &unreadable)
	l.flags(c)
	relays.flag(c)
	dryRunChecksFlag(c, &dryRun)
	c.Flags().BoolVar(&noPowerOff, "no-power-off", false, "do not power off the old VM of a VMware guest through vCenter")
	c.Flags().StringVar(&node, "node", "", "node that serves the disks (default: the node that receives the command)")
	return c
}

func changeCommand(a *app) *cobra.Command {
	var hydrate, unreadable bool
	l := &launch{app: a}
	c := pointCommand(a, "change GROUP", "switch a failed-over group to another recovery point",
		`Opens any retained recovery point as the production disks. Clients are disconnected, and the replaced data is kept
as a branch. After the commit, --at is required, and reverse replication stops until you run "redoubt reverse".`,
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			r, err := ask(ctx, a, (*admin.Client).ChangeRecoveryPoint, &adminv1.ChangeRecoveryPointRequest{Group: group, Point: at, Hydrate: hydrate, NoMachine: l.noMachine, AllowUnreadable: unreadable})
			if err != nil {
				return err
			}
			l.follow(ctx, r.Export)
			return l.end(a.show(r, func(w io.Writer) { printPromotion(w, r.Promotion, r.Export, r.TookMs) }))
		})
	hydrateFlag(c, &hydrate)
	allowUnreadableFlag(c, &unreadable)
	l.flags(c)
	return c
}

func hydrateFlag(c *cobra.Command, on *bool) {
	c.Flags().BoolVar(on, "hydrate", false, "copy the disks in the background to the node that serves them, so that reads do not depend on other nodes (by default, only a real failover is copied, and only into spare space; see the configuration key target.hydrate)")
}

func allowUnreadableFlag(c *cobra.Command, on *bool) {
	c.Flags().BoolVar(on, "allow-unreadable", false, "continue even if parts of the disks cannot be read at the secondary site")
}
