package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/internal/states"
)

const daemonLog = "journalctl -u redoubtd says why; when that is mended, run this again, without --replace"

// setUp writes the configuration, has systemd run the daemon, and reports whether it runs.
// reload is for a daemon that may run with another key.
func (m *machine) setUp(ctx context.Context, reload bool) (runs bool, err error) {
	if !m.hasDaemon() {
		return false, nil
	}
	if !m.configured {
		if err := errors.Join(vfs.MakeDir(vfs.OS, filepath.Dir(m.config), 1), vfs.WriteOutput(m.config, m.configuration(), 0o600, true)); err != nil {
			return false, err
		}
	}
	cfg, err := config.Load(m.config)
	if err != nil {
		return false, err
	}
	m.socket = cfg.AdminSocket()
	if _, err := os.Stat("/run/systemd/system"); err == nil && !m.noStart && m.config == config.DefaultPath {
		if err := startUnit(ctx, reload); err != nil {
			return false, err
		}
	} else if _, err := ask(ctx, m.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}); err != nil {
		return false, nil
	}
	return true, m.await(ctx, m.takesPart)
}

func startUnit(ctx context.Context, reload bool) error {
	// For a node that runs as the user redoubt; without the package there is no such file.
	_ = exec.CommandContext(ctx, "systemd-tmpfiles", "--create", "redoubt.conf").Run()
	start := "start"
	if reload {
		start = "reload-or-restart"
	}
	for _, verb := range []string{"enable", start} {
		if out, err := exec.CommandContext(ctx, "systemctl", verb, "redoubtd.service").CombinedOutput(); err != nil {
			return &redoubt.Error{Op: "systemctl " + verb, Object: "redoubtd", Err: fmt.Errorf("%w: %s", err, bytes.TrimSpace(out)), Hint: daemonLog}
		}
	}
	return nil
}

// takesPart returns nil when the daemon answers and, if it is a node, is a full member.
func (m *machine) takesPart(ctx context.Context, c *admin.Client) error {
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil || m.role != pki.RoleTarget {
		return err
	}
	if findNode(st, m.name).GetState() == states.NodeActive {
		return nil
	}
	return fmt.Errorf("it is no member yet; do the other nodes reach it at %s? %w", m.advertise, redoubt.ErrUnavailable)
}

// await asks this machine's daemon until that is not unavailable any more, for --timeout.
func (m *machine) await(ctx context.Context, try func(context.Context, *admin.Client) error) error {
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
		w.report("%v", err)
	}
	return &redoubt.Error{Op: "wait for", Object: "redoubtd", Err: err, Hint: daemonLog}
}

// report says what the machine is now, and what comes next.
func (m *machine) report(ctx context.Context, runs bool) error {
	var waiting []*adminv1.WaitingGroup
	if runs && m.role == pki.RoleSource {
		// The host has joined even if this fails, and redoubt status names the groups too.
		r, _ := ask(ctx, m.app, (*admin.Client).GetConfig, &adminv1.GetConfigRequest{AskSite: true})
		waiting = r.GetWaiting()
	}
	if m.json {
		doc := map[string]any{"name": m.name, "role": m.role, "advertise": m.advertise, "identity": m.identity, "running": runs}
		var names []string
		for _, w := range waiting {
			names = append(names, w.Name)
			doc["waiting_groups"] = names
		}
		return m.printJSON(doc)
	}
	switch {
	case !m.hasDaemon():
		fmt.Fprintf(m.out, "%s has joined as %s; its certificate is in %s\n", m.name, m.role, m.identity)
	case !runs:
		fmt.Fprintf(m.out, "%s is set up as %s at %s. Start it: redoubtd --config %s\n", m.name, m.role, m.advertise, m.config)
	case len(waiting) > 0:
		fmt.Fprintf(m.out, "%s has joined as a source at %s.\n", m.name, m.advertise)
		printWaiting(m.out, waiting)
	case m.role == pki.RoleSource:
		fmt.Fprintf(m.out, "%s has joined as a source at %s. Next: redoubt protect PATH\n", m.name, m.advertise)
	case m.role == pki.RoleRelay:
		fmt.Fprintf(m.out, "%[1]s has joined as a relay at %[2]s. Next, at each host: redoubt join --relay %[1]s@%[2]s TOKEN\n", m.name, m.advertise)
	case m.role == pki.RoleRunner:
		fmt.Fprintf(m.out, "%s has joined as a runner at %s. Next, at a node: redoubt vm check\n", m.name, m.advertise)
	default:
		fmt.Fprintf(m.out, "%s is a node of the secondary site at %s\n", m.name, m.advertise)
	}
	return nil
}
