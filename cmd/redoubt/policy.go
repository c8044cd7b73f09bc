package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/policy"
)

func policyCommand(a *app) *cobra.Command {
	return parent("policy", "manage site policies, which configure groups by their labels",
		policyValidateCommand(a), policyDryRunCommand(a), policyPutCommand(a), policyShowCommand(a), policyVersionsCommand(a), policyDeleteCommand(a),
		policyListCommand(a), policyStatusCommand(a), policyExplainCommand(a), policyAcceptCommand(a))
}

// readPolicy reads a policy's file, or standard input for "-". Of one that is too large it
// reads enough to be refused.
func readPolicy(path string) (b []byte, err error) {
	f := os.Stdin
	if path != "-" {
		f, err = os.Open(path)
	}
	if err == nil {
		defer func() { _ = f.Close() }()
		b, err = io.ReadAll(io.LimitReader(f, policy.MaxText+1))
	}
	if err != nil {
		return nil, &redoubt.Error{Op: "read policy", Err: err, Hint: "see the example in docs/guides/policies.md"}
	}
	return b, nil
}

// previewPolicy prints the faults of a file; if there are none, what valid says of it.
func (a *app) previewPolicy(ctx context.Context, path string, offline bool, valid func(io.Writer, *adminv1.PreviewPolicyResponse)) error {
	b, err := readPolicy(path)
	if err != nil {
		return err
	}
	r := &adminv1.PreviewPolicyResponse{}
	if !offline {
		if r, err = ask(ctx, a, (*admin.Client).PreviewPolicy, &adminv1.PreviewPolicyRequest{Text: b}); err != nil {
			return err
		}
	} else if p, err := policy.Parse(b); err != nil {
		r.Faults = service.Faults(err)
	} else {
		r.Name = p.Name
	}
	if len(r.Faults) == 0 {
		return a.show(r, func(w io.Writer) { valid(w, r) })
	}
	if err := a.show(r, func(w io.Writer) {
		for _, f := range r.Faults {
			fmt.Fprintf(w, "%s:%s\n", path, faultOf(f))
		}
	}); err != nil {
		return err
	}
	return &redoubt.Error{Op: "validate policy", Object: path, Err: redoubt.ErrInvalid, Hint: "every key is explained in docs/guides/policies.md"}
}

func policyValidateCommand(a *app) *cobra.Command {
	var offline bool
	c := &cobra.Command{
		Use: "validate FILE", Short: "check a policy file and list all its errors", Args: args("FILE"),
		Long: `The exit code is 2 if there are errors. The command also warns of nodes and check scripts that
the site does not have.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.previewPolicy(c.Context(), args[0], offline, func(w io.Writer, r *adminv1.PreviewPolicyResponse) { fmt.Fprintf(w, "policy %s is valid\n", r.Name) })
		}),
	}
	c.Flags().BoolVar(&offline, "offline", false, "check only the file, without connecting to a node")
	return c
}

func policyDryRunCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "dry-run FILE", Short: "show which settings of which groups a policy would change", Args: args("FILE"),
		RunE: a.runE(func(c *cobra.Command, args []string) error { return a.dryRunPolicy(c.Context(), args[0]) }),
	}
}

func (a *app) dryRunPolicy(ctx context.Context, path string) error {
	return a.previewPolicy(ctx, path, false, func(w io.Writer, r *adminv1.PreviewPolicyResponse) { printPolicyChanges(w, r.Changes, true) })
}

// changeFlags are those of every command that changes which policy holds.
func changeFlags(c *cobra.Command, dryRun, shorten *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "only show which settings of which groups would change")
	c.Flags().BoolVar(shorten, "shorten", false, "allow a shorter retention, which deletes recovery points permanently")
}

func policyPutCommand(a *app) *cobra.Command {
	var dryRun bool
	q := &adminv1.PutPolicyRequest{}
	c := &cobra.Command{
		Use: "put FILE", Short: "store a new policy, or a new version of one", Args: args("FILE"),
		Long: `Hosts apply the policy within seconds, or when they reconnect. "redoubt policy status" shows the
progress. Use - as FILE to read standard input.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			if dryRun {
				return a.dryRunPolicy(c.Context(), args[0])
			}
			if q.Text, err = readPolicy(args[0]); err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).PutPolicy, q, func(w io.Writer, r *adminv1.PutPolicyResponse) {
				fmt.Fprintf(w, "policy %s, version %d\n", r.Name, r.Version)
				printPolicyChanges(w, r.Changes, false)
			})
		}),
	}
	changeFlags(c, &dryRun, &q.Shorten)
	c.Flags().Uint64Var(&q.Replaces, "replaces", 0, "fail unless the stored policy has this `VERSION`")
	return c
}

func policyShowCommand(a *app) *cobra.Command {
	var version uint64
	c := &cobra.Command{
		Use: "show NAME", Short: "print a policy's text", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetPolicy, &adminv1.GetPolicyRequest{Name: args[0], Version: version})
			if err != nil {
				return err
			}
			if len(r.Text) == 0 {
				return &redoubt.Error{Op: "show policy", Object: r.Name, Err: fmt.Errorf("the policy was deleted: %w", redoubt.ErrNotFound),
					Hint: fmt.Sprintf("to see the previous version, run redoubt policy show %s --version %d", r.Name, r.Version-1)}
			}
			return a.show(r, func(io.Writer) { fmt.Fprintf(a.content(), "%s", r.Text) })
		}),
	}
	c.Flags().Uint64Var(&version, "version", 0, "print this `VERSION` (default: the newest)")
	return c
}

func policyVersionsCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "versions NAME", Short: "list a policy's versions, with their times and authors", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetPolicy, &adminv1.GetPolicyRequest{Name: args[0]}, func(w io.Writer, r *adminv1.GetPolicyResponse) {
				t := newTable(w, "VERSION", "TIME", "BY", "DELETED")
				for _, v := range r.Versions {
					t.row(number(v.Version), stamp(v.At), events.Name(v.By), yes(v.Deleted))
				}
				t.flush()
			})
		}),
	}
}

func policyDeleteCommand(a *app) *cobra.Command {
	q := &adminv1.DeletePolicyRequest{}
	c := &cobra.Command{
		Use: "remove NAME", Aliases: []string{"delete"}, Short: "remove a policy, keeping its version history", Args: args("NAME"),
		Long: `The groups that it matched then follow the other policies that match them, or the defaults.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q.Name = args[0]
			return askAndShow(c.Context(), a, (*admin.Client).DeletePolicy, q, func(w io.Writer, r *adminv1.DeletePolicyResponse) {
				if !q.DryRun {
					fmt.Fprintf(w, "policy %s is deleted\n", q.Name)
				}
				printPolicyChanges(w, r.Changes, q.DryRun)
			})
		}),
	}
	changeFlags(c, &q.DryRun, &q.Shorten)
	return c
}

func policyAcceptCommand(a *app) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use: "accept GROUP...", Short: "accept the weaker protection that policies ask for a group", Args: argsOrMore("GROUP"),
		Long: `If new labels or policies ask for a shorter retention, less archiving, fewer checks or later alerts, the
site holds that back until this command has waited for the site's delay and approvers. Recovery points
that the new retention does not keep are then deleted permanently.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).AcceptPolicy, &adminv1.AcceptPolicyRequest{Groups: args, DryRun: dryRun}, func(w io.Writer, r *adminv1.AcceptPolicyResponse) { printPolicyChanges(w, r.Changes, dryRun) })
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would change")
	return c
}
