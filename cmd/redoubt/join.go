package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
)

func joinCommand(a *app) *cobra.Command {
	var replace bool
	m := &memberSetup{app: a}
	c := &cobra.Command{
		Use: "join TOKEN", Short: "join the secondary site in the role that the token grants", Args: args("TOKEN"),
		Long: `Creates a private key and gets a certificate for it from the site, waiting for an operator's
approval if needed. For a host, node, runner or relay, it also writes the configuration, and
enables and starts redoubtd. People and NBD clients must give a directory with --identity.

On a node, a host token of another site sets up a second daemon, and so does a node token of
another site on a host. This lets two sites protect each other.

Run the command again to complete an interrupted join. Use - as TOKEN to read standard input.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			token, err := readToken(c, args[0])
			if err != nil {
				return err
			}
			if err := m.prepare(c, token); err != nil {
				return err
			}
			a.warn(m.Warnings)
			m.Warnings = nil
			ctx := c.Context()
			if c.Flags().Changed("timeout") && a.timeout > 0 { // an operator may take longer than its default
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, a.timeout)
				defer cancel()
			}
			waiting := func(name string, key pki.Fingerprint) {
				fmt.Fprintf(a.err, "waiting for approval of the key %s; run on a node: redoubt host approve %s\n", key, name)
			}
			if err := m.Join(ctx, token, replace, waiting); err != nil {
				return err
			}
			a.warn(m.Warnings)
			runs, err := m.startDaemon(ctx, replace)
			if err != nil {
				return err
			}
			if runs {
				a.warnIfUnreachable(ctx)
			}
			return m.report(ctx, runs)
		}),
	}
	m.flags(c)
	relayFlag(c, &m.Relays)
	c.Flags().BoolVar(&m.AllowRemoteProtect, "allow-remote-protect", false, "let the secondary site protect the host's VMs, its blank disks and those in source.remote_disks (configuration keys source.allow_remote_protect and libvirt.allow_remote_protect)")
	c.Flags().BoolVar(&m.AllowRemoteServer, "allow-remote-server", false, "let the secondary site protect the whole server, and so read all of its disks (configuration key source.allow_remote_server)")
	c.Flags().BoolVar(&replace, "replace", false, "replace the existing key and certificate with new ones, and the addresses of former nodes in the configuration")
	return c
}

func readToken(c *cobra.Command, arg string) (enrol.Token, error) {
	if arg != "-" {
		return enrol.ParseToken(arg)
	}
	b, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 16<<10))
	if err != nil {
		return enrol.Token{}, err
	}
	return enrol.ParseToken(string(b))
}

func renewCommand(a *app) *cobra.Command {
	var relays setup.Relays
	c := &cobra.Command{
		Use: "renew", Short: "renew the certificate in --identity, even if it has expired", Args: args(),
		Long: `Run this command to renew a certificate that a user or an NBD client got from "redoubt join".
redoubtd renews its own certificate automatically.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			cred, err := pki.Load(a.identity)
			if err != nil {
				return err
			}
			if err := cred.Trust().Lost; err != nil {
				return err
			}
			if len(cred.Trust().Nodes) == 0 {
				return &redoubt.Error{Op: "renew the certificate in", Object: a.identity, Err: fmt.Errorf("the certificate was issued by hand and cannot be renewed automatically: %w", redoubt.ErrState), Hint: "issue a new certificate as described in docs/guides/certificates.md"}
			}
			if err := enrol.Renew(c.Context(), cred, relays.Or(cred.Trust().Nodes), ""); err != nil {
				return err
			}
			ends := cred.Certificate().Leaf.NotAfter
			return a.show(map[string]any{"identity": cred.Identity().String(), "expires": ends}, func(w io.Writer) {
				fmt.Fprintf(w, "%s is valid until %s\n", cred.Identity(), ends.Format(time.DateOnly))
			})
		}),
	}
	relayFlag(c, &relays)
	return c
}
