package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// memberSetup is the command line and the output of "site init" and "join".
type memberSetup struct {
	*app
	setup.Member
	noStart bool
}

func (m *memberSetup) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&m.Name, "name", "", "this computer's `NAME` at the site (default: its short host name)")
	f.StringVar(&m.Advertise, "advertise", "", "the `HOST[:PORT]` at which both sites reach this computer (default: its address on the route to the site, or for a new site on the default route)")
	f.StringVar(&m.Listen, "listen", "", "the `ADDRESS` for redoubtd to listen on (configuration key listen)")
	f.StringVar(&m.DataDir, "data-dir", "", "`DIR` for redoubtd's data (configuration key data_dir)")
	f.StringVar(&m.RunDir, "run-dir", "", "`DIR` for redoubtd's sockets (configuration key run_dir)")
	f.StringVar(&m.ConfigPath, "config", config.DefaultPath, "the configuration `FILE`, created if missing; a non-default path implies --no-start, and keys still go to --identity")
	f.BoolVar(&m.noStart, "no-start", false, "do not enable or start the systemd unit")
}

func relayFlag(c *cobra.Command, relays *setup.Relays) {
	c.Flags().Var(relays, "relay", "reach the secondary site through this relay; repeatable")
}

func (m *memberSetup) prepare(c *cobra.Command, token enrol.Token) error {
	role := token.Role
	if !role.RunsDaemon() && m.identity == defaultIdentity {
		return usage(c, "give a directory for the certificate with --identity DIR", "the token is for the role %s, whose certificate must not be stored in the daemon's certificate directory", role)
	}
	m.Role, m.Identity = role, m.identity
	m.UsageError = func(hint, format string, v ...any) error { return usage(c, hint, format, v...) }
	return m.Prepare(token)
}

// startDaemon writes the configuration, has systemd start the daemon, and reports whether it runs.
func (m *memberSetup) startDaemon(ctx context.Context, reload bool) (runs bool, err error) {
	if !m.Role.RunsDaemon() {
		effect.Note(ctx, m.Changed)
		return false, nil
	}
	cfg, err := m.WriteConfig()
	if err != nil {
		return false, err
	}
	effect.Note(ctx, m.Changed)
	m.socket = cfg.AdminSocket()
	if m.Instance != "" && !m.json {
		fmt.Fprintf(m.err, "note: this computer also belongs to another site, so it runs a second daemon, %s; firewalls must allow connections to %s\n", m.Instance.Unit(), m.Advertise)
	}
	if m.HasUnit() && !m.noStart {
		if err := m.Instance.Start(ctx, reload); err != nil {
			return false, err
		}
	} else if _, err := ask(ctx, m.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}); err != nil {
		return false, nil
	}
	return true, m.await(ctx, m.isReady)
}

// isReady returns nil when the daemon answers and, if it is a node, is a full member.
func (m *memberSetup) isReady(ctx context.Context, c *admin.Client) error {
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil || m.Role != pki.RoleTarget {
		return err
	}
	if findNode(st, m.Name).GetState() == states.NodeActive {
		return nil
	}
	return fmt.Errorf("this node is not an active member yet; check that the other nodes can reach it at %s: %w", m.Advertise, redoubt.ErrUnavailable)
}

// await repeats try while the local daemon is unavailable, for at most --timeout.
func (m *memberSetup) await(ctx context.Context, try func(context.Context, *admin.Client) error) error {
	c, err := m.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	began := time.Now()
	for ctx, w := range m.poll(ctx, "redoubtd", "", 200*time.Millisecond) {
		one, cancel := context.WithTimeout(ctx, 10*time.Second)
		err = try(one, c)
		cancel()
		if exitCode(err) != exitUnavailable {
			return err
		}
		if m.timeout > 0 && time.Since(began) > m.timeout {
			break
		}
		if time.Since(began) > 15*time.Second { // a healthy daemon also refuses calls while it starts
			w.report("%v", err)
		}
	}
	return &redoubt.Error{Op: "wait for", Object: "redoubtd", Err: err, Hint: m.Instance.StartHint()}
}

// report prints the result of the setup, and the next step.
func (m *memberSetup) report(ctx context.Context, runs bool) error {
	var waiting []*adminv1.WaitingGroup
	if runs && m.Role == pki.RoleSource {
		// The host has joined even if this fails, and redoubt status names the groups too.
		r, _ := ask(ctx, m.app, (*admin.Client).GetConfig, &adminv1.GetConfigRequest{AskSite: true})
		waiting = r.GetWaiting()
	}
	if m.json {
		doc := map[string]any{"name": m.Name, "role": m.Role, "advertise": m.Advertise, "identity": m.Identity, "running": runs}
		var names []string
		for _, w := range waiting {
			names = append(names, w.Name)
			doc["waiting_groups"] = names
		}
		return m.printResult(doc)
	}
	switch {
	case !m.Role.RunsDaemon():
		fmt.Fprintf(m.out, "%s has joined as %s; its certificate is in %s\n", m.Name, m.Role, m.Identity)
	case !runs:
		fmt.Fprintf(m.out, "%s is set up as %s at %s. To start the daemon, run: redoubtd --config %s\n", m.Name, m.Role, m.Advertise, m.ConfigPath)
	case len(waiting) > 0:
		fmt.Fprintf(m.out, "%s has joined as a protected host at %s.\n", m.Name, m.Advertise)
		printWaiting(m.out, waiting)
	case m.Role == pki.RoleSource:
		fmt.Fprintf(m.out, "%s has joined as a protected host at %s. To protect a disk, run: redoubt protect PATH\nFor a VM, run: redoubt vm protect NAME, or on Proxmox its ID\n", m.Name, m.Advertise)
	case m.Role == pki.RoleRelay:
		fmt.Fprintf(m.out, "%[1]s has joined as a relay at %[2]s. Next, run on each host: redoubt join --relay %[1]s@%[2]s TOKEN\n", m.Name, m.Advertise)
	case m.Role == pki.RoleRunner:
		fmt.Fprintf(m.out, "%s has joined as a runner (a hypervisor for failed-over VMs) at %s. Next, run on a node: redoubt vm check\n", m.Name, m.Advertise)
	default:
		fmt.Fprintf(m.out, "%s is a node of the secondary site at %s\n", m.Name, m.Advertise)
	}
	return nil
}
