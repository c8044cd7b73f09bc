package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// A computer that is a node of one site and a protected host of another runs two daemons (see
// setup.Instance). The lists below say which of them gets a command. The node gets all others.
var (
	hostCommands = []string{"protect", "bookmark", "disk add", "disk grow", "disk remove", "group adopt", "group create", "group remove", "group set",
		"seed export", "server release", "vm protect", "vm release"}

	// groupCommands go to the daemon that has the group in their first argument.
	groupCommands = []string{"branch remove", "branch list", "config show", "disk attach", "disk list", "disk share", "disk unshare", "export", "export list", "failover receipt",
		"group list", "group pause", "group protect", "group resume", "group show", "group unprotect", "policy explain", "repair",
		"status", "verify", "vm list", "vm status"}

	// overviews run against both daemons if they name no group.
	overviews = []string{"config show", "disk list", "doctor", "export list", "group list", "relay list", "site show", "status", "vm list", "vm status"}
)

// daemonPair holds the admin sockets of the two daemons.
type daemonPair struct{ host, node string }

// localDaemons returns this computer's two daemons. ok is false if it has only one.
func localDaemons() (pair daemonPair, ok bool) {
	host, node, ok := setup.Pair()
	if !ok {
		return pair, false
	}
	return daemonPair{host.Socket(), node.Socket()}, true
}

// addDaemonChoice adds the flag --daemon, and makes each command choose its daemon before it does
// anything else.
func addDaemonChoice(a *app, root *cobra.Command) {
	chosen := root.PersistentFlags().String("daemon", "", "on a computer that is both a protected host and a node, use the daemon of this `ROLE`: host or node")
	var wrap func(c *cobra.Command)
	wrap = func(c *cobra.Command) {
		for _, child := range c.Commands() {
			wrap(child)
		}
		run := c.RunE
		if run == nil {
			return
		}
		c.RunE = func(c *cobra.Command, args []string) error {
			addressed := a.socket != "" || c.Flags().Changed("server") || os.Getenv("REDOUBT_SERVER") != ""
			var pair daemonPair
			ok := false
			if !addressed {
				pair, ok = localDaemons()
			}
			switch {
			case !ok && c.Flags().Changed("daemon"):
				return usage(c, "omit --daemon", "--daemon needs a computer with two daemons, and cannot be used with --server or --socket")
			case !ok:
				return run(c, args)
			}
			sockets, err := pair.choose(a, c, args, *chosen)
			if err != nil {
				return err
			}
			return pair.runAt(a, c, sockets, func() error { return run(c, args) })
		}
	}
	wrap(root)
}

func commandName(c *cobra.Command) string {
	return strings.TrimPrefix(c.CommandPath(), c.Root().Name()+" ")
}

// choose returns the sockets against which a command runs.
func (p daemonPair) choose(a *app, c *cobra.Command, args []string, chosen string) ([]string, error) {
	name, given := commandName(c), c.Flags().Changed
	switch {
	case chosen == "host":
		return []string{p.host}, nil
	case chosen == "node":
		return []string{p.node}, nil
	case given("daemon"):
		return nil, usage(c, "use --daemon host or --daemon node", "unknown daemon %q", chosen)
	case name == "bookmark" && given("groups"):
		return []string{p.node}, nil
	case slices.Contains(hostCommands, name), name == "failover cancel" && given("force"):
		return []string{p.host}, nil
	case len(args) > 0 && slices.Contains(groupCommands, name):
		group, _, _ := strings.Cut(args[0], "/")
		socket, err := p.withGroup(c, a, group)
		return []string{socket}, err
	case !slices.Contains(overviews, name):
		return []string{p.node}, nil
	case a.json || slices.ContainsFunc([]string{"watch", "bundle", "config"}, given):
		return nil, usage(c, daemonHint, "this computer runs two daemons, and this output can show only one")
	}
	return []string{p.node, p.host}, nil
}

const daemonHint = "add --daemon host for this computer's own disks, or --daemon node for the groups that it stores for the other site"

// withGroup returns the socket of the daemon that has a group, or the node's if neither has. It
// does not guess: both sites may use the same name for different groups.
func (p daemonPair) withGroup(c *cobra.Command, a *app, group string) (string, error) {
	if redoubt.ValidName("group", group) != nil { // such as a device or an NBD address
		return p.node, nil
	}
	atHost, hostErr := a.hasGroup(c.Context(), p.host, group)
	atNode, nodeErr := a.hasGroup(c.Context(), p.node, group)
	switch err := errors.Join(hostErr, nodeErr); {
	case err != nil:
		a.started = true
		return "", &redoubt.Error{Op: "ask this computer's two daemons for group", Object: group, Err: err, Hint: daemonHint}
	case atHost && atNode:
		return "", usage(c, daemonHint, "both daemons of this computer have a group named %s", group)
	case atHost:
		return p.host, nil
	}
	return p.node, nil
}

// hasGroup reports whether the daemon at a socket has a group.
func (a *app) hasGroup(ctx context.Context, socket, group string) (bool, error) {
	a.socket = socket
	_, err := query(ctx, a, 20*time.Second, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: group})
	if errors.Is(err, redoubt.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// runAt runs a command against each socket, and returns the most serious error.
func (p daemonPair) runAt(a *app, c *cobra.Command, sockets []string, run func() error) (worst error) {
	for _, a.socket = range sockets {
		if len(sockets) > 1 && !c.Flags().Changed("check") { // monitoring reads the first line
			fmt.Fprint(a.out, map[string]string{p.node: "As a node of this site:\n", p.host: "\nAs a host that the other site protects:\n"}[a.socket])
		}
		if err := run(); severity(err) > severity(worst) {
			worst = err
		}
	}
	return worst
}

// severity ranks errors by their exit code. For a monitoring plugin, critical outranks unknown.
func severity(err error) int {
	state, ok := errors.AsType[pluginState](err)
	switch {
	case !ok:
		return exitCode(err)
	case state == pluginCritical:
		return int(pluginUnknown) + 1
	}
	return int(state)
}

// configPathFor returns the configuration file of the packaged daemon that listens on a socket, or
// else the default file.
func configPathFor(socket string) string {
	host, node, ok := setup.Pair()
	for _, daemon := range []setup.Instance{host, node} {
		if ok && daemon.Socket() == socket {
			return daemon.ConfigPath()
		}
	}
	return config.DefaultPath
}
