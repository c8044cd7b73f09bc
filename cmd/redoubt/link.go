package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func linkCommand(a *app) *cobra.Command {
	return parent("link", "limit the total replication bandwidth of hosts", linkSetCommand(a), linkListCommand(a), linkDeleteCommand(a))
}

func linkSetCommand(a *app) *cobra.Command {
	var labels map[string]string
	c := &cobra.Command{
		Use: "set NAME LIMIT", Short: "add or replace a bandwidth limit that hosts share", Args: args("NAME", "LIMIT"),
		Long: `Run it on a node. LIMIT is a rate in bytes per second, or a list of rules "[DAYS] [HOURS] RATE",
of which the first match applies. Hours are in UTC unless you name a time zone. Busy hosts get
the bandwidth that idle hosts do not use. Planned failovers are not limited.`,
		Example: `  redoubt link set wan 10MiB
  redoubt link set berlin 'mon-fri 08:00-18:00 2MiB, 20MiB, Europe/Berlin' --label site=berlin`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).SetLink, &adminv1.SetLinkRequest{Name: args[0], Limit: args[1], Labels: labels}, func(w io.Writer, r *adminv1.SetLinkResponse) { printLinks(w, r.Links) })
		}),
	}
	c.Flags().StringToStringVar(&labels, "label", nil, "limit only hosts with the label `KEY=VALUE`; repeatable")
	return c
}

func linkListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the bandwidth limits and the hosts that each applies to", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListLinks, &adminv1.ListLinksRequest{}, func(w io.Writer, r *adminv1.ListLinksResponse) { printLinks(w, r.Links) })
		}),
	}
}

func linkDeleteCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Aliases: []string{"delete"}, Short: "remove a bandwidth limit", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DeleteLink, &adminv1.DeleteLinkRequest{Name: args[0]}, func(w io.Writer, _ *adminv1.DeleteLinkResponse) { fmt.Fprintf(w, "link %s is deleted\n", args[0]) })
		}),
	}
}

func printLinks(w io.Writer, links []*adminv1.LinkLimit) {
	t := newTable(w, "LINK", "NOW", "LIMIT", "FOR", "HOSTS")
	for _, l := range links {
		now := "unlimited"
		if l.BytesPerSecond > 0 {
			now = iec(l.BytesPerSecond) + "/s"
		}
		t.row(l.Name, now, l.Limit, labelsOr(l.Labels, "any host"), strings.Join(l.Hosts, ","))
	}
	t.flush()
}
