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
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

func siteCommand(a *app) *cobra.Command {
	return parent("site", "create the secondary site, manage its settings, or replace its certificate authority", siteInit(a), siteShow(a), siteExportCommand(a), siteApplyCommand(a), siteChecklist(a), siteRotate(a))
}

const authorityFlag = "use the CA in `FILE`, from \"redoubt ca delegate\" (default: create a CA)"

func siteInit(a *app) *cobra.Command {
	var authority string
	m := &memberSetup{app: a}
	c := &cobra.Command{
		Use: "init", Short: "create the secondary site, with this computer as its first node", Args: args(),
		Long: `Creates the site's CA and this node's certificate and configuration, enables and starts
redoubtd, and prints the join commands for two more nodes and the first host. One node is enough
to start, but has no redundancy. Run it again to complete an interrupted setup or to get new
tokens; with --if-needed, only the first run creates tokens. The site encrypts its data,
and only the first run prints its recovery key.

If the printed address is wrong, run it again with --advertise. This restarts redoubtd. Unless the old
address still works, run "redoubt join" again with a new token on hosts that have already joined.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) (err error) {
			defer func() { m.showRecoveryKey(err) }()
			if err := m.prepare(c, enrol.Token{Role: pki.RoleTarget}); err != nil {
				return err
			}
			if err := m.CreateSite(authority); err != nil {
				return err
			}
			runs, err := m.startDaemon(c.Context(), false)
			if err != nil {
				return err
			}
			if !runs {
				return m.report(c.Context(), false)
			}
			if c.Flags().Changed("advertise") {
				if err := m.applyAddress(c.Context()); err != nil {
					return err
				}
			}
			if a.ifNeeded && m.RecoveryKey == nil {
				return a.show(map[string]any{"name": m.Name, "advertise": m.Advertise, "node_token": "", "host_token": ""}, func(w io.Writer) {
					fmt.Fprintf(w, "%s runs the secondary site at %s. For tokens, run redoubt token create.\n", m.Name, m.Advertise)
				})
			}
			return m.invite(c.Context())
		}),
	}
	m.flags(c)
	c.Flags().StringVar(&authority, "authority", "", authorityFlag)
	c.Flags().StringVar(&m.SiteName, "site-name", "", "the site's `NAME` in alerts, reports and the console (default: this computer's name, or with --authority that of the root CA)")
	c.MarkFlagsMutuallyExclusive("authority", "site-name")
	return c
}

// applyAddress restarts a daemon that runs with an earlier address, and waits until new tokens
// would have the configured one.
func (m *memberSetup) applyAddress(ctx context.Context) error {
	st, err := ask(ctx, m.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	if old := st.GetNode().GetAdvertise(); old != m.Advertise {
		if !m.HasUnit() || m.noStart {
			return &redoubt.Error{Op: "change the site's address", Err: fmt.Errorf("the configuration now has %s, but the running daemon still uses %s: %w", m.Advertise, old, redoubt.ErrState),
				Hint: "restart redoubtd, and run this command again"}
		}
		if err := m.Instance.Restart(ctx); err != nil {
			return err
		}
	}
	return m.await(ctx, func(ctx context.Context, c *admin.Client) error {
		st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
		if err == nil && findNode(st, m.Name).GetAddress() != m.Advertise {
			return fmt.Errorf("the site has not recorded the address %s yet: %w", m.Advertise, redoubt.ErrUnavailable)
		}
		return err
	})
}

// printResult prints the JSON of a setup, with the recovery key of a new site.
func (m *memberSetup) printResult(doc map[string]any) error {
	if m.RecoveryKey != nil {
		doc["recovery_key"] = m.RecoveryKey.Text()
	}
	return m.printJSON(doc)
}

// showRecoveryKey prints a new site's recovery key even if the setup has failed, because a second
// run cannot.
func (m *memberSetup) showRecoveryKey(failed error) {
	switch {
	case m.RecoveryKey == nil:
	case failed != nil:
		fmt.Fprintln(m.err, recoveryPage(*m.RecoveryKey))
	case !m.json:
		fmt.Fprint(m.out, "\n", recoveryPage(*m.RecoveryKey))
	}
}

// invite prints tokens for two more nodes and for the first host.
func (m *memberSetup) invite(ctx context.Context) error {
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
		return m.printResult(map[string]any{"name": m.Name, "advertise": m.Advertise, "node_token": node, "host_token": host})
	}
	fmt.Fprintf(m.out, `%s runs the secondary site at %s.
If hosts cannot reach this address, repeat the command with --advertise ADDRESS.

One node has no redundancy. For redundancy, run on two more nodes, now or later:
  redoubt join %s

On a host whose disks you want to protect:
  redoubt join %s

Keep these tokens secret. They expire in one hour. For more tokens, run redoubt token create.
`, m.Name, m.Advertise, node, host)
	return nil
}

func siteRotate(a *app) *cobra.Command {
	var authority, name string
	q := &adminv1.RotateAuthorityRequest{}
	c := &cobra.Command{
		Use: "rotate", Short: "replace the site's certificate authority without an outage", Args: args(),
		Long: `All hosts (1) start trusting the new CA, (2) get certificates from it, and (3) stop trusting the
old CA. "redoubt host list" shows which hosts a step is waiting for. Users who have their own
certificate must run "redoubt renew" whenever that list shows that a step is waiting for them.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			var next *pki.Signer
			var err error
			if authority != "" {
				next, err = pki.ReadSigner(authority)
			} else if name != "" {
				next, err = pki.NewSigner(name, time.Now())
			}
			if err != nil {
				return err
			}
			if next != nil {
				q.Authority = next.Encode()
			}
			return askAndShow(c.Context(), a, (*admin.Client).RotateAuthority, q, func(w io.Writer, r *adminv1.RotateAuthorityResponse) {
				fmt.Fprintf(w, "%s\nThe rotation continues automatically. Run redoubt host list to see its progress.\n", rotation(r.GetAuthority()))
			})
		}),
	}
	c.Flags().StringVar(&authority, "authority", "", authorityFlag)
	c.Flags().StringSliceVar(&q.Without, "without", nil, "continue replacing the certificate authority without these `HOSTS`, which must then join again")
	c.Flags().StringVar(&name, "site-name", "", "also rename the site to `NAME`")
	c.MarkFlagsMutuallyExclusive("authority", "without", "site-name")
	return c
}

func rotation(a *adminv1.Authority) string {
	text := fmt.Sprintf("The certificate authority is being replaced: step %d of 3", a.GetRotationStep())
	if len(a.GetWaitsFor()) > 0 {
		text += " is waiting for " + strings.Join(a.GetWaitsFor(), ", ")
	}
	return text
}
