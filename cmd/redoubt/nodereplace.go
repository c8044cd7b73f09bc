package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func nodeReplaceCommand(a *app) *cobra.Command {
	var noWait, acceptLoss bool
	c := &cobra.Command{
		Use: "replace OLD NEW", Short: "move all shards of a running or dead node to another node, then remove it", Args: args("OLD", "NEW"),
		Long: `Moves every shard of OLD to NEW, then removes OLD. Shards are copied if OLD is running, and otherwise rebuilt
from the other nodes. NEW must be an active node, usually a new one. Ctrl-C does not cancel the replacement.
A dead node that served failed-over disks may have the only copy of their last writes, so replacing it needs --accept-loss.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if args[0] == args[1] {
				return usage(c, "give the node to remove as OLD, and a different active node as NEW", "%s cannot be replaced by itself", args[0])
			}
			r, err := ask(c.Context(), a, (*admin.Client).ReplaceNode, &adminv1.ReplaceNodeRequest{Old: args[0], With: args[1], AcceptLoss: acceptLoss})
			if err != nil {
				return err
			}
			if !noWait {
				if _, err = a.waitNode(c.Context(), args[0], gone); err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) {
				if noWait {
					fmt.Fprintf(w, "%s is taking over from %s; run redoubt node list to see the progress\n", args[1], args[0])
				} else {
					fmt.Fprintf(w, "%s took over from %s, which is removed\n", args[1], args[0])
				}
				for _, setting := range r.Updated {
					fmt.Fprintf(w, "%s now names %s instead of %s; change your own copy or site file too\n", setting, args[1], args[0])
				}
			})
		}),
	}
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "give up writes to failed-over disks that only the dead node OLD may have")
	noWaitFlag(c, &noWait)
	return c
}
