package admin

import (
	"context"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt/internal/base/effect"
)

// unchangedHeader is "true" in the answer to a call that found nothing to change, and in a refusal
// whose only cause is that.
const unchangedHeader = "Redoubt-Unchanged"

// reportEffect makes a call at the daemon, and adds unchangedHeader to its answer.
func reportEffect(ctx context.Context, req connect.AnyRequest, next connect.UnaryFunc) (connect.AnyResponse, error) {
	ctx, record := effect.Watch(ctx)
	resp, err := next(ctx, req)
	if err == nil && !record.Changed() {
		resp.Header().Set(unchangedHeader, "true")
	}
	return resp, err
}

// noteEffect passes what an answer says on to the caller's record.
func noteEffect(ctx context.Context, req connect.AnyRequest, resp connect.AnyResponse) {
	if req.Spec().IdempotencyLevel == connect.IdempotencyNoSideEffects {
		return
	}
	q, ok := req.Any().(interface{ GetDryRun() bool })
	dryRun := ok && q.GetDryRun()
	effect.Note(ctx, !dryRun && resp.Header().Get(unchangedHeader) != "true")
}
