package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// A command needs no code of its own for shell completion. What an argument completes to follows
// from its name in the usage line, such as GROUP in "points GROUP". For a flag, it follows from
// the flag's name, such as --node, or from its declaration with timeFlag.

// completionLimit bounds how long the shell waits for a daemon. After that, nothing is offered.
const completionLimit = time.Second

// completer finds the candidates for one word.
type completer struct {
	app   *app
	group string // the group that the command line names already
	typed string // the start of the word
}

type lister func(completer, context.Context) []string

// listers has the kinds of names that complete. Other arguments complete as files.
var listers = map[string]lister{
	"GROUP": completer.groups, "DISK": completer.disks, "GROUP/DISK": completer.groupDisks, "NODE": completer.nodes,
	"HOST": completer.hosts, "PLAN": completer.plans, "RUN": completer.runs, "POLICY": completer.policies,
	"LINK": completer.links, "POINT": completer.points, "CHANNEL": completer.channels,
}

// otherMeanings lists the arguments and flags whose name misleads. "" stands for a new name or free text.
var otherMeanings = map[string]string{
	"group create GROUP": "", "retention set POLICY": "", "retention plan --policy": "", "ca issue --host": "", "resync --host": "",
	"node add NAME": "", "node replace OLD": "NODE", "failover move --to": "NODE",
}

// addCompletions sets up completion for c and its subcommands. Call it only when the shell asks,
// because cobra keeps the functions of flags in a global map, and never frees them.
func addCompletions(a *app, c *cobra.Command) {
	if len(operands(c)) > 0 && c.ValidArgsFunction == nil && c.ValidArgs == nil {
		c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			return a.complete(c, args, typed, argumentLister(c, len(args)))
		}
	}
	register := func(f *pflag.Flag) {
		if list := flagLister(c, f); list != nil {
			// This fails only if the command has registered a function itself, which then applies.
			_ = c.RegisterFlagCompletionFunc(f.Name, func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
				return a.complete(c, args, typed, list)
			})
		}
	}
	c.LocalFlags().VisitAll(register)
	for _, sub := range c.Commands() {
		addCompletions(a, sub)
	}
}

// listerOf returns the lister for the argument or flag name of c, which usually is of this kind.
func listerOf(c *cobra.Command, name, kind string) lister {
	if other, ok := otherMeanings[commandName(c)+" "+name]; ok {
		kind = other
	}
	return listers[kind]
}

// argumentLister returns the lister for argument i, or nil if it may be a file.
func argumentLister(c *cobra.Command, i int) lister {
	names := operands(c)
	if strings.HasSuffix(c.Use, "...") || strings.HasSuffix(c.Use, "...]") {
		i = min(i, len(names)-1)
	}
	if i >= len(names) {
		return completer.nothing
	}
	kind, _, _ := strings.Cut(names[i], "|")
	if i == 0 && (kind == "NAME" || kind == "ROLE/NAME") {
		kind = strings.ToUpper(c.Parent().Name()) // "plan show NAME" takes a plan
	}
	return listerOf(c, names[i], kind)
}

func flagLister(c *cobra.Command, f *pflag.Flag) lister {
	switch kind := f.Annotations[timeKind]; {
	case kind != nil && (kind[0] == groupPoint || kind[0] == planPoint):
		return completer.points
	case kind != nil && kind[0] == expiry:
		return completer.nothing
	case kind != nil:
		return func(completer, context.Context) []string { return []string{"now", "today", "yesterday"} }
	case f.Name == "groups":
		return completer.moreGroups
	case f.NoOptDefVal != "": // it takes no value
		return nil
	}
	return listerOf(c, "--"+f.Name, strings.ToUpper(f.Name))
}

// safeWord reports whether a shell can take the word as it is. Candidates come from other computers,
// and some versions of the completion scripts expand them.
func safeWord(word string) bool {
	return word != "" && strings.Trim(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:,") == ""
}

func (a *app) complete(c *cobra.Command, args []string, typed string, list lister) ([]string, cobra.ShellCompDirective) {
	if list == nil {
		return nil, cobra.ShellCompDirectiveDefault
	}
	ctx, cancel := context.WithTimeout(c.Context(), completionLimit)
	defer cancel()
	words := slices.DeleteFunc(list(completer{a, groupOf(c, args), typed}, ctx), func(word string) bool {
		return !strings.HasPrefix(word, typed) || !safeWord(word)
	})
	slices.Sort(words)
	return slices.Compact(words), cobra.ShellCompDirectiveNoFileComp
}

func namesOf[T any](items []T, name func(T) string) (names []string) {
	for _, item := range items {
		names = append(names, name(item))
	}
	return names
}

func (completer) nothing(context.Context) []string { return nil }

func (c completer) status(ctx context.Context, group string) *adminv1.GetStatusResponse {
	return lookUp(ctx, c.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: group})
}

func (c completer) groups(ctx context.Context) []string {
	return namesOf(c.status(ctx, "").GetGroups(), (*adminv1.Group).GetId)
}

// moreGroups completes the last name of a comma-separated list.
func (c completer) moreGroups(ctx context.Context) []string {
	before := c.typed[:strings.LastIndex(c.typed, ",")+1]
	return namesOf(c.groups(ctx), func(group string) string { return before + group })
}

func (c completer) disks(ctx context.Context) []string {
	return namesOf(c.groupDisks(ctx), func(name string) string { return name[strings.Index(name, "/")+1:] })
}

func (c completer) groupDisks(ctx context.Context) (names []string) {
	for _, g := range c.status(ctx, c.group).GetGroups() {
		names = append(names, namesOf(g.Disks, func(d *adminv1.Disk) string { return g.Id + "/" + d.Name })...)
	}
	return names
}

func (c completer) nodes(ctx context.Context) []string {
	return namesOf(c.status(ctx, "").GetCluster(), (*adminv1.ClusterNode).GetId)
}

func (c completer) hosts(ctx context.Context) []string {
	return namesOf(lookUp(ctx, c.app, (*admin.Client).ListHosts, &adminv1.ListHostsRequest{}).GetHosts(), (*adminv1.Host).GetName)
}

func (c completer) policies(ctx context.Context) []string {
	return namesOf(lookUp(ctx, c.app, (*admin.Client).ListPolicies, &adminv1.ListPoliciesRequest{}).GetPolicies(), (*adminv1.SitePolicy).GetName)
}

func (c completer) links(ctx context.Context) []string {
	return namesOf(lookUp(ctx, c.app, (*admin.Client).ListLinks, &adminv1.ListLinksRequest{}).GetLinks(), (*adminv1.LinkLimit).GetName)
}

func (c completer) channels(ctx context.Context) []string {
	return namesOf(lookUp(ctx, c.app, (*admin.Client).ListAlerts, &adminv1.ListAlertsRequest{}).GetChannels(), (*adminv1.AlertChannel).GetName)
}

func (c completer) plans(ctx context.Context) []string {
	return namesOf(lookUp(ctx, c.app, (*admin.Client).ListPlans, &adminv1.ListPlansRequest{}).GetPlans(), (*adminv1.RecoveryPlan).GetName)
}

func (c completer) runs(ctx context.Context) (ids []string) {
	for _, p := range lookUp(ctx, c.app, (*admin.Client).ListPlans, &adminv1.ListPlansRequest{}).GetPlans() {
		ids = append(ids, namesOf(p.Runs, (*adminv1.PlanRun).GetId)...)
	}
	return ids
}

// points offers bookmarks only after a "b", so that hundreds of scheduled ones do not hide the words.
func (c completer) points(ctx context.Context) []string {
	if c.group == "" || !strings.HasPrefix(c.typed, "b") {
		return []string{"latest", "latest-app", "latest-clean", "today", "yesterday", "bookmark:"}
	}
	r := lookUp(ctx, c.app, (*admin.Client).ListBookmarks, &adminv1.ListBookmarksRequest{Group: c.group, Limit: 10_000})
	return namesOf(r.GetBookmarks(), func(b *adminv1.Bookmark) string { return "bookmark:" + b.Name })
}
