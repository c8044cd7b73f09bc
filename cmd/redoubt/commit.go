package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

func commitCommand(a *app) *cobra.Command {
	var group string
	var unreadable bool
	var c *cobra.Command
	c = groupCall(a, "commit GROUP", "confirm a failover, so that it can no longer be cancelled", `After the commit, reverse replication can start. "redoubt failover change" can still choose another recovery point.`,
		(*admin.Client).CommitFailover,
		func(g string) *adminv1.CommitFailoverRequest {
			group = g
			return &adminv1.CommitFailoverRequest{Group: g, AllowUnreadable: unreadable}
		},
		func(w io.Writer, r *adminv1.CommitFailoverResponse) {
			fmt.Fprintf(w, "committed recovery point %s as epoch %d\n", position(r.Position), r.Epoch)
			if _, g, _ := a.findGroup(c.Context(), group); g.GetVmwareGuest() { // The commit stands even if this call fails.
				fmt.Fprintf(w, "\nnext, to fail back: redoubt failback %s --all-steps\n", group)
				return
			} else if g.GetMachine().GetServer() {
				fmt.Fprintf(w, "\nnext, to fail back: %s\n", health.ServerFailedOver.For(redoubt.GroupID(group), g.Source).Hint)
				return
			}
			fmt.Fprintf(w, "\nnext: redoubt reverse %s --wait, once the protected host is back (after a planned failover, reverse replication starts automatically)\n", group)
		})
	allowUnreadableFlag(c, &unreadable)
	return c
}
