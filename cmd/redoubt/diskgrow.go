package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/config"
)

func growCommand(a *app) *cobra.Command {
	var size string
	var zero bool
	c := &cobra.Command{
		Use: "grow GROUP DISK", Short: "make a protected disk larger, while it is used", Args: args("GROUP", "DISK"),
		Long: `Makes a disk larger, at the source. Enlarge the image or device first: truncate,
lvextend. Earlier points keep the old size. NBD clients see the new size when they connect
again. A disk does not shrink.

Data that is already in the new range is kept and copied to the secondary, and the group has
no new recovery points until that is done. The new range of a block device is read completely.
If it holds nothing of value, --zero discards it and avoids the copy.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r := &adminv1.GrowDiskRequest{Group: args[0], Disk: args[1], Zero: zero}
			if size != "" {
				n, err := config.ParseSize(size)
				if err != nil {
					return err
				}
				r.Size = uint64(n)
			}
			o, err := ask(c.Context(), a, (*admin.Client).GrowDisk, r)
			if err != nil {
				return err
			}
			return a.show(o, func(w io.Writer) {
				if o.Before == o.After {
					fmt.Fprintf(w, "%s has %s already; enlarge its image or device first\n", args[1], iec(o.After))
					return
				}
				fmt.Fprintf(w, "%s grew from %s to %s\n", args[1], iec(o.Before), iec(o.After))
				if o.CopyBytes > 0 {
					fmt.Fprintf(w, "%s of the new range may hold data and is being copied; there are no new recovery points until redoubt status %s shows that the secondary has caught up\n", iec(o.CopyBytes), args[0])
				}
				if o.Clients > 0 {
					fmt.Fprintf(w, "%d NBD clients see it when they connect again\n", o.Clients)
				}
			})
		}),
	}
	c.Flags().StringVar(&size, "size", "", "the new size, such as 20GiB or a number of bytes; by default what the image or device has")
	c.Flags().BoolVar(&zero, "zero", false, "discard what the image or device holds in the new range, so that it reads as zeros")
	return c
}
