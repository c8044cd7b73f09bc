package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func branchCommand(a *app) *cobra.Command {
	return parent("branch", "manage branches: saved writes that are not in a group's current history",
		branchListCommand(a), branchDropCommand(a))
}

func branchListCommand(a *app) *cobra.Command {
	return groupCall(a, "list GROUP", "list the branches of a group",
		`A branch holds saved writes that are not part of the group's current history. Run this at either site. A
branch kept by a host or node holds the writes that were lost in a failover: open it with "redoubt failover
test GROUP --branch ID", or save a disk with "redoubt export --to FILE GROUP/DISK --branch ID". If KEPT BY
is "history", a failover went back to an older recovery point, and the branch consists of the newer
points, which the secondary site still stores: open it with --at ID.`,
		(*admin.Client).ListBranches,
		func(g string) *adminv1.ListBranchesRequest { return &adminv1.ListBranchesRequest{Group: g} },
		func(w io.Writer, r *adminv1.ListBranchesResponse) {
			t := newTable(w, "ID", "KEPT BY", "EPOCH", "AFTER", "UP TO", "WRITES", "BYTES", "FROM", "TO")
			for _, b := range r.Branches {
				size := iec(b.Bytes)
				if b.KeptBy == "history" { // Its size is not known.
					size = ""
				}
				t.row(b.Id, b.KeptBy, number(b.Epoch), number(b.AfterLsn), number(b.HeadLsn), number(b.Records), size, stamp(b.FirstTime), stamp(b.LastTime))
			}
			t.flush()
			for _, b := range r.Branches {
				if b.Problem != "" {
					fmt.Fprintf(w, "\nbranch %s cannot be opened: %s\n", b.Id, b.Problem)
				}
			}
			if r.SourceError != "" {
				fmt.Fprintln(w, "cannot list the branches on the protected host:", r.SourceError)
			}
		})
}

func branchDropCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove GROUP ID", Aliases: []string{"drop"}, Short: "permanently remove a branch that a host or node keeps", Args: args("GROUP", "ID"),
		Long: `Deletes the branch and unpins the recovery point where it starts. You cannot drop a branch
that "redoubt branch list" shows as KEPT BY "history". Such a branch consists of ordinary recovery
points, which expire under the retention policy.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DropBranch, &adminv1.DropBranchRequest{Group: args[0], Id: args[1]},
				func(w io.Writer, r *adminv1.DropBranchResponse) {
					verb := "dropped"
					if r.Held != nil {
						verb = "will drop"
					}
					fmt.Fprintf(w, "%s branch %s: %d writes, %s\n", verb, r.GetDropped().GetId(), r.GetDropped().GetRecords(), iec(r.GetDropped().GetBytes()))
				})
		}),
	}
}
