package export

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file keeps the API of version 0.4.0, which passed the safety override in the context.
// Redoubt itself calls the methods that take Choices, and those never read it from there.

type allowUnreadableKey struct{}

// AllowUnreadable returns a context that sets Choices.AllowUnreadable for the methods that take no Choices.
//
// Deprecated: Pass Choices to FailoverWith and its siblings.
func AllowUnreadable(ctx context.Context, allow bool) context.Context {
	return context.WithValue(ctx, allowUnreadableKey{}, allow)
}

func choicesOf(ctx context.Context, hydrate bool) Choices {
	return Choices{AllowUnreadable: ctx.Value(allowUnreadableKey{}) == true, Hydrate: hydrate}
}

// CheckPoint is a short form of CheckPointWith.
func (pc *pointChecks) CheckPoint(ctx context.Context, g catalog.Group, at timeline.PointSpec, quick bool) (CheckedPoint, error) {
	return pc.CheckPointWith(ctx, g, at, quick, choicesOf(ctx, false))
}

// Test is a short form of TestWith.
func (tf *testFailovers) Test(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, hydrate bool) (*Instance, error) {
	return tf.TestWith(ctx, id, at, choicesOf(ctx, hydrate))
}

// LabelledTest is Test with Choices.Label.
func (tf *testFailovers) LabelledTest(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, hydrate bool, label string) (*Instance, error) {
	c := choicesOf(ctx, hydrate)
	c.Label = label
	return tf.TestWith(ctx, id, at, c)
}

// Failover is a short form of FailoverWith.
func (fo *failovers) Failover(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, hydrate bool) (*Instance, error) {
	return fo.FailoverWith(ctx, id, at, choicesOf(ctx, hydrate))
}

// Change is a short form of ChangeWith.
func (fo *failovers) Change(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec, hydrate bool) (*Instance, error) {
	return fo.ChangeWith(ctx, id, at, choicesOf(ctx, hydrate))
}

// Commit is a short form of CommitWith.
func (fo *failovers) Commit(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	return fo.CommitWith(ctx, id, choicesOf(ctx, false))
}

// Reverse is a short form of ReverseWith.
func (fb *failbacks) Reverse(ctx context.Context, id redoubt.GroupID) (Resync, error) {
	return fb.ReverseWith(ctx, id, choicesOf(ctx, false))
}
