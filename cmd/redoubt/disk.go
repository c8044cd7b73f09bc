package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func diskCommand(a *app) *cobra.Command {
	var host string
	list := &cobra.Command{
		Use: "list [GROUP]", Short: "list the disks that this daemon serves, with their NBD URIs", Args: args("[GROUP]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if host != "" {
				return a.listHostDisks(c.Context(), host, optional(args, 0))
			}
			return askAndShow(c.Context(), a, (*admin.Client).ListExports, &adminv1.ListExportsRequest{Group: optional(args, 0), Forwarded: !a.json}, func(w io.Writer, r *adminv1.ListExportsResponse) { printExportedDisks(w, r.Exports) })
		}),
	}
	list.Flags().StringVar(&host, "host", "", "list the disks of this `HOST` instead, with those that the site may protect")
	return parent("disk", "list, add, attach, share, grow and remove disks", list, addDiskCommand(a), attachCommand(a), detachCommand(a), shareCommand(a), unshareCommand(a), growCommand(a), removeDiskCommand(a))
}

func printExportedDisks(w io.Writer, xs []*adminv1.Export) {
	var rows [][]string
	for _, x := range xs {
		for _, d := range x.Disks {
			rows = append(rows, []string{x.Group, d.Name, iec(d.Size), x.Kind, x.Id, fmt.Sprint(d.Clients), access(d), d.Uri, d.RemoteUri})
		}
	}
	printTable(w, []string{"GROUP", "DISK", "SIZE", "KIND", "EXPORT", "CLIENTS", "ACCESS", "URI", "REMOTE URI"}, rows, []string{"REMOTE URI"})
}

func printDisks(w io.Writer, ds []*adminv1.Disk) {
	t := newTable(w, "DISK", "ID", "SIZE", "ACCESS", "PATH", "URI")
	for _, d := range ds {
		t.row(d.Name, number(uint64(d.Id)), iec(d.Size), access(d), d.Path, d.Uri)
	}
	t.flush()
}

func access(d *adminv1.Disk) string {
	if d.ReadOnly {
		return "read-only"
	}
	if j := d.Joining; j != nil {
		return fmt.Sprintf("read-write, being added: %s of %s copied", iec(j.DoneBytes), iec(j.TotalBytes))
	}
	return "read-write"
}
