package main

import (
	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func repairCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "repair GROUP", Short: "rewrite the source's damaged blocks from the secondary", Args: args("GROUP"),
		Long: `Finds the blocks of the source that differ from the newest recovery point, saves them
as a branch, writes the secondary's content to them, and verifies the result. Clients
stay connected, and none of their writes is overwritten.

Use it when redoubt verify says that the source has changed and the change is damage. If
the change was intended, such as a file system check of the image, use redoubt resync.
A client that has read the damaged blocks may still have them in its cache.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			req := &adminv1.VerifyRequest{Group: args[0], Repair: true}
			r, err := ask(c.Context(), a, (*admin.Client).Verify, req)
			if err != nil {
				return err
			}
			return a.awaitVerify(c.Context(), req, r.GetStatus().GetStarted().AsTime())
		}),
	}
}
