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
	"github.com/redoubt-dr/redoubt/internal/states"
)

func resyncCommand(a *app) *cobra.Command {
	var wait bool
	var host string
	c := &cobra.Command{
		Use: "resync GROUP", Short: "compare the source's disks by hashes and ship what differs", Args: args("GROUP"),
		Long: `For a group that is ResyncRequired, because the source's journal was lost, or
Protected, because redoubt verify has found a difference: a new epoch begins at
what is stored, the source compares its disks with that by hashes, while they are
written to, and ships the blocks that differ. Recovery points from before stay; new
ones are there when all has been compared. What the source has is taken for right.
Asked of a master target.

While two hosts speak as the source, such as a machine and a copy of it, --host says
which of them is right.`,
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
				fmt.Fprintf(w, "%s is compared with %d:%d as epoch %d; redoubt status at the source shows how far it is\n", args[0], r.FromEpoch, r.FromLsn, r.Epoch)
			})
		}),
	}
	c.Flags().StringVar(&host, "host", "", "the host whose disks are right, by its address or its start, if two speak as the source")
	c.Flags().BoolVar(&wait, "wait", false, "wait until points are made again")
	return c
}

// awaitResync polls until the group has points again. An interrupted wait stops nothing.
func (a *app) awaitResync(ctx context.Context, group string) error {
	for ctx, w := range a.poll(ctx, "the resynchronisation of "+group, group, 300*time.Millisecond) {
		_, g, err := a.findGroup(ctx, group)
		switch {
		case err != nil:
			return err
		case g.State == states.Resyncing:
		case g.State == states.Protected:
			return nil
		default:
			return &redoubt.Error{Op: "wait for the resynchronisation of", Object: group, Err: redoubt.ErrState, Hint: "the group is " + g.State + "; redoubt group show " + group}
		}
		w.report("stored up to %s", position(g.Committed))
	}
	return ctx.Err()
}
