package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// warn says on stderr what an operator may not have meant. It stands in the answer
// for scripts, too.
func (a *app) warn(warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(a.err, "warning: "+oneLine(w))
	}
}

// interactive reports whether there is a person to ask.
func (a *app) interactive() bool {
	_, ok := terminalOf(a.err)
	return ok && isTerminal(os.Stdin)
}

// meantUnplanned asks on a terminal whether production shall be taken from sources
// that answer; instead is the command that loses nothing. Scripts are told. That command is not
// suggested during a suspected attack, because it would keep the encrypted data.
func (a *app) meantUnplanned(ctx context.Context, instead string, groups ...string) error {
	var there []string
	advice := "to fail over without loss, run " + instead
	prompt := "To fail over without loss, run: " + instead
	for _, name := range groups {
		_, g, err := a.findGroup(ctx, name)
		if err != nil {
			return nil // the failover itself says what is wrong
		}
		if slices.ContainsFunc(g.GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.Code == health.MassEncryption.Code }) {
			advice = "ransomware may be encrypting group " + name + ", so isolate its host and use the recovery point latest-clean"
			prompt = "Warning: " + advice + "."
		}
		if writer, source := states.Writer(g.GetWriter()).Host(); source && g.GetLink().GetConnected() {
			there = append(there, fmt.Sprintf("host %s of group %s", writer, name))
		}
	}
	if len(there) == 0 {
		return nil
	}
	what := "hosts still connected to the secondary site: " + strings.Join(there, ", ") + ". An unplanned failover makes the host's disks read-only and may lose the latest writes"
	if !a.interactive() {
		a.warn([]string{what + "; " + advice})
		return nil
	}
	fmt.Fprintf(a.err, "%s.\n%s\nType unplanned to continue anyway: ", what, prompt)
	if readAnswer(ctx) == "unplanned" {
		return nil
	}
	return &redoubt.Error{Op: "fail over", Object: strings.Join(groups, ", "), Err: fmt.Errorf("the protected host is still connected, and the unplanned failover was not confirmed: %w", redoubt.ErrState), Hint: "nothing was changed; " + advice}
}
