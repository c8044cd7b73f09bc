package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func hostCommand(a *app) *cobra.Command {
	return parent("host", "the hosts and people that the secondary site lets in",
		hostList(a), hostInstallCommand(a), hostApprove(a), hostRename(a), hostLabelCommand(a),
		hostVerb(a, "deny", "refuse a host that waits for approval", "denied", (*admin.Client).DenyHost),
		hostVerb(a, "revoke", "refuse its certificates everywhere, and end its connections", "revoked", (*admin.Client).RevokeHost),
		hostVerb(a, "remove", "revoke a host that has no groups, and forget it", "removed", (*admin.Client).RemoveHost),
	)
}

func hostList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list them, also those that wait for approval", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).ListHosts, &adminv1.ListHostsRequest{})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				t := newTable(w, "NAME", "ROLE", "STATE", "GROUPS", "EXPIRES", "ADDRESSES", "LABELS", "KEY")
				for _, h := range r.GetHosts() {
					expires := ""
					if h.Expires != nil {
						expires = h.Expires.AsTime().Format(time.DateOnly)
					}
					t.row(shownName(h), h.Role, h.State, number(uint64(len(h.Groups))), expires, strings.Join(h.Addresses, ","), labelsOr(h.Labels, ""), cmp.Or(h.Key, "by hand"))
				}
				t.flush()
				if r.GetAuthority().GetRotationStep() > 0 {
					fmt.Fprintf(w, "\n%s\n", rotation(r.GetAuthority()))
				}
			})
		}),
	}
}

func shownName(h *adminv1.Host) string {
	if h.GetAlias() == "" {
		return h.GetName()
	}
	return h.GetAlias() + " (" + h.GetName() + ")"
}

// tellHost makes a call about one host, and says what that is now.
func tellHost[Q any](ctx context.Context, a *app, is string, call func(*admin.Client, context.Context, Q) (*adminv1.HostResponse, error), q Q) error {
	r, err := ask(ctx, a, call, q)
	if err != nil {
		return err
	}
	return a.show(r, func(w io.Writer) { fmt.Fprintf(w, "%s: %s %s\n", is, r.GetHost().GetRole(), shownName(r.GetHost())) })
}

func hostVerb(a *app, verb, short, is string, call func(*admin.Client, context.Context, *adminv1.HostRequest) (*adminv1.HostResponse, error)) *cobra.Command {
	return &cobra.Command{
		Use: verb + " [ROLE/]NAME", Short: short, Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return tellHost(c.Context(), a, is, call, &adminv1.HostRequest{Name: args[0]})
		}),
	}
}

func hostApprove(a *app) *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "approve [ROLE/]NAME", Short: "let a host in that waits", Args: args("NAME"),
		Long: "Compare the key in redoubt host list with the one that redoubt join has printed there.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q := &adminv1.ApproveHostRequest{Name: args[0]}
			if file != "" {
				cert, err := pki.ReadCertificate(file)
				if err != nil {
					return err
				}
				q.Certificate = cert.Raw
			}
			return tellHost(c.Context(), a, "approved", (*admin.Client).ApproveHost, q)
		}),
	}
	c.Flags().StringVar(&file, "certificate", "", "node.crt that was issued by hand to a host that is revoked: it alone is let in")
	return c
}

func hostRename(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "rename [ROLE/]NAME NEW", Short: "give a host another name", Args: args("NAME", "NEW"),
		Long: "A host that waits for approval gets its certificate under the new name. One that has a\ncertificate keeps that name in it and in its groups; the new one is an alias.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return tellHost(c.Context(), a, "renamed", (*admin.Client).RenameHost, &adminv1.RenameHostRequest{Name: args[0], To: args[1]})
		}),
	}
}
