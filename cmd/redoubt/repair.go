package main

import (
	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func repairCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "repair GROUP", Short: "rewrite damaged blocks on the protected host with data from the secondary site", Args: args("GROUP"),
		Long: `Finds the blocks on the host that differ from the newest recovery point, saves them as a branch, overwrites
them with the secondary site's data, and verifies the result. Clients stay connected, and none of their writes
is overwritten, but a client may still have damaged blocks in its cache.

Use it when "redoubt verify" reports that the host's disks changed, and the cause is corruption. If the change was
intended, such as a file system check of the image, use "redoubt resync" instead.`,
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
