package admin

import (
	"fmt"
	"strings"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// ReverseInSync reports whether reverse replication is ready for a failback. It returns an error if
// there is no point in waiting for that. overdue says that the caller has had no report of its progress for too long.
func ReverseInSync(g *adminv1.Group, overdue bool) (bool, error) {
	fail := func(err error, hint string) (bool, error) {
		return false, &redoubt.Error{Op: "wait for reverse replication of", Object: g.GetId(), Err: err, Hint: hint}
	}
	switch r := g.GetReverse(); {
	case r.GetInSync():
		return true, nil
	case r.GetProof().GetProductionDamaged():
		return fail(fmt.Errorf("%s: %w", r.Proof.Error, redoubt.ErrCorrupt), r.Proof.Hint)
	case r != nil:
	case g.GetState() != states.ReverseReplicating:
		return fail(fmt.Errorf("reverse replication has stopped, and the group is now %s: %w", g.GetState(), redoubt.ErrState), "")
	case overdue:
		return fail(fmt.Errorf("%s, which serves the production disks, is not reporting its progress: %w", g.GetWriter(), redoubt.ErrUnavailable), "to find the cause, run redoubt status "+g.GetId())
	}
	return false, nil
}

// UnflushedWarnings returns the warning about the clients of Job.Unflushed, if there are any.
func UnflushedWarnings(clients []string) []string {
	if len(clients) == 0 {
		return nil
	}
	return []string{"data may have been lost in the caches of these clients, which could not be flushed completely: " + strings.Join(clients, "; ")}
}

// RollbackWarnings returns the warnings among the checks of a rollback, or the first failure.
func RollbackWarnings(group string, checked *adminv1.CheckFailoverResponse) (warnings []string, _ error) {
	for _, c := range checked.GetChecks() {
		switch c.Result {
		case states.CheckWarning:
			warnings = append(warnings, strings.TrimSuffix(c.Text+"; "+c.Hint, "; "))
		case states.CheckFailed:
			return nil, &redoubt.Error{Op: "roll back group", Object: group, Err: redoubt.NewRemoteError(c.Text, redoubt.ErrState), Hint: strings.TrimSuffix("nothing was changed; "+c.Hint, "; ")}
		}
	}
	return warnings, nil
}

// VMFailbackDone reports whether a failback through vCenter is over, and how it has ended. A failed
// one is over even if its cleanup waits for vCenter.
func VMFailbackDone(group string, f *adminv1.VMFailback) (bool, error) {
	text, hint := f.GetError(), f.GetHint()
	if f.GetCancelled() && text == "" {
		text = "the failback was cancelled"
	}
	switch {
	case f == nil:
		text = "the site no longer has a record of the failback"
	case f.Step == "finished" && text == "":
		return true, nil
	case f.Step == "finished":
	case f.Step == "restore" && text != "" && f.Problem != "":
		text += "; the node keeps trying to remove the rescue image: " + f.Problem
	default:
		return false, nil
	}
	return true, &redoubt.Error{Op: "complete the failback of", Object: group, Err: redoubt.NewRemoteError(text, redoubt.ErrState), Hint: hint}
}
