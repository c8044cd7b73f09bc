package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func cancelCommand(a *app) *cobra.Command {
	var force bool
	var group string
	var c *cobra.Command
	c = groupCall(a, "cancel GROUP", "cancel an uncommitted failover and return the group to its host",
		`Closes the production disks at the secondary site. The writes made since the failover are removed from
production, and remain as recovery points until retention prunes them. The protected host
takes over again, with its disks as they were when it stopped writing. It also cancels a planned failover that is in progress.

Use --force on a host whose writes were stopped by a planned failover and that cannot reach the secondary
site. The host accepts writes again. If the secondary site has taken over in the meantime, the host is fenced
at its next contact, and the loss receipt lists these new writes as lost.`,
		(*admin.Client).CancelFailover,
		func(g string) *adminv1.CancelFailoverRequest {
			group = g
			return &adminv1.CancelFailoverRequest{Group: g, Force: force}
		},
		func(w io.Writer, r *adminv1.CancelFailoverResponse) {
			// The cancel stands even if this call fails. On the server itself, the server is on.
			if _, g, _ := a.findGroup(c.Context(), group); g.GetMachine().GetServer() && g.Role == states.RoleTarget {
				fmt.Fprintf(w, "failover cancelled: the group's state is %s, and it returns to %s in epoch %d\n", r.State, r.Writer, r.Epoch)
				fmt.Fprintf(w, "\nnext: power the server on now if it is off, as it usually is after a failover; redoubt status %s shows when it runs\n", group)
				return
			}
			fmt.Fprintf(w, "failover cancelled: the group's state is %s, and %s continues writing in epoch %d\n", r.State, r.Writer, r.Epoch)
		})
	c.Flags().BoolVar(&force, "force", false, "on the protected host, accept writes again without confirmation from the secondary site")
	return c
}
