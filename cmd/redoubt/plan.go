package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/daemon/service"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/plan"
)

func planCommand(a *app) *cobra.Command {
	return parent("plan", "manage and run recovery plans, which fail over several groups in order",
		planPutCommand(a), planValidateCommand(a), planListCommand(a), planShowCommand(a), planDeleteCommand(a), planDryRunCommand(a),
		planTestCommand(a), planRunCommand(a), planStatusCommand(a), planConfirmCommand(a), planResumeCommand(a), planCommitCommand(a), planCancelCommand(a), planCleanupCommand(a))
}

// readPlan reads a plan's file.
func readPlan(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		cause := err
		if errors.Is(err, os.ErrNotExist) {
			cause = redoubt.ErrNotFound
		}
		return nil, &redoubt.Error{Op: "read plan", Object: path, Err: cause, Hint: "see docs/guides/recovery-plans.md for how to write a plan file"}
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, catalog.MaxPlanText+1))
	if err == nil && len(b) > catalog.MaxPlanText {
		err = fmt.Errorf("the plan file is larger than %s: %w", iec(catalog.MaxPlanText), redoubt.ErrInvalid)
	}
	if err != nil {
		return nil, &redoubt.Error{Op: "read plan", Object: path, Err: err}
	}
	return b, nil
}

func planPutCommand(a *app) *cobra.Command {
	var force bool
	var replaces uint64
	c := &cobra.Command{
		Use: "put FILE", Short: "store a recovery plan, or a new version of one", Args: args("FILE"),
		Long: "Runs that are in progress continue with the version that they started with.",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			b, err := readPlan(args[0])
			if err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).PutPlan, &adminv1.PutPlanRequest{Text: b, Force: force, Replaces: replaces},
				func(w io.Writer, r *adminv1.PutPlanResponse) {
					fmt.Fprintf(w, "plan %s, version %d\n", r.Plan.Name, r.Plan.Version)
					for _, f := range r.Warnings {
						fmt.Fprintf(w, "warning: %s\n", faultOf(f))
					}
				})
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "store the plan even if it names groups, nodes or scripts that do not exist")
	c.Flags().Uint64Var(&replaces, "replaces", 0, "store the plan only if the version that it replaces has this number")
	return c
}

func planValidateCommand(a *app) *cobra.Command {
	var offline bool
	c := &cobra.Command{
		Use: "validate FILE", Short: "report all errors in a recovery plan file", Args: args("FILE"),
		Long: `Checks the file, and asks the secondary site whether the groups, nodes and scripts that it names exist. Errors
are reported with line and column, and make the exit code 2.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			b, err := readPlan(args[0])
			if err != nil {
				return err
			}
			r := &adminv1.ValidatePlanResponse{}
			if offline {
				p, _ := plan.Read(b)
				_, perr := plan.Parse(b, nil)
				r.Name = p.Name
				r.Unknown = []string{"whether the groups, nodes and scripts exist (--offline skips this check)"}
				r.Faults = service.Faults(perr)
			} else if r, err = ask(c.Context(), a, (*admin.Client).ValidatePlan, &adminv1.ValidatePlanRequest{Text: b}); err != nil {
				return err
			}
			if err := a.show(r, func(w io.Writer) { printValidation(w, args[0], r) }); err != nil || len(r.Faults) == 0 {
				return err
			}
			faults := fmt.Sprint(len(r.Faults), " errors")
			if len(r.Faults) == 1 {
				faults = "1 error"
			}
			return &redoubt.Error{Op: "validate plan", Object: args[0], Err: fmt.Errorf("the plan has %s: %w", faults, redoubt.ErrInvalid), Hint: "every key is explained in docs/guides/recovery-plans.md"}
		}),
	}
	c.Flags().BoolVar(&offline, "offline", false, "check only the file, without contacting the secondary site")
	return c
}

func printValidation(w io.Writer, path string, r *adminv1.ValidatePlanResponse) {
	for _, f := range r.Faults {
		fmt.Fprintf(w, "%s:%s\n", path, faultOf(f))
	}
	for _, u := range r.Unknown {
		fmt.Fprintf(w, "not checked: %s\n", u)
	}
	if len(r.Faults) == 0 {
		fmt.Fprintf(w, "plan %s is valid\n", r.Name)
	}
}

func faultOf(f *adminv1.PlanFault) string {
	return config.Fault{Line: int(f.Line), Column: int(f.Column), Key: f.Key, Message: f.Message, Hint: f.Hint}.String()
}

func planListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the recovery plans and their latest runs", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ListPlans, &adminv1.ListPlansRequest{},
				func(w io.Writer, r *adminv1.ListPlansResponse) {
					t := newTable(w, "PLAN", "VERSION", "GROUPS", "LAST RUN", "KIND", "STATE", "STARTED")
					for _, p := range r.Plans {
						row := []string{p.Name, number(p.Version), strings.Join(p.Groups, " "), "", "", "", ""}
						if len(p.Runs) > 0 {
							last := p.Runs[0]
							copy(row[3:], []string{last.Id, last.Kind, runState(last), stamp(last.Started)})
						}
						t.row(row...)
					}
					t.flush()
					for _, p := range r.Plans {
						for _, problem := range p.Problems {
							fmt.Fprintf(w, "warning: plan %s: %s\n", p.Name, oneLine(problem))
						}
					}
				})
		}),
	}
}

func planShowCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "print a recovery plan and list its runs", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).GetPlan, &adminv1.GetPlanRequest{Name: args[0]},
				func(w io.Writer, r *adminv1.GetPlanResponse) {
					p := r.Plan
					fmt.Fprintf(w, "# version %d, stored by %s, %s\n", p.Version, events.Name(p.By), stamp(p.At))
					fmt.Fprint(verbatim(w), string(p.Text))
					if len(p.Runs) == 0 {
						return
					}
					fmt.Fprintln(w)
					t := newTable(w, "RUN", "VERSION", "KIND", "DIRECTION", "STATE", "DONE", "FAILED", "STARTED", "BY")
					for _, x := range p.Runs {
						t.row(x.Id, number(x.Version), x.Kind, x.Direction, runState(x), fmt.Sprintf("%d/%d", x.Done, x.Total), number(uint64(x.Failed)), stamp(x.Started), events.Name(x.By))
					}
					t.flush()
				})
		}),
	}
}

func planDeleteCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Aliases: []string{"delete"}, Short: "remove a recovery plan and the records of its runs, unless a run has not ended", Args: args("NAME"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DeletePlan, &adminv1.DeletePlanRequest{Name: args[0]},
				func(w io.Writer, r *adminv1.DeletePlanResponse) { fmt.Fprintf(w, "plan %s is deleted\n", args[0]) })
		}),
	}
}
