package bell

import (
	"context"
	"testing"
	"time"
)

func TestBell(t *testing.T) {
	b := New()
	b.Ring()
	b.Ring()
	ctx, cancel := context.WithCancel(t.Context())
	if !b.Wait(ctx, nil) || len(b) != 0 {
		t.Error("two rings must wake exactly once")
	}
	if !b.Wait(ctx, time.After(0)) {
		t.Error("a tick must wake")
	}
	if cancel(); b.Wait(ctx, nil) {
		t.Error("Wait ignored the end of the context")
	}
}
