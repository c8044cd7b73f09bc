package main

import (
	"cmp"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
)

func siteShow(a *app) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "show", Short: "show whether this computer has joined a site, and which one", Args: args(),
		Long: `Reads this computer's configuration and certificate, so it works while redoubtd is stopped. It also
exits with 0 if the computer has not joined. Two computers belong to the same site if they have
a CA in common.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			m, err := setup.ReadMembership(cmp.Or(path, configPathFor(a.socket)))
			if err != nil {
				return err
			}
			out := struct {
				setup.Membership
				Running bool `json:"running"`
			}{Membership: m}
			if m.Joined {
				a.socket = m.Socket
				_, err := query(c.Context(), a, cmp.Or(a.timeout, time.Minute), (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
				out.Running = err == nil
			}
			return a.show(out, func(w io.Writer) {
				if !m.Joined {
					fields(w, "joined", "no")
					return
				}
				daemon := map[bool]string{true: "running", false: "not responding"}[out.Running]
				fields(w, "joined", "yes", "site", m.Site, "CA", strings.Join(m.Authorities, ", "), "name", m.Name, "role", string(m.Role), "address", m.Advertise, "redoubtd", daemon)
			})
		}),
	}
	c.Flags().StringVar(&path, "config", "", "the configuration `FILE` (default: that of the packaged daemon)")
	return c
}
