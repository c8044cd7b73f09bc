package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func siteCommand(a *app) *cobra.Command {
	return parent("site", "found the secondary site; replace its authority", siteInit(a), siteRotate(a))
}

const authorityFlag = "file of redoubt ca delegate, for a site under an offline root"

func siteInit(a *app) *cobra.Command {
	var authority string
	m := &machine{app: a}
	c := &cobra.Command{
		Use: "init", Short: "make this machine the first node of a secondary site", Args: args(),
		Long: "Makes the site's authority, this node's certificate and its configuration, enables and starts\nredoubtd, and prints what the other machines run. A second run repairs, and prints new tokens.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if err := m.survey(c, pki.RoleTarget, nil); err != nil {
				return err
			}
			if err := m.found(authority); err != nil {
				return err
			}
			runs, err := m.setUp(c.Context(), false)
			if err != nil {
				return err
			}
			if !runs {
				return m.report(c.Context(), false)
			}
			return m.invite(c.Context())
		}),
	}
	m.flags(c)
	c.Flags().StringVar(&authority, "authority", "", authorityFlag)
	return c
}

// found makes the identity of a site's first node, unless an earlier run has.
func (m *machine) found(authority string) error {
	cred, err := m.credentials()
	switch {
	case err != nil:
		return err
	case cred != nil && cred.Identity().Role == pki.RoleTarget && cred.Trust().Signer != "":
		m.name = cred.Identity().Name
		return nil
	case cred != nil || m.configured:
		return &redoubt.Error{Op: "found site", Err: fmt.Errorf("this machine has a certificate in %s, or %s: %w", m.identity, m.config, redoubt.ErrExists),
			Hint: "move both away to begin again; a site that was set up by hand gets an authority by redoubt site rotate: docs/guides/certificates.md"}
	}
	if err := m.checkDataDir(""); err != nil {
		return err
	}
	signer, err := pki.NewSigner(time.Now())
	if authority != "" {
		signer, err = pki.ReadSigner(authority)
	}
	if err != nil {
		return err
	}
	return m.newcomer().Found(signer)
}

// invite prints tokens for two more nodes and for the first host.
func (m *machine) invite(ctx context.Context) error {
	token := func(role pki.Role, uses uint32) (text string, err error) {
		err = m.await(ctx, func(ctx context.Context, c *admin.Client) error {
			r, err := c.CreateToken(ctx, &adminv1.CreateTokenRequest{Role: string(role), Uses: uses, Approved: true, Ttl: durationpb.New(time.Hour)})
			text = r.GetToken()
			return err
		})
		return text, err
	}
	node, err := token(pki.RoleTarget, 2)
	if err != nil {
		return err
	}
	host, err := token(pki.RoleSource, 1)
	if err != nil {
		return err
	}
	if m.json {
		return m.printJSON(map[string]string{"name": m.name, "advertise": m.advertise, "node_token": node, "host_token": host})
	}
	fmt.Fprintf(m.out, `%s runs the secondary site at %s.

On two more nodes:
  redoubt join %s

Then on a host whose disks are to be protected:
  redoubt join %s

These tokens are secrets, and last an hour. More: redoubt token create
`, m.name, m.advertise, node, host)
	return nil
}

func siteRotate(a *app) *cobra.Command {
	var authority string
	q := &adminv1.RotateAuthorityRequest{}
	c := &cobra.Command{
		Use: "rotate", Short: "replace the site's authority, without an outage", Args: args(),
		Long: "All hosts learn to trust a new authority, then get its certificates, then drop the old one.\nredoubt host list shows for whom a step waits. People take each step by redoubt renew.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if authority != "" {
				s, err := pki.ReadSigner(authority)
				if err != nil {
					return err
				}
				q.Authority = s.Encode()
			}
			r, err := ask(c.Context(), a, (*admin.Client).RotateAuthority, q)
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "%s\nIt goes on by itself: redoubt host list\n", rotation(r.GetAuthority()))
			})
		}),
	}
	c.Flags().StringVar(&authority, "authority", "", authorityFlag)
	c.Flags().StringSliceVar(&q.Without, "without", nil, "the rotation that is under way goes on without these hosts, which then need redoubt join")
	c.MarkFlagsMutuallyExclusive("authority", "without")
	return c
}

func rotation(a *adminv1.Authority) string {
	text := fmt.Sprintf("The authority is being replaced: step %d of 3", a.GetRotationStep())
	if len(a.GetWaitsFor()) > 0 {
		text += " waits for " + strings.Join(a.GetWaitsFor(), ", ")
	}
	return text
}
