package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// "status --check" follows https://www.monitoring-plugins.org/doc/guidelines.html: it prints one
// line on standard output, whatever happens, and its exit code is the state.

// A pluginState is the exit code of a monitoring plugin. As an error, it means that the line has
// been printed already.
type pluginState int

const (
	pluginOK pluginState = iota
	pluginWarning
	pluginCritical
	pluginUnknown
)

func (s pluginState) Error() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

const (
	// pluginTimeout replaces the default of --timeout, which monitoring systems would not wait for.
	pluginTimeout = 10 * time.Second
	// maxPluginText leaves room for the performance data in the 1 KiB that NRPE passes on.
	maxPluginText = 400
)

// addStatusCheck gives the command status the flag --check.
func addStatusCheck(a *app, root *cobra.Command) {
	status, _, err := root.Find([]string{"status"})
	if err != nil {
		panic(err)
	}
	check := status.Flags().Bool("check", false, "act as a monitoring plugin: print one line, and exit with 0 (OK), 1 (warning), 2 (critical) or 3 (unknown)")
	show, plugin := status.RunE, a.runE(a.checkStatus)
	status.RunE = func(c *cobra.Command, args []string) error {
		if *check {
			return a.asPluginState(plugin(c, args))
		}
		return show(c, args)
	}
}

// wantsStatusCheck reports whether the arguments ask for "status --check", even if they cannot be parsed.
func wantsStatusCheck(root *cobra.Command, args []string) bool {
	c, _, _ := root.Find(args)
	return (c == root || c.CommandPath() == "redoubt status") &&
		slices.ContainsFunc(args, func(arg string) bool {
			return arg == "--check" || strings.HasPrefix(arg, "--check=") && arg != "--check=false"
		})
}

// asPluginState reports any error other than a pluginState as UNKNOWN.
func (a *app) asPluginState(err error) error {
	if err == nil || errors.As(err, new(pluginState)) {
		return err
	}
	if mistake, ok := errors.AsType[usageError](err); ok {
		err = errors.New(string(mistake)) // without the name of the command
	}
	return a.printPluginLine(pluginUnknown, errtext.Describe(err), "")
}

func (a *app) checkStatus(c *cobra.Command, args []string) error {
	if watch, _ := c.Flags().GetBool("watch"); watch || a.json {
		return usageError("--check cannot be combined with --watch or --json")
	}
	timeout := pluginTimeout
	if c.Flags().Changed("timeout") {
		timeout = a.timeout
	}
	st, err := query(c.Context(), a, timeout, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: optional(args, 0)})
	if err != nil {
		return err
	}
	state, text := pluginSummary(st, len(args) == 0)
	if state == pluginOK && isStartingNode(st) {
		state, text = pluginUnknown, "the node has just started, and has not reached its cluster yet"
	}
	return a.printPluginLine(state, text, performanceData(st.Groups))
}

// isStartingNode reports whether a status may lack groups and problems, because it comes from an outdated catalog.
func isStartingNode(st *adminv1.GetStatusResponse) bool {
	n := st.GetNode()
	recent := n.GetNow().AsTime().Sub(n.GetStarted().AsTime()) < time.Minute
	return recent && slices.Contains(n.GetRoles(), states.RoleTarget) && !slices.ContainsFunc(st.Cluster, (*adminv1.ClusterNode).GetLeader)
}

// printPluginLine returns the state as an error, unless it is OK.
func (a *app) printPluginLine(state pluginState, text, data string) error {
	text = strings.ReplaceAll(oneLine(text), "|", "/") // a bar would start the performance data
	line := fmt.Sprintf("REDOUBT %s - %s", state.Error(), redoubt.Clip(text, maxPluginText))
	if data != "" {
		line += " | " + data
	}
	fmt.Fprintln(a.out, line)
	if state == pluginOK {
		return nil
	}
	return state
}

// pluginSummary returns the worst state of the groups, and of the daemon if withDaemon is set, with
// the first of the worst problems. The daemon comes first, because its groups repeat its problems.
func pluginSummary(st *adminv1.GetStatusResponse, withDaemon bool) (state pluginState, text string) {
	consider := func(subject string, h *adminv1.Health) {
		level := map[string]pluginState{admin.HealthWarning: pluginWarning, admin.HealthCritical: pluginCritical}[h.GetLevel()]
		if level > state {
			state, text = level, subject
			if len(h.Reasons) > 0 {
				text += ": " + h.Reasons[0].Text
			}
		}
	}
	if withDaemon {
		consider(st.GetNode().GetName(), st.GetNode().GetHealth())
	}
	for _, g := range st.Groups {
		consider(g.Id, g.GetHealth())
	}
	healthy := len(st.Groups) - countHealth(st.Groups, admin.HealthWarning) - countHealth(st.Groups, admin.HealthCritical)
	count := fmt.Sprintf("%d of %d groups healthy", healthy, len(st.Groups))
	if state == pluginOK {
		return state, count
	}
	return state, count + "; " + text
}

func countHealth(groups []*adminv1.Group, level string) (n int) {
	for _, g := range groups {
		if g.GetHealth().GetLevel() == level {
			n++
		}
	}
	return n
}

// performanceData always has the same labels, as graphing tools expect. The lag is that of the
// group that is furthest behind, and has thresholds if all groups have the same.
func performanceData(groups []*adminv1.Group) string {
	lag, worst, limits := "U", -1.0, ";" // U stands for an unknown value
	for i, g := range groups {
		if seconds, _ := admin.RPO(g); seconds != nil && *seconds > worst {
			lag, worst = fmt.Sprintf("%.3fs", *seconds), *seconds
		}
		warning, critical := admin.LagLimits(g)
		if own := fmt.Sprintf("%.0f;%.0f", warning.Seconds(), critical.Seconds()); i == 0 {
			limits = own
		} else if own != limits {
			limits = ";"
		}
	}
	return fmt.Sprintf("lag=%s;%s;0 groups=%d;;;0 groups_warning=%d;;;0 groups_critical=%d;;;0",
		lag, limits, len(groups), countHealth(groups, admin.HealthWarning), countHealth(groups, admin.HealthCritical))
}
