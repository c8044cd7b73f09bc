package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func deleteGroupCommand(a *app) *cobra.Command {
	r := &adminv1.DeleteGroupRequest{}
	c := &cobra.Command{
		Use: "remove GROUP", Aliases: []string{"delete"}, Short: "remove a group on its host, keeping its images and recovery points", Args: args("GROUP"),
		Long: `Applies all writes to the images, which you can then use without Redoubt, and deletes the
journal. The secondary site keeps the group as unprotected, with its name and recovery points.
The command does not work for groups in the configuration file.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r.Group = args[0]
			if err := a.checkHostFlag(c.Context(), r.Host); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).DeleteGroup, r, func(w io.Writer, o *adminv1.DeleteGroupResponse) {
				fmt.Fprintf(w, "deleted group %s on %s; its recovery points stay at the secondary site\n", r.Group, cmp.Or(r.Host, "this host"))
				if o.Complete {
					fmt.Fprintf(w, "these images contain every write and are free for other use: %s\n", strings.Join(o.Paths, ", "))
				}
				fmt.Fprintf(w, "to delete the recovery points and free the name, run at the secondary site: redoubt group unprotect %[1]s --delete-points, then redoubt group forget %[1]s\n", r.Group)
			})
		}),
	}
	c.Flags().BoolVar(&r.Force, "force", false, "delete even if clients are connected, some writes are not replicated yet, or the secondary site does not respond")
	hostFlag(c, &r.Host)
	return c
}
