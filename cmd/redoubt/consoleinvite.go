package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/timeline"
)

func consoleInvite(a *app) *cobra.Command {
	var role, ttl string
	c := &cobra.Command{
		Use: "invite NAME", Short: "create a single-use sign-in link for a node's console", Args: args("NAME"),
		Long: `The link is a secret. The node must have console.listen set. With an operator's certificate,
you can create a link for a viewer, or one to sign in yourself.
To invite anyone else, run the command on the node itself.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			life, err := timeline.ParseSpan(ttl)
			if err != nil || life <= 0 {
				return usage(c, "for example, use --ttl 1h", "--ttl must be a positive duration")
			}
			return askAndShow(c.Context(), a, (*admin.Client).InviteToConsole, &adminv1.InviteToConsoleRequest{Name: args[0], Role: role, Ttl: durationpb.New(life)}, func(w io.Writer, r *adminv1.InviteToConsoleResponse) { fmt.Fprintln(w, r.GetUrl()) })
		}),
	}
	c.Flags().StringVar(&role, "role", "viewer", "the person's `ROLE`: viewer, keeper or operator")
	c.Flags().StringVar(&ttl, "ttl", "15m", "the link expires after this `DURATION`, at most 7d")
	return c
}

func consoleSignOut(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "sign-out NAME", Short: "end a person's console sessions on a node, and cancel their unused links", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).SignOutOfConsole, &adminv1.SignOutOfConsoleRequest{Name: args[0]}, func(w io.Writer, r *adminv1.SignOutOfConsoleResponse) {
				fmt.Fprintf(w, "signed out %s on this node; sessions and sign-in links cancelled: %d\n", args[0], r.GetEnded())
			})
		}),
	}
}
