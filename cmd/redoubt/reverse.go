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
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

func reverseCommand(a *app) *cobra.Command {
	var wait, unreadable bool
	c := &cobra.Command{
		Use: "reverse GROUP", Short: "start replicating the production disks back to the protected host", Args: args("GROUP"),
		Long: `Run it on a secondary node after a failover is committed. It sends the host the blocks that differ, then every
new write, in preparation for "redoubt failback". After a planned failover this starts automatically.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			a.warnIfWaiting(c.Context(), args[0])
			r, err := ask(c.Context(), a, (*admin.Client).ReverseReplicate, &adminv1.ReverseReplicateRequest{Group: args[0], AllowUnreadable: unreadable})
			if err != nil {
				return err
			}
			if wait {
				if err := a.waitInSync(c.Context(), args[0]); err != nil {
					return err
				}
			}
			return a.show(r, func(w io.Writer) {
				printReverse(w, r)
				if wait {
					fmt.Fprintf(w, "\nnext: redoubt failback %s\n", args[0])
				} else {
					fmt.Fprintf(w, "\nnext: redoubt failback %[1]s, once redoubt status %[1]s reports that reverse replication is in sync\n", args[0])
				}
			})
		}),
	}
	c.Flags().BoolVar(&wait, "wait", false, "wait until the host has all writes and its disks are verified")
	allowUnreadableFlag(c, &unreadable)
	return c
}

// warnIfWaiting names the disks of a group whose host does not have them yet. Reverse replication
// begins by itself when it has.
func (a *app) warnIfWaiting(ctx context.Context, group string) {
	if !a.showsWaits() {
		return
	}
	_, g, _ := a.findGroup(ctx, group) // the next call reports an error
	for _, r := range g.GetHealth().GetReasons() {
		if r.Code == health.GroupWaiting.Code {
			a.warn([]string{r.Text + " (" + r.Hint + ")"})
		}
	}
}

func printReverse(w io.Writer, r *adminv1.ReverseReplicateResponse) {
	differs := iec(r.DirtyBytes)
	if r.Full {
		differs += ", a full resynchronisation"
	}
	if r.Compares {
		differs += ", plus any differences found by comparing checksums"
	}
	orphan := ""
	if r.OrphanRecords > 0 {
		orphan = fmt.Sprintf("%d writes that only the host had, saved as a branch", r.OrphanRecords)
	}
	fields(w, "to", r.Peer, "last common write", position(r.Fork), "lost writes", orphan, "differs", differs)
	for _, d := range r.Disks {
		fmt.Fprintf(w, "  %s: %s in %d extents\n", d.Name, iec(d.Bytes), len(d.Extents))
	}
}

// waitInSync polls: reverse replication takes minutes to hours, and a stream would
// have to be resumed after every hiccup just the same. --timeout bounds each
// call, and how long the node that has production may say nothing; not the wait.
func (a *app) waitInSync(ctx context.Context, group string) error {
	heard := time.Now()
	for ctx := range a.poll(ctx, "reverse replication of "+group, group, time.Second) {
		_, g, err := a.findGroup(ctx, group)
		if err != nil {
			return err
		}
		if g.Reverse != nil {
			heard = time.Now()
		}
		if done, err := admin.ReverseInSync(g, a.timeout > 0 && time.Since(heard) >= a.timeout); done || err != nil {
			return err
		}
	}
	return &redoubt.Error{Op: "wait for reverse replication of", Object: group, Err: ctx.Err(), Hint: "reverse replication continues; to see its progress, run redoubt status " + group}
}
