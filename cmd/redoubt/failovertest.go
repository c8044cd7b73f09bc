package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func failoverTestCommand(a *app) *cobra.Command {
	var node, branch string
	var hydrate bool
	l := &launch{app: a}
	c := pointCommand(a, "test GROUP", "open a point writable alongside production",
		"Opens a point as disks that can be written. Production, replication and retention do not notice; cleanup throws the writes away.",
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			if branch != "" {
				at = nil
			}
			r, err := ask(ctx, a, (*admin.Client).TestFailover, &adminv1.TestFailoverRequest{Group: group, Point: at, Node: node, Hydrate: hydrate, NoMachine: l.noMachine, Branch: branch})
			if err != nil {
				return err
			}
			if r.Export.GetPlacement() != nil || l.noMachine {
				a.warnOfMachine(ctx, group)
			}
			l.follow(ctx, r.Export)
			return l.end(a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "opened %s (%s) in %s\n\n", position(r.Export.GetPosition()), stamp(r.Export.GetTime()), millis(r.TookMs))
				printExport(w, r.Export)
				fmt.Fprintf(w, "\nredoubt failover cleanup %s %s   closes it\n", group, r.Export.GetId())
			}))
		})
	hydrateFlag(c, &hydrate)
	l.flags(c)
	branchFlag(c, &branch)
	c.Flags().StringVar(&node, "node", "", "the master target to open it on; default: the one that is asked")
	return c
}

// warnOfMachine warns of a machine whose recovery points do not have all of it.
func (a *app) warnOfMachine(ctx context.Context, group string) {
	_, g, _ := a.findGroup(ctx, group) // the disks are open all the same
	if m := g.GetMachine(); m.GetCritical() && m.Host == g.Source {
		a.warn([]string{"the point may lack data, as " + m.Host + " last reported: " + m.Problem})
	}
}

// branchFlag names a branch instead of a point.
func branchFlag(c *cobra.Command, id *string) {
	c.Flags().StringVar(id, "branch", "", "the disks as a former writer had them: the ID of a branch that the source or a master target keeps (redoubt branch list)")
	c.MarkFlagsMutuallyExclusive("branch", "at")
}

func cleanupCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cleanup GROUP [ID]", Short: "close a test failover, or all of the group's, and discard what was written to it", Args: args("GROUP", "[ID]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).CleanupTest, &adminv1.CleanupTestRequest{Group: args[0], Id: optional(args, 1)})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				if len(r.Ids) == 0 {
					fmt.Fprintln(w, "no test failover is open")
					return
				}
				fmt.Fprintf(w, "closed %s, %s freed\n", strings.Join(r.Ids, ", "), iec(r.FreedBytes))
			})
		}),
	}
}
