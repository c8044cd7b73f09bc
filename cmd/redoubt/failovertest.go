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
	var hydrate, unreadable bool
	l := &launch{app: a, test: true}
	c := pointCommand(a, "test GROUP", "open a disposable, writable copy of a recovery point",
		`Opens a recovery point as writable disks on a secondary node, and starts the group's VM, if it has one, on an
isolated network. Production and replication continue. "redoubt failover cleanup" discards the copy.`,
		func(ctx context.Context, group string, at *adminv1.PointSpec) error {
			if branch != "" {
				at = nil
			}
			r, err := ask(ctx, a, (*admin.Client).TestFailover, &adminv1.TestFailoverRequest{Group: group, Point: at, Node: node, Hydrate: hydrate, NoMachine: l.noMachine, Branch: branch, AllowUnreadable: unreadable})
			if err != nil {
				return err
			}
			if r.Export.GetPlacement() != nil || l.noMachine {
				a.warnOfMachine(ctx, group)
			}
			l.follow(ctx, r.Export)
			return l.end(a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "opened recovery point %s (%s) in %s\n\n", position(r.Export.GetPosition()), stamp(r.Export.GetTime()), millis(r.TookMs))
				printExport(w, r.Export)
				fmt.Fprintf(w, "\nto end the test, run: redoubt failover cleanup %s %s\n", group, r.Export.GetId())
			}))
		})
	hydrateFlag(c, &hydrate)
	allowUnreadableFlag(c, &unreadable)
	l.flags(c)
	branchFlag(c, &branch)
	c.Flags().StringVar(&node, "node", "", "node that serves the disks (default: the node that receives the command)")
	return c
}

// warnOfMachine warns of a machine whose recovery points do not have all of it.
func (a *app) warnOfMachine(ctx context.Context, group string) {
	_, g, _ := a.findGroup(ctx, group) // the disks are open all the same
	if m := g.GetMachine(); m.GetCritical() && m.Host == g.Source {
		a.warn([]string{"the recovery point may lack data; host " + m.Host + " last reported this problem with the VM: " + m.Problem})
	}
}

// branchFlag names a branch instead of a point.
func branchFlag(c *cobra.Command, id *string) {
	c.Flags().StringVar(id, "branch", "", "use the branch with this ID instead of a recovery point (see redoubt branch list)")
	c.MarkFlagsMutuallyExclusive("branch", "at")
}

func cleanupCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "cleanup GROUP [ID]", Short: "close one or all test failovers of a group and discard their writes", Args: args("GROUP", "[ID]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).CleanupTest, &adminv1.CleanupTestRequest{Group: args[0], Id: optional(args, 1)},
				func(w io.Writer, r *adminv1.CleanupTestResponse) {
					if len(r.Ids) == 0 {
						fmt.Fprintln(w, "no test failover is open")
						return
					}
					fmt.Fprintf(w, "closed test failover %s, %s freed\n", strings.Join(r.Ids, ", "), iec(r.FreedBytes))
				})
		}),
	}
}
