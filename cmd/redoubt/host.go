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
	return parent("host", "manage the hosts and people that can access the secondary site",
		hostList(a), hostInstallCommand(a), hostApprove(a), hostRename(a), hostLabelCommand(a),
		hostVerb(a, "deny", "reject a host that is waiting for approval", "denied", (*admin.Client).DenyHost),
		hostVerb(a, "revoke", "revoke the certificates of a host or person, and close their connections; recovery points stay", "revoked", (*admin.Client).RevokeHost),
		hostVerb(a, "remove", "revoke the certificates of a host that has no groups, and allow its name to be reused", "removed", (*admin.Client).RemoveHost),
	)
}

func hostList(a *app) *cobra.Command {
	var sessions bool
	c := &cobra.Command{
		Use: "list", Short: "list hosts and people, including those waiting for approval", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if sessions {
				return listSessions(c.Context(), a)
			}
			return askAndShow(c.Context(), a, (*admin.Client).ListHosts, &adminv1.ListHostsRequest{}, func(w io.Writer, r *adminv1.ListHostsResponse) {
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
	c.Flags().BoolVar(&sessions, "sessions", false, "list the console's sessions and unused sign-in links instead")
	return c
}

func shownName(h *adminv1.Host) string {
	if h.GetAlias() == "" {
		return h.GetName()
	}
	return h.GetAlias() + " (" + h.GetName() + ")"
}

// tellHost makes a call about one host, and says what that is now.
func tellHost[Q any](ctx context.Context, a *app, is string, call func(*admin.Client, context.Context, Q) (*adminv1.HostResponse, error), q Q) error {
	return askAndShow(ctx, a, call, q, func(w io.Writer, r *adminv1.HostResponse) {
		if is == "removed" && len(r.GetHost().GetGroups()) > 0 { // The removal waits for the deletion of these groups.
			is = "revoked"
		}
		fmt.Fprintf(w, "%s: %s %s\n", is, r.GetHost().GetRole(), shownName(r.GetHost()))
	})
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
		Use: "approve [ROLE/]NAME", Short: "approve a host that is waiting to join", Args: args("NAME"),
		Long: `First compare the key in "redoubt host list" with the key that "redoubt join" printed on the
host.`,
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
	c.Flags().StringVar(&file, "certificate", "", "readmit a revoked host, and accept only the certificate in `FILE`, from \"redoubt ca issue\"")
	return c
}

func hostRename(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "rename [ROLE/]NAME NEW", Short: "rename a host", Args: args("NAME", "NEW"),
		Long: `A host that is waiting for approval gets its certificate under the new name. For any other host
the new name is an alias: its certificate and groups keep the old name.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return tellHost(c.Context(), a, "renamed", (*admin.Client).RenameHost, &adminv1.RenameHostRequest{Name: args[0], To: args[1]})
		}),
	}
}
