package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func nodeAddCommand(a *app) *cobra.Command {
	var noWait bool
	c := &cobra.Command{
		Use: "add NAME", Short: "allow a new node with a manually issued certificate to join", Args: args("NAME"),
		Long: `Allows a node of this name to join a site whose certificates are issued manually. Give the node a certificate
and a configuration with target.join, and start it before or after this command. Once the node has an
up-to-date copy of the catalog, it starts to store shards and to receive the writes of groups.

On a site created with "redoubt site init", run "redoubt token create --role target" on an existing node and
"redoubt join TOKEN" on the new one instead.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).AddNode, &adminv1.AddNodeRequest{Name: args[0]})
			if err != nil {
				return err
			}
			if !noWait {
				r.Node, err = a.waitNode(c.Context(), args[0], func(n *adminv1.ClusterNode) (bool, string) {
					switch n.GetState() {
					case states.NodeActive:
						return true, ""
					case states.NodeInvited:
						return false, "the node has not connected yet; set target.join in its configuration and start redoubtd"
					}
					return false, "the node is catching up with the catalog"
				})
				if err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) { fmt.Fprintf(w, "%s is %s\n", args[0], r.GetNode().GetState()) })
		}),
	}
	noWaitFlag(c, &noWait)
	return c
}

func noWaitFlag(c *cobra.Command, v *bool) {
	c.Flags().BoolVar(v, "no-wait", false, "return once the request is accepted, without waiting for it to finish")
}
