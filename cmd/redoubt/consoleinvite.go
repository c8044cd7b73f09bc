package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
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
To invite anyone else, run the command as root on the node. That needs no approval, and lifts
a revocation of the name. On a site with approvers, inviting an operator or keeper raises an alert.`,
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
	var session string
	c := &cobra.Command{
		Use: "sign-out [ROLE/]NAME", Short: "end a person's console sessions on all nodes, and cancel their unused links", Args: args("NAME"),
		Long: `Without a role, NAME means all roles. The command fails if there is no such session or link.
"redoubt host list --sessions" lists them.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q := &adminv1.SignOutOfConsoleRequest{Name: args[0], Session: session}
			return askAndShow(c.Context(), a, (*admin.Client).SignOutOfConsole, q, func(w io.Writer, r *adminv1.SignOutOfConsoleResponse) {
				fmt.Fprintf(w, "sessions and sign-in links of %s ended: %d\n", args[0], r.GetEnded())
			})
		}),
	}
	c.Flags().StringVar(&session, "session", "", "end only the session or link with this `ID`")
	return c
}

func listSessions(ctx context.Context, a *app) error {
	r, err := ask(ctx, a, (*admin.Client).ListHosts, &adminv1.ListHostsRequest{Sessions: true})
	if err != nil {
		return err
	}
	if !r.SessionsListed {
		return &redoubt.Error{Op: "list sessions", Err: fmt.Errorf("the node is too old: %w", redoubt.ErrVersion), Hint: "upgrade all nodes first"}
	}
	return a.show(r, func(w io.Writer) {
		t := newTable(w, "NAME", "ROLE", "NODE", "ID", "FROM", "EXPIRES", "ADMITTED BY")
		for _, s := range r.Sessions {
			from := s.Address
			if s.Link {
				from = "unused link"
			}
			t.row(s.Name, s.Role, s.Node, s.Id, from, stamp(s.Expires), s.By)
		}
		t.flush()
	})
}
