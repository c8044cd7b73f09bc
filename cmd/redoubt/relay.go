package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func relayCommand(a *app) *cobra.Command {
	return parent("relay", "list relays, or delete the writes that they hold", relayListCommand(a), relayDropCommand(a))
}

func relayListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the relays, their free space, and the writes that they hold for each group", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			st, err := ask(c.Context(), a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			return a.show(&adminv1.GetStatusResponse{Node: st.Node, Relays: st.Relays}, func(w io.Writer) {
				if len(st.Relays) == 0 {
					fmt.Fprintf(w, "no relay has reported its status to %s\n", st.GetNode().GetName())
					return
				}
				printRelays(w, st.Relays, nil)
				fmt.Fprintln(w)
				printSpools(w, st.Relays)
			})
		}),
	}
}

func relayDropCommand(a *app) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "remove HOST/GROUP", Aliases: []string{"drop"}, Short: "remove the writes that a relay holds for a group", Args: args("HOST/GROUP"),
		Long: `Run it on the relay, for writes that the secondary site will never accept, for example after a
failover.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			host, group, _ := strings.Cut(args[0], "/")
			if host == "" || group == "" {
				return usage(c, "run redoubt relay list to see each HOST/GROUP for which the relay holds writes", "%q is not HOST/GROUP", args[0])
			}
			return askAndShow(c.Context(), a, (*admin.Client).DropSpool, &adminv1.DropSpoolRequest{Host: host, Group: group, Force: force}, func(w io.Writer, r *adminv1.DropSpoolResponse) {
				fmt.Fprintf(w, "dropped %s of writes that the relay held for %s\n", iec(r.Bytes), args[0])
			})
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "delete even if the relay may hold the only copy of these writes")
	return c
}

func printSpools(w io.Writer, relays []*adminv1.Relay) {
	t := newTable(w, "RELAY", "SPOOL", "EPOCH", "HELD", "SAFE", "UNDELIVERED", "OLDEST", "NOTE")
	for _, r := range relays {
		for _, s := range r.Spools {
			out, oldest := s.GetDelivery(), ""
			if s.Bytes > 0 {
				oldest = spanOf(out.GetLagSeconds())
			}
			note := cmp.Or(out.GetError(), out.GetHeldBy())
			if s.Full {
				note = "waiting for free space"
			}
			t.row(r.Name, s.Host+"/"+s.Group, number(s.Epoch), number(s.HeldLsn), number(s.CommittedLsn), iec(s.Bytes), oldest, note)
		}
	}
	t.flush()
}
