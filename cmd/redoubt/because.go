package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// causeWithin bounds the question for a cause.
const causeWithin = 2 * time.Second

// because adds to the error of a call that took too long, or did not get through, what
// the node says is critically wrong with it: no majority, an ended certificate, no room.
func because(ctx context.Context, c *admin.Client, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, redoubt.ErrUnavailable) || errors.Is(ctx.Err(), context.Canceled) {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), causeWithin)
	defer cancel()
	st, serr := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if serr != nil {
		return err
	}
	var why []string
	hint := redoubt.Hint(err)
	for _, r := range st.GetNode().GetHealth().GetReasons() {
		if r.GetLevel() == admin.HealthCritical && r.GetReportedBy() == "" {
			why = append(why, r.GetText()+" ("+r.GetHint()+")")
			if r.GetHint() == hint {
				hint = ""
			}
		}
	}
	if len(why) == 0 {
		return err
	}
	if hint != "" {
		why = append(why, hint)
	}
	out := redoubt.Error{Op: "get an answer from", Object: st.GetNode().GetName(), Err: err}
	if e, ok := err.(*redoubt.Error); ok { // the outermost hint is the one that is shown
		out = *e
	}
	out.Hint = strings.Join(why, "; ")
	return &out
}
