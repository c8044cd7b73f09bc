package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func resyncCommand(a *app) *cobra.Command {
	var wait bool
	var host string
	c := &cobra.Command{
		Use: "resync GROUP", Short: "compare the disks at both sites and replicate the blocks that differ", Args: args("GROUP"),
		Long: `Run it on a secondary node when a group is ResyncRequired, for example because its journal was lost, or when
"redoubt verify" has found a difference. The host compares its disks with the stored data while they stay in
use, and sends the blocks that differ. Earlier recovery points are kept; new ones appear once the comparison
is complete. The host's data is assumed to be correct: if it is damaged, see "redoubt repair".

If two hosts claim to be the group's source, such as a server and its clone, choose one with --host.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).Resynchronise, &adminv1.ResynchroniseRequest{Group: args[0], Host: host})
			if err != nil {
				return err
			}
			if wait {
				if err := a.awaitResync(c.Context(), args[0]); err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) {
				if wait {
					fmt.Fprintf(w, "resynchronised %s: the comparison has finished, and the group has new recovery points in epoch %d\n", args[0], r.Epoch)
					return
				}
				fmt.Fprintf(w, "resynchronising %s: comparing the host's disks with recovery point %d:%d, in new epoch %d; run redoubt status on the protected host to see the progress\n", args[0], r.FromEpoch, r.FromLsn, r.Epoch)
			})
		}),
	}
	c.Flags().StringVar(&host, "host", "", "the host whose disks to use if two hosts claim the group: its address or ID, as shown by redoubt status")
	c.Flags().BoolVar(&wait, "wait", false, "wait until the group has new recovery points")
	return c
}

// awaitResync polls until the group has points again. An interrupted wait stops nothing.
func (a *app) awaitResync(ctx context.Context, group string) error {
	for ctx, w := range a.poll(ctx, "the resynchronisation of "+group, group, 100*time.Millisecond) {
		_, g, err := a.findGroup(ctx, group)
		switch {
		case err != nil:
			return err
		case g.State == states.Resyncing:
		case g.State == states.Protected:
			return nil
		default:
			return &redoubt.Error{Op: "wait for the resynchronisation of", Object: group, Err: redoubt.ErrState, Hint: "the group is now in state " + g.State + "; for details, run redoubt group show " + group}
		}
		w.report("the secondary site has stored writes up to position %s", position(g.Committed))
	}
	return ctx.Err()
}
