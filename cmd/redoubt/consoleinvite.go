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
		Use: "invite NAME", Short: "make a link that signs a person in to a node's console, once", Args: args("NAME"),
		Long: "Prints the link, which is a secret. The node needs console.listen. Operators invite viewers\nand themselves; other links are made on the node.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			life, err := timeline.ParseSpan(ttl)
			if err != nil || life <= 0 {
				return usage(c, "such as --ttl 1h", "--ttl is a span of time")
			}
			r, err := ask(c.Context(), a, (*admin.Client).InviteToConsole, &adminv1.InviteToConsoleRequest{Name: args[0], Role: role, Ttl: durationpb.New(life)})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) { fmt.Fprintln(w, r.GetUrl()) })
		}),
	}
	c.Flags().StringVar(&role, "role", "viewer", "viewer, keeper or operator")
	c.Flags().StringVar(&ttl, "ttl", "15m", "for how long the link can be used, up to 7d")
	return c
}

func consoleSignOut(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "sign-out NAME", Short: "end a person's sessions and unused links at a node's console", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).SignOutOfConsole, &adminv1.SignOutOfConsoleRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "sessions and links of %s ended at this node: %d\n", args[0], r.GetEnded())
			})
		}),
	}
}
