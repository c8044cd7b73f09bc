package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func growCommand(a *app) *cobra.Command {
	var size, host string
	var zero bool
	c := &cobra.Command{
		Use: "grow GROUP DISK", Short: "enlarge a protected disk while it is in use", Args: args("GROUP", "DISK"),
		Long: `Run it on the host, after enlarging the image with truncate or lvextend. Earlier recovery points
keep the old size. NBD clients see the new size when they reconnect. A disk cannot shrink.

Existing data in the added space is copied to the secondary site, and the group gets no new
recovery points until the copy finishes. The added space of a block device is read completely. If
you do not need its contents, use --zero to avoid the copy. That needs your confirmation unless
the space is known to be empty.

After a committed failover, run it on a node of the secondary site, with --size. Reverse replication
enlarges the host's image file. A block device must be enlarged before the host can catch up.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r := &adminv1.GrowDiskRequest{Host: host, Group: args[0], Disk: args[1], Zero: zero}
			if size != "" {
				n, err := config.ParseSize(size)
				if err != nil {
					return err
				}
				r.Size = uint64(n)
			}
			if err := a.checkHostFlag(c.Context(), host); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).GrowDisk, r, func(w io.Writer, o *adminv1.GrowDiskResponse) {
				if o.Before == o.After && o.FailedOver {
					fmt.Fprintf(w, "the size of disk %s is already %s\n", args[1], iec(o.After))
					return
				}
				if o.Before == o.After {
					fmt.Fprintf(w, "the size of disk %s is already %s; enlarge its image or device first\n", args[1], iec(o.After))
					return
				}
				fmt.Fprintf(w, "%s grew from %s to %s\n", args[1], iec(o.Before), iec(o.After))
				if o.CopyBytes > 0 {
					fmt.Fprintf(w, "%s of the space added to the disk may hold data and is being copied; there are no new recovery points until redoubt status %s shows that the secondary site has caught up\n", iec(o.CopyBytes), args[0])
				}
				if o.FailedOver {
					fmt.Fprintf(w, "if the host's disk is a block device, enlarge it to at least %d bytes before the failback; an image file grows by itself\n", o.After)
				}
				if o.Clients > 0 {
					fmt.Fprintf(w, "%d NBD clients will see the new size when they reconnect\n", o.Clients)
				}
			})
		}),
	}
	c.Flags().StringVar(&size, "size", "", "the new `SIZE`, such as 20GiB (default: the size of the image)")
	c.Flags().BoolVar(&zero, "zero", false, "discard the contents of the added space, so that it reads as zeros")
	hostFlag(c, &host)
	return c
}
