package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/policy"
)

func TestPolicyLocksAndNeverUnlocks(t *testing.T) {
	b := newBed(t)
	b.create()
	b.report("h", "gold")
	for _, step := range []struct {
		period, want string
		state        policy.State
		unlock       error
	}{
		{"14d", "1m=1h,1h=14d", policy.Applied, redoubt.ErrState},
		{"7d", "1m=1h,1h=14d", policy.Deviation, nil},
		{"365d", "1m=1h,1h=14d", policy.Failed, nil},
		{"20d", "1m=1h,1h=20d", policy.Applied, redoubt.ErrState},
	} {
		b.must(b.put("name: gold\nmatch: {groups: {tier: gold}}\nretention: every=1h,1h=30d,bookmarks=0s\nretention_lock: "+step.period, Order{Shorten: true}))
		b.must(errors.Join(b.s.settle(t.Context()), b.s.settle(t.Context())))
		e, err := b.s.Explain(t.Context(), "g")
		b.must(err)
		x := e.Settings[slices.IndexFunc(e.Settings, func(x policy.Setting) bool { return x.Key == policy.KeyRetentionLock })]
		if l, _ := b.node.Catalog().Lock("g"); l.Policy() != step.want || x.State != step.state {
			t.Errorf("after %s the lock is %q and %s (%s), want %q and %s", step.period, l.Policy(), x.State, x.Note, step.want, step.state)
		}
		b.is(b.s.AllowUnlock(t.Context(), "g"), step.unlock)
	}
}
