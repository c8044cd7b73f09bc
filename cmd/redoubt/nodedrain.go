package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func nodeDrainCommand(a *app) *cobra.Command {
	var noWait, cancel bool
	c := &cobra.Command{
		Use: "drain NAME", Short: "move a node's shards, groups and production disks to the other nodes", Args: args("NAME"),
		Long: `Prepares a node for removal. All recovery points stay readable and keep their redundancy meanwhile. The drain
is refused if too few active nodes would remain for the shards of a segment. Ctrl-C does not cancel it.

Production disks move as with "failover move", which also works at a site that is too small for a drain.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).DrainNode, &adminv1.DrainNodeRequest{Name: args[0], Cancel: cancel})
			if err != nil {
				return err
			}
			if !noWait && !cancel {
				if r.Node, err = a.waitNode(c.Context(), args[0], drained); err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) {
				switch {
				case cancel:
					fmt.Fprintf(w, "the drain of %s is cancelled\n", args[0])
				case noWait:
					fmt.Fprintf(w, "%s is draining; run redoubt node list to see the progress\n", args[0])
				default:
					fmt.Fprintf(w, "%s is drained; to remove it from the cluster, run redoubt node remove %s\n", args[0], args[0])
				}
			})
		}),
	}
	c.Flags().BoolVar(&cancel, "cancel", false, "cancel the drain; shards that have already moved are not moved back")
	noWaitFlag(c, &noWait)
	return c
}
