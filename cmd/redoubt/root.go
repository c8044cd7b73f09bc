package main

import (
	"cmp"
	"os"
	"time"

	"github.com/spf13/cobra"
)

const (
	defaultServer   = "unix:/run/redoubt/admin.sock"
	defaultIdentity = "/etc/redoubt/identity"
)

const setUp = "Setup and testing:"

func newRoot(a *app) *cobra.Command {
	a.out, a.err = safeWriter{w: a.out, json: &a.json}, safeWriter{w: a.err}
	root := &cobra.Command{
		Use:   "redoubt",
		Short: "protect Linux disks, fail over to any stored point in time, and fail back",
		Long: `redoubt is the client of redoubtd. By default it connects to the daemon on this computer.

Write a recovery point (--at) as latest, latest-app (the newest application-consistent
bookmark), latest-clean (the newest from before any suspected ransomware attack),
latest-crash (same as latest), an RFC 3339 time such as 2026-11-22T22:15:03.25Z,
unix:NANOSECONDS, lsn:N, EPOCH:LSN or bookmark:NAME. An LSN is the sequence number of a write.
Times can also be local or relative: yesterday, -1h, "2026-12-26 06:40".`,
		Version:       thisVersion().Version,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.ArbitraryArgs,
		RunE:          needsSubcommand,
	}
	root.SetVersionTemplate(thisVersion().line())
	f := root.PersistentFlags()
	f.StringVar(&a.server, "server", env("REDOUBT_SERVER", defaultServer), "`ADDRESS` of redoubtd: unix:/PATH or https://HOST:PORT; also read from REDOUBT_SERVER")
	f.StringVar(&a.socket, "socket", "", "short for --server unix:`PATH`")
	f.StringVar(&a.identity, "identity", env("REDOUBT_IDENTITY", defaultIdentity), "`DIR` with node.crt, node.key and ca.crt, for https; also read from REDOUBT_IDENTITY")
	f.DurationVar(&a.timeout, "timeout", 2*time.Minute, "how long to wait for a response; 0 means no limit")
	f.BoolVar(&a.json, "json", false, "print one JSON document instead of text")
	root.SetOut(a.out)
	root.SetErr(a.err)
	for _, g := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Everyday operation:", []*cobra.Command{statusCommand(a), doctorCommand(a), consoleCommand(a), protectDisksCommand(a), vmCommand(a), serverCommand(a), vcenterCommand(a), groupCommand(a), diskCommand(a), policyCommand(a), hostCommand(a), nodeCommand(a), jobCommand(a), eventsCommand(a), alertCommand(a), reportCommand(a)}},
		{"Recovery points:", []*cobra.Command{pointsCommand(a), suspicionCommand(a), bookmarkCommand(a), retentionCommand(a), checkCommand(a), exportCommand(a), filesCommand(a), archiveCommand(a), branchCommand(a)}},
		{"Delayed deletion and approvals:", []*cobra.Command{requestCommand(a), approveCommand(a), safeguardsCommand(a)}},
		{"Failover and failback:", []*cobra.Command{failoverCommand(a), reverseCommand(a), failbackCommand(a), rollbackCommand(a), planCommand(a)}},
		{"Verification and repair:", []*cobra.Command{verifyCommand(a), repairCommand(a), resyncCommand(a)}},
		{"Bandwidth, relays and seeds:", []*cobra.Command{linkCommand(a), relayCommand(a), seedCommand(a)}},
		{"Offline tools:", []*cobra.Command{rescueCommand(a), parent("debug", "inspect a daemon's files offline, run a crash test, or write man pages", debugCommands(a)...)}},
		{setUp, []*cobra.Command{siteCommand(a), keyCommand(a), joinCommand(a), tokenCommand(a), renewCommand(a), caCommand(a), configCommand(a), demoCommand(a), crashtestWorkerCommand(a), versionCommand(a)}},
	} {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, c := range g.commands {
			c.GroupID = g.title
		}
		root.AddCommand(g.commands...)
	}
	for _, c := range debugCommands(a) { // docs/reference/cli.md promises these former spellings.
		c.Hidden = true
		root.AddCommand(c)
	}
	root.SetHelpCommandGroupID(setUp)
	root.SetCompletionCommandGroupID(setUp)
	setUpHelp(root)
	showExamples(root)
	setUpTerminal(a, root)
	addConfirmations(a, root)
	addRepeats(a, root)
	addStatusCheck(a, root)
	addDaemonChoice(a, root) // last, so that it runs before the other wrappers
	return root
}

func debugCommands(a *app) []*cobra.Command {
	return []*cobra.Command{catalogCommand(a), indexCommand(a), journalCommand(a), segmentCommand(a), spoolCommand(a), crashtestCommand(a), manCommand(a)}
}

func env(name, otherwise string) string { return cmp.Or(os.Getenv(name), otherwise) }

// parent returns a command that only holds others.
func parent(use, short string, children ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs, RunE: needsSubcommand}
	c.AddCommand(children...)
	return c
}

// needsSubcommand prints help, and refuses a misspelt subcommand: by itself
// cobra would print help for it and report success.
func needsSubcommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	c.SuggestionsMinimumDistance = 2
	hint := "run " + c.CommandPath() + " --help to list the commands"
	if !c.HasParent() {
		hint = "run redoubt help --all to list the commands"
	}
	if s := c.SuggestionsFor(args[0]); len(s) > 0 {
		hint = "did you mean " + s[0] + "?"
	}
	if other, ok := otherNames[args[0]]; ok && !c.HasParent() {
		hint = other
	}
	return usage(c, hint, "unknown command %q", args[0])
}
