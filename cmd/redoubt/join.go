package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/enrol"
)

func joinCommand(a *app) *cobra.Command {
	var replace bool
	m := &machine{app: a}
	c := &cobra.Command{
		Use: "join TOKEN", Short: "join the secondary site in the role that the token grants", Args: args("TOKEN"),
		Long: `Creates a private key and gets a certificate for it from the site, waiting for an operator's
approval if needed. For a host, node, runner or relay, it also writes the configuration, and
enables and starts redoubtd. People and NBD clients must give a directory with --identity.

Run the command again to complete an interrupted join. Use - as TOKEN to read standard input.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			token, err := readToken(c, args[0])
			if err != nil {
				return err
			}
			if err := m.survey(c, token.Role, token.Nodes); err != nil {
				return err
			}
			token.Nodes = m.registrars
			ctx := c.Context()
			if c.Flags().Changed("timeout") && a.timeout > 0 { // an operator may take longer than its default
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, a.timeout)
				defer cancel()
			}
			if err := m.join(ctx, token, replace); err != nil {
				return err
			}
			runs, err := m.setUp(ctx, replace)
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
	m.relays.define(c)
	c.Flags().BoolVar(&replace, "replace", false, "replace the existing key and certificate with new ones")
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

// join leaves a valid certificate of the token's site in the identity's folder.
func (m *machine) join(ctx context.Context, token enrol.Token, replace bool) error {
	cred, err := m.credentials()
	switch {
	case replace || cred == nil && err == nil:
		if err := m.checkDataDir(token.Authority); err != nil {
			return err
		}
		err = m.newcomer().Join(ctx, token, func(name string, key pki.Fingerprint) {
			fmt.Fprintf(m.err, "waiting for approval of the key %s; at a node: redoubt host approve %s\n", key, name)
		})
		if err == nil {
			cred, err = pki.Load(m.identity)
		}
	case err == nil && cred.Identity().Role != token.Role:
		err = otherRole(token.Role, m.identity+" is of "+cred.Identity().String())
	}
	if err != nil {
		return err
	}
	name := cred.Identity().Name
	if m.configured && m.name != name {
		return &redoubt.Error{Op: "join as", Object: name, Err: fmt.Errorf("%s has the name %s: %w", m.config, m.name, redoubt.ErrInvalid), Hint: "change it there, and run this again"}
	}
	if err = enrol.Renew(ctx, cred, token.Nodes, token.Authority); errors.Is(err, redoubt.ErrDenied) {
		return &redoubt.Error{Op: "join", Err: fmt.Errorf("the certificate in %s is from another site than the token, or is refused there: %w", m.identity, err),
			Hint: "to give it up for a new one: redoubt join --replace TOKEN; if the site knows this name, with a token of --name " + name}
	} else if err != nil {
		return err
	}
	m.name, m.nodes = name, cred.Trust().Nodes
	if m.role == pki.RoleClient {
		return pki.LinkForNBD(m.identity)
	}
	return m.relays.checkNames(ctx, cred)
}

func otherRole(role pki.Role, here string) error {
	return &redoubt.Error{Op: "set up the role", Object: string(role), Err: fmt.Errorf("%s, another role: %w", here, redoubt.ErrDenied),
		Hint: "take a token of that role; a second role on one machine needs its own --identity and --config"}
}

func renewCommand(a *app) *cobra.Command {
	var relays relayFlag
	c := &cobra.Command{
		Use: "renew", Short: "renew the certificate in --identity, even if it has expired", Args: args(),
		Long: `Use it for people and NBD clients that joined with a token. redoubtd renews its own certificate
automatically.`,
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
			if err := enrol.Renew(c.Context(), cred, relays.or(cred.Trust().Nodes), ""); err != nil {
				return err
			}
			ends := cred.Certificate().Leaf.NotAfter
			if a.json {
				return a.printJSON(map[string]any{"identity": cred.Identity().String(), "expires": ends})
			}
			fmt.Fprintf(a.out, "%s is valid until %s\n", cred.Identity(), ends.Format(time.DateOnly))
			return nil
		}),
	}
	relays.define(c)
	return c
}
