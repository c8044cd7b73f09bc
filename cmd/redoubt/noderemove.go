package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func nodeRemoveCommand(a *app) *cobra.Command {
	var noWait, force, acceptLoss bool
	var loseSegments uint64
	c := &cobra.Command{
		Use: "remove NAME", Short: "permanently remove a drained or dead node from the cluster", Args: args("NAME"),
		Long: `Removes a drained node, or one that was added but never joined. With --force it also removes a dead node,
whose shards are rebuilt on the other nodes. The name of a removed node can never be used again.
A dead node that served failed-over disks may have the only copy of their last writes, so its removal also needs --accept-loss.
That flag also gives up the recovery points on branches that cannot be read without the node, even if they are locked.
If other nodes have damaged or missing shards too, some segments cannot be rebuilt. The refusal counts them, and --lose-segments gives them up.
A retention lock prevents that, except on branches.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if acceptLoss && !force {
				return usage(c, "add --force to remove a dead node", "--accept-loss needs --force")
			}
			if loseSegments > 0 && !force {
				return usage(c, "add --force to remove a dead node", "--lose-segments needs --force")
			}
			r, err := ask(c.Context(), a, (*admin.Client).RemoveNode, &adminv1.RemoveNodeRequest{Name: args[0], Force: force, AcceptLoss: acceptLoss, LoseSegments: loseSegments})
			if err != nil {
				return err
			}
			if !noWait {
				if _, err = a.waitNode(c.Context(), args[0], gone); err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) { fmt.Fprintf(w, "%s is removed\n", args[0]) })
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "remove a dead node that still holds shards, if the other nodes can rebuild them")
	c.Flags().BoolVar(&acceptLoss, "accept-loss", false, "with --force, give up writes to failed-over disks and points on branches that only this node may have")
	c.Flags().Uint64Var(&loseSegments, "lose-segments", 0, "with --force, give up this node's parts of up to `N` segments that the other nodes cannot rebuild")
	noWaitFlag(c, &noWait)
	return c
}
