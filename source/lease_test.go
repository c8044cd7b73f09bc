package source

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A writer with a lease writes only while the lease lasts, begins without one,
// and goes on when it is granted again.
func TestLease(t *testing.T) {
	var mu sync.Mutex
	now := time.Now()
	cfg := nbdConfig(t, "")
	cfg.Now = func() time.Time {
		mu.Lock()
		defer mu.Unlock()
		return now
	}
	pass := func(d time.Duration) {
		mu.Lock()
		now = now.Add(d)
		mu.Unlock()
	}
	cfg.Dial = func(context.Context, string) (net.Conn, error) { return nil, errors.New("no way there") }
	cfg.Groups[0].Lease = time.Minute
	h, g := openOne(t, cfg)
	defer h.Close()
	ctx := t.Context()
	write := func(want error) {
		t.Helper()
		if err := g.disks.Volumes()[0].Write(make([]byte, 4096), 0, false); !errors.Is(err, want) {
			t.Fatalf("a write: %v, want %v", err, want)
		}
	}
	grant := func() {
		g.contact.keepWelcome(ship.Welcome{})
		g.lease.begin()
		g.authority.mu.Lock()
		g.authority.expired = true // as it was: apply is what lets go
		g.authority.mu.Unlock()
		g.lease.apply(ctx)
	}
	write(redoubt.ErrReadOnly)
	g.lease.ask(ctx, now, g.cfg.Lease) // nobody answers
	write(redoubt.ErrReadOnly)
	if redoubt.Hint(g.disks.ReadOnly()) == "" {
		t.Error("no hint")
	}
	grant()
	write(nil)
	pass(48 * time.Second) // of 60, less a tenth and what a question may last
	g.lease.apply(ctx)
	write(nil)
	pass(2 * time.Second)
	g.lease.apply(ctx)
	write(redoubt.ErrReadOnly)
	grant()
	write(nil)
	pass(2 * time.Minute) // the host stood still: nobody has looked
	write(redoubt.ErrReadOnly)
	grant()
	write(nil)
	r := g.Role()
	r.Mode = ModeFenced
	if err := g.authority.setRole(r); err != nil {
		t.Fatal(err)
	}
	if err := g.authority.mayWrite(); !errors.Is(err, redoubt.ErrFenced) {
		t.Errorf("a fence under a lease: %v", err)
	}
}

// Who has no secondary any more writes on after what the refused write advises.
func TestLeaseWithoutASecondary(t *testing.T) {
	cfg := nbdConfig(t, "")
	cfg.Groups[0].Lease = time.Minute
	h, g := openOne(t, cfg)
	defer h.Close()
	alone := strings.Contains(redoubt.Hint(g.disks.ReadOnly()), "group unprotect --alone g ")
	if _, err := g.Operate(t.Context(), ship.AskUnprotect, "ann", "", alone); err != nil {
		t.Fatal(err)
	}
	g.lease.apply(t.Context())
	if err := g.disks.Volumes()[0].Write(make([]byte, 4096), 0, false); err != nil {
		t.Error(err)
	}
}
