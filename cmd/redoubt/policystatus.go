package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

func policyListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the policies, and how many groups comply with each", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListPolicies, &adminv1.ListPoliciesRequest{}, func(w io.Writer, r *adminv1.ListPoliciesResponse) {
				t := newTable(w, "POLICY", "VERSION", "PRIORITY", "HOSTS", "GROUPS", "APPLIED", "MATCHES")
				for _, p := range r.Policies {
					t.row(p.Name, number(p.Version), fmt.Sprint(p.Priority), labelsOr(p.HostLabels, "all"), labelsOr(p.GroupLabels, "all"), fmt.Sprintf("%d/%d", p.Applied, p.Groups), matchedGroups(p))
				}
				t.flush()
			})
		}),
	}
}

// matchedGroups names the groups that a policy matches, and those in which other policies override it.
func matchedGroups(p *adminv1.SitePolicy) string {
	switch {
	case p.Groups == 0:
		return "no group"
	case len(p.Matched) == 0: // A node of an earlier version only counts them.
		return "unknown"
	case len(p.Overridden) > 0:
		return store.NameGroups(p.Matched) + "; overridden in " + store.NameGroups(p.Overridden)
	}
	return store.NameGroups(p.Matched)
}

func policyStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "list the group settings that differ from their policy, with the reasons", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListPolicies, &adminv1.ListPoliciesRequest{}, func(w io.Writer, r *adminv1.ListPoliciesResponse) {
				if len(r.Exceptions) > 0 {
					t := newTable(w, "GROUP", "HOST", "KEY", "POLICY", "STATE")
					for _, x := range r.Exceptions {
						t.row(x.Group, x.Host, x.Key, x.Policy, settingState(x))
					}
					t.flush()
				}
				fmt.Fprintf(w, "groups that comply with their policies: %d of %d\n", r.Applied, r.Groups)
			})
		}),
	}
}

func policyExplainCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "explain GROUP", Short: "show which policies match a group, and the resulting settings", Args: args("GROUP"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ExplainPolicy, &adminv1.ExplainPolicyRequest{Group: args[0]}, func(w io.Writer, r *adminv1.ExplainPolicyResponse) { printExplanation(w, r) })
		}),
	}
}

func printExplanation(w io.Writer, r *adminv1.ExplainPolicyResponse) {
	fmt.Fprintf(w, "group %s (%s) of host %s (%s)\n\n", r.Group, labelsOr(r.GroupLabels, "no labels"), r.Host, labelsOr(r.HostLabels, "no labels"))
	if len(r.Verdicts) == 0 {
		fmt.Fprintln(w, "no policy applies to this group")
	} else {
		t := newTable(w, "POLICY", "PRIORITY", "MATCHES", "WHY")
		for _, v := range r.Verdicts {
			t.row(v.Policy, fmt.Sprint(v.Priority), yes(v.Matches), v.Why)
		}
		t.flush()
	}
	if len(r.Settings) > 0 {
		fmt.Fprintln(w)
		t := newTable(w, "KEY", "POLICY", "SAYS", "STATE")
		for _, x := range r.Settings {
			t.row(x.Key, cmp.Or(x.Policy, "default"), x.Wanted, settingState(x))
		}
		t.flush()
	}
	if r.Local {
		fmt.Fprintln(w, "\nthis host knows only some of the settings; to see redundancy, retention, checks and what is held back, run the command on a node of the secondary site")
	}
}

func settingState(x *adminv1.PolicySetting) string {
	s := x.State
	if x.InForce != "" && x.InForce != x.Wanted {
		s += ": currently " + x.InForce
	}
	if x.Note != "" {
		s += " (" + x.Note + ")"
	}
	return s
}

// printPolicyChanges lists those of a dry run, and counts the groups.
func printPolicyChanges(w io.Writer, changes []*adminv1.PolicyChange, dryRun bool) {
	if dryRun && len(changes) > 0 {
		t := newTable(w, "GROUP", "HOST", "KEY", "FROM", "TO", "NOTE")
		for _, c := range changes {
			t.row(c.Group, c.Host, c.Key, cmp.Or(c.From, "default"), cmp.Or(c.To, "default"), changeNote(c))
		}
		t.flush()
	}
	changed, deviating := map[string]bool{}, map[string]bool{}
	for _, c := range changes {
		if c.NoEffect == "" {
			changed[c.Group] = true
		} else {
			deviating[c.Group] = true
		}
	}
	verb := "change"
	if dryRun {
		verb = "would change"
	}
	fmt.Fprintf(w, "groups that %s: %d\n", verb, len(changed))
	if len(deviating) > 0 {
		fmt.Fprintf(w, "groups that override the policy: %d\n", len(deviating))
	}
}

func changeNote(c *adminv1.PolicyChange) string {
	switch {
	case c.Shortens:
		return "shortens retention"
	case c.Weakens:
		return "weakens protection"
	case c.NoEffect != "":
		return "no effect: " + c.NoEffect
	}
	return ""
}

func labelsOr(l policy.Labels, none string) string { return cmp.Or(l.String(), none) }
