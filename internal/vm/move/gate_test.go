package move

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func TestGateBlocksUntilEveryOwnerAllows(t *testing.T) {
	cfg := &config.Config{DataDir: t.TempDir()}
	gate := NewGate(cfg, nil, slog.New(slog.DiscardHandler))
	after := func(changed error, uuid, want string) {
		t.Helper()
		got, err := Guard{Records: recordsOf(cfg)}.Refusal(t.Context(), "<domain><uuid>"+uuid+"</uuid></domain>")
		if changed != nil || err != nil || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q (%v, %v), want %q", got, changed, err, want)
		}
	}
	after(gate.Allow("a", "u1"), "u1", "")
	after(gate.Block("a", "u1", "first"), "u1", "first")
	after(gate.Block("b", "u1", "second"), "u2", "")
	after(gate.Allow("a", "u1"), "u1", "second")
	after(gate.Forget("b", "u1"), "u1", "")
}

// sharedFence is the fence of one VM, which all nodes of a cluster share.
type sharedFence struct {
	on  bool
	err error
}

func (f *sharedFence) Fence(_ context.Context, _ uuid.UUID, on bool) error {
	if f.err == nil {
		f.on = on
	}
	return f.err
}

func TestFenceOutlastsANodeThatHasNotHeardOfIt(t *testing.T) {
	ctx, vm, fence := t.Context(), uuid.NewString(), &sharedFence{}
	owner, other := &Gate{host: &Host{records: t.TempDir()}, fencer: fence}, &Gate{host: &Host{records: t.TempDir()}, fencer: fence}
	want := func(step string, on bool, errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); !errors.Is(err, fence.err) || fence.on != on {
			t.Fatalf("%s: fenced: %t, %v", step, fence.on, err)
		}
	}
	want("failover", true, other.Replace(ctx, "cluster", map[string]string{vm: "why"}))
	want("the owner boots", true, owner.Allow("g", vm), owner.Enforce(ctx, vm), owner.Replace(ctx, "unopened", nil))
	want("the site reports a cancellation", false, owner.Fence(ctx, vm, true))
	want("a block outranks the site", true, owner.Block("g", vm, "why"), owner.Fence(ctx, vm, true))
	fence.on = false
	want("unlocked by hand", true, owner.Enforce(ctx, vm))
	fence.err = errors.New("no quorum")
	want("the group is deleted", true, owner.Forget("g", vm), owner.Enforce(ctx, vm))
	fence.err = nil
	want("the daemon restarts", false, owner.Replace(ctx, "unopened", nil))
	fence.on = true
	want("the next failover", true, owner.Allow("g", vm), owner.Enforce(ctx, vm))
}
