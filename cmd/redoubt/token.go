package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/timeline"
)

func tokenCommand(a *app) *cobra.Command {
	return parent("token", "manage the tokens with which hosts and people join the secondary site", tokenCreate(a), tokenList(a), tokenDelete(a))
}

func tokenCreate(a *app) *cobra.Command {
	var ttl string
	q := &adminv1.CreateTokenRequest{}
	c := &cobra.Command{
		Use: "create", Short: "create a token for \"redoubt join\"", Args: args(),
		Long: `The token is a secret and is shown only once. You must run the command on a node to create a
token for a new node (role target), for a user who may lock recovery points against deletion
(role keeper), or for getting a new certificate in the name of another existing user.

With --role rescue --name HOST, the token is for the image of "redoubt server rescue-image". It gives
a certificate in the host's name for seven days, and the host's own key stays valid.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			life, err := timeline.ParseSpan(ttl)
			if err != nil || life <= 0 || q.Uses == 0 {
				return usage(c, "for example, use --ttl 7d --uses 20", "--ttl must be a positive duration, and --uses must be at least 1")
			}
			q.Ttl = durationpb.New(life)
			return askAndShow(c.Context(), a, (*admin.Client).CreateToken, q, func(w io.Writer, r *adminv1.CreateTokenResponse) { fmt.Fprintln(w, r.GetToken()) })
		}),
	}
	f := c.Flags()
	f.StringVar(&q.Role, "role", "source", roleList())
	f.Uint32Var(&q.Uses, "uses", 1, "number of times the token can be used, at most 10000")
	f.StringVar(&ttl, "ttl", "1d", "the token expires after this `DURATION`, at most a year")
	f.BoolVar(&q.Approved, "approved", false, "let the token's holders join without an operator's approval")
	f.StringToStringVar(&q.Labels, "label", nil, "give hosts that join with the token the label `KEY=VALUE`; repeatable")
	f.StringVar(&q.Name, "name", "", "let only `NAME` join, without approval; any existing key with this name is then revoked")
	return c
}

func tokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the tokens, without their secrets", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListTokens, &adminv1.ListTokensRequest{}, func(w io.Writer, r *adminv1.ListTokensResponse) {
				t := newTable(w, "ID", "ROLE", "USED", "EXPIRES", "APPROVED", "NAME", "LABELS", "BY")
				for _, k := range r.GetTokens() {
					t.row(k.Id, k.Role, fmt.Sprintf("%d of %d", k.Used, k.Uses), stampFor(w, k.Expires.AsTime(), "2006-01-02T15:04Z"), yes(k.Approved), k.Name, labelsOr(k.Labels, ""), events.Name(k.By))
				}
				t.flush()
			})
		}),
	}
}

func tokenDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove ID", Aliases: []string{"delete"}, Short: "remove a token; hosts that joined with it are not affected", Args: args("ID"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DeleteToken, &adminv1.DeleteTokenRequest{Id: args[0]}, func(w io.Writer, _ *adminv1.DeleteTokenResponse) { fmt.Fprintf(w, "token %s is deleted\n", args[0]) })
		}),
	}
}
