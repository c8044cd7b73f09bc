package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func removeDiskCommand(a *app) *cobra.Command {
	var host string
	c := &cobra.Command{
		Use: "remove GROUP DISK", Short: "remove a disk from its group while the other disks stay in use", Args: args("GROUP", "DISK"),
		Long: `Run it on the host, after stopping the disk's clients; disconnecting them needs your confirmation.
The image keeps all writes that reached the disk. Earlier recovery points still contain the disk; later ones do not. If
the configuration file lists the disk, remove it there afterwards. If you add the disk again, it
counts as a new disk.

You cannot remove a group's last disk, or remove a disk during a failover or while
disks are being copied to the other site. With --host, a disk that has clients is refused too.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if err := a.checkHostFlag(c.Context(), host); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).RemoveDisk, &adminv1.RemoveDiskRequest{Host: host, Group: args[0], Disk: args[1]}, func(w io.Writer, o *adminv1.RemoveDiskResponse) {
				todo := "; now remove it from the configuration file"
				if o.Forgotten {
					todo = ""
				}
				fmt.Fprintf(w, "removed disk %s from group %s%s\n", args[1], args[0], todo)
			})
		}),
	}
	hostFlag(c, &host)
	return c
}
