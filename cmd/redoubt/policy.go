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
	"github.com/redoubt-dr/redoubt/policy"
)

func policyCommand(a *app) *cobra.Command {
	return parent("policy", "site policies: the settings of many groups, chosen by labels",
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
		return nil, &redoubt.Error{Op: "read policy", Err: err, Hint: "an example is in docs/guides/policies.md"}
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
		r.Faults = faultsOf(err)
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
		Use: "validate FILE", Short: "say everything that is wrong with a policy", Args: args("FILE"),
		Long: "The exit code is 2 if anything is wrong. Nodes and check scripts that the site lacks are warned of.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.previewPolicy(c.Context(), args[0], offline, func(w io.Writer, r *adminv1.PreviewPolicyResponse) { fmt.Fprintf(w, "policy %s is valid\n", r.Name) })
		}),
	}
	c.Flags().BoolVar(&offline, "offline", false, "ask no node: check the file only")
	return c
}

func policyDryRunCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "dry-run FILE", Short: "what a policy would change, and where", Args: args("FILE"),
		RunE: a.runE(func(c *cobra.Command, args []string) error { return a.dryRunPolicy(c.Context(), args[0]) }),
	}
}

func (a *app) dryRunPolicy(ctx context.Context, path string) error {
	return a.previewPolicy(ctx, path, false, func(w io.Writer, r *adminv1.PreviewPolicyResponse) { printPolicyChanges(w, r.Changes, true) })
}

// changeFlags are those of every command that changes which policy holds.
func changeFlags(c *cobra.Command, dryRun, shorten *bool) {
	c.Flags().BoolVar(dryRun, "dry-run", false, "only say what would change, and where")
	c.Flags().BoolVar(shorten, "shorten", false, "also if it shortens retention: recovery points go for good")
}

func policyPutCommand(a *app) *cobra.Command {
	var dryRun bool
	q := &adminv1.PutPolicyRequest{}
	c := &cobra.Command{
		Use: "put FILE", Short: "store a policy, or a new version of it", Args: args("FILE"),
		Long: "Hosts apply it within seconds, and those that are away when they return: see redoubt policy status.\nFILE may be - for standard input.",
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			if dryRun {
				return a.dryRunPolicy(c.Context(), args[0])
			}
			if q.Text, err = readPolicy(args[0]); err != nil {
				return err
			}
			r, err := ask(c.Context(), a, (*admin.Client).PutPolicy, q)
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				fmt.Fprintf(w, "policy %s, version %d\n", r.Name, r.Version)
				printPolicyChanges(w, r.Changes, false)
			})
		}),
	}
	changeFlags(c, &dryRun, &q.Shorten)
	c.Flags().Uint64Var(&q.Replaces, "replaces", 0, "refuse if the stored version is another one")
	return c
}

func policyShowCommand(a *app) *cobra.Command {
	var version uint64
	c := &cobra.Command{
		Use: "show NAME", Short: "a policy's text, as it was put", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetPolicy, &adminv1.GetPolicyRequest{Name: args[0], Version: version})
			if err != nil {
				return err
			}
			if len(r.Text) == 0 {
				return &redoubt.Error{Op: "show policy", Object: r.Name, Err: fmt.Errorf("it was deleted: %w", redoubt.ErrNotFound),
					Hint: fmt.Sprintf("the text before: redoubt policy show %s --version %d", r.Name, r.Version-1)}
			}
			return a.show(r, func(io.Writer) { fmt.Fprintf(a.content(), "%s", r.Text) })
		}),
	}
	c.Flags().Uint64Var(&version, "version", 0, "an earlier version; default: the newest")
	return c
}

func policyVersionsCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "versions NAME", Short: "who changed a policy, and when", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetPolicy, &adminv1.GetPolicyRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
				t := newTable(w, "VERSION", "TIME", "BY", "DELETED")
				for _, v := range r.Versions {
					t.row(number(v.Version), stamp(v.At), v.By, yes(v.Deleted))
				}
				t.flush()
			})
		}),
	}
}

func policyDeleteCommand(a *app) *cobra.Command {
	q := &adminv1.DeletePolicyRequest{}
	c := &cobra.Command{
		Use: "delete NAME", Short: "end a policy; its versions stay", Args: args("NAME"),
		Long: "Its groups go by the other policies that match them, or by the defaults.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			q.Name = args[0]
			r, err := ask(c.Context(), a, (*admin.Client).DeletePolicy, q)
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) {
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
		Use: "accept GROUP...", Short: "let a shorter retention that is held come into force", Args: argsOrMore("GROUP"),
		Long: `A group's labels are changed on its host, and a host must not delete recovery points. So
if new labels ask for a shorter retention, that is held until this command. Points go for good.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).AcceptPolicy, &adminv1.AcceptPolicyRequest{Groups: args, DryRun: dryRun})
			if err != nil {
				return err
			}
			return a.show(r, func(w io.Writer) { printPolicyChanges(w, r.Changes, dryRun) })
		}),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only say what would change")
	return c
}
