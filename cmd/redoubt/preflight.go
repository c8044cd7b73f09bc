package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func dryRunChecksFlag(c *cobra.Command, on *bool) {
	c.Flags().BoolVar(on, "dry-run", false, "only run the checks and list their results; the exit code is 4 if one fails")
}

// checkFailover prints the checks that precede a failover or a failback, and fails if one does.
func (a *app) checkFailover(ctx context.Context, request *adminv1.CheckFailoverRequest) error {
	r, err := ask(ctx, a, (*admin.Client).CheckFailover, request)
	if err != nil {
		return err
	}
	if err := a.show(r, func(w io.Writer) { printFailoverChecks(w, r) }); err != nil || r.Ready {
		return err
	}
	var failed []string
	for _, c := range r.Checks {
		if c.Result == states.CheckFailed {
			failed = append(failed, c.Name)
		}
	}
	return &redoubt.Error{Op: "check the " + strings.ReplaceAll(request.Kind, "-", " ") + " of", Object: request.Group,
		Err: redoubt.NewRemoteError("the operation would be refused; failed checks: "+strings.Join(failed, ", "), redoubt.ErrState), Hint: "nothing was changed; the output above suggests a fix for each failed check"}
}

func printFailoverChecks(w io.Writer, r *adminv1.CheckFailoverResponse) {
	t := newTable(w, "CHECK", "RESULT", "DETAILS")
	for _, c := range r.Checks {
		t.row(c.Name, c.Result, c.Text)
	}
	t.flush()
	separator := "\n"
	for _, c := range r.Checks {
		if c.Hint != "" {
			fmt.Fprintf(w, "%s%s: %s\n", separator, c.Name, c.Hint)
			separator = ""
		}
	}
	if len(r.Consequences) > 0 {
		fmt.Fprintln(w, "\nconsequences:")
		printAcceptance(w, r.Consequences)
	}
	if r.Ready {
		fmt.Fprintln(w, "\nno check has failed; nothing was changed")
	}
}

// warnIfUnreachable has the site connect to the daemon of this host, and prints a warning if it
// cannot. A daemon or a site that is too old for the check is no reason to warn.
func (a *app) warnIfUnreachable(ctx context.Context) {
	_, _ = ask(ctx, a, (*admin.Client).CheckReachability, &adminv1.CheckReachabilityRequest{}) // ask prints the warnings
}
