package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func planCommitCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "commit RUN", Short: "commit the failovers of all groups in a plan run", Args: args("RUN"),
		Long: `Runs "redoubt failover commit" for each group that this run failed over and that is not yet committed or
cancelled. Afterwards no other recovery point can be chosen. If the commit of one group fails, the others are
still committed; run the command again to retry.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetPlanRun, &adminv1.GetPlanRunRequest{Id: args[0]})
			if err != nil {
				return err
			}
			var lines, left []string
			var failures error
			for _, group := range r.Run.Uncommitted {
				done, err := ask(c.Context(), a, (*admin.Client).CommitFailover, &adminv1.CommitFailoverRequest{Group: group})
				if err != nil {
					left, failures = append(left, group), errors.Join(failures, err)
					continue
				}
				lines = append(lines, fmt.Sprintf("%s: committed recovery point %s as epoch %d", group, position(done.Position), done.Epoch))
			}
			r.Run.Uncommitted = left
			return errors.Join(failures, a.show(r.Run, func(w io.Writer) {
				for _, line := range lines {
					fmt.Fprintln(w, line)
				}
				if len(lines) > 0 {
					fmt.Fprintf(w, "\nnext: redoubt plan run %s --kind planned --direction failback, when the primary site is back\n", r.Run.Plan)
				} else if failures == nil {
					fmt.Fprintf(w, "run %s has no failovers left to commit\n", r.Run.Id)
				}
			}))
		}),
	}
}
