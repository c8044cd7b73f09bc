package service

// The arguments of a plan's scripts may be secrets. Only those who could change them see them, and
// the event log never gets them.

import (
	"context"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/plan"
)

func seesArguments(ctx context.Context) bool {
	p, _ := admin.PeerFrom(ctx)
	return p.Local || p.Role == pki.RoleOperator || p.Role == pki.RoleTarget
}

// planTextFor returns the text of a plan as the caller may see it.
func planTextFor(ctx context.Context, text []byte) []byte {
	if seesArguments(ctx) {
		return text
	}
	return plan.HideArguments(text)
}

// hideOutput removes the output of a script that has arguments, because it may repeat them. Versions
// up to 0.6.0 also put its last line into the hint.
func hideOutput(ctx context.Context, step plan.Step, info *adminv1.PlanStep) {
	hasArguments := step.Action != nil && len(step.Action.Args) > 0
	if hasArguments && info.Output != "" && !seesArguments(ctx) {
		info.Output, info.OutputBytes, info.OutputSha256, info.Hint = plan.Hidden, 0, "", ""
	}
}

// hideLoggedArguments hides the arguments that versions up to 0.6.0 have recorded in an event. Such an
// event then no longer matches its hash.
func hideLoggedArguments(ctx context.Context, e *adminv1.Event) {
	if changesPlan := e.Action == "PutPlan" || e.Action == "DeletePlan"; !changesPlan || seesArguments(ctx) {
		return
	}
	for _, value := range []*string{&e.OldValue, &e.NewValue} {
		if plan.MayShowArguments(*value) {
			*value = plan.Hidden
		}
	}
}
