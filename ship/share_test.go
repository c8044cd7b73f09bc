package ship

import (
	"context"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// Frames that one host has announced and does not send take its own share alone:
// its next one waits for it, and another host's does not.
func TestAnnouncedFramesTakeOnesOwnShare(t *testing.T) {
	all := shares{of: map[pki.Identity]*share{}}
	ctx, end := context.WithCancel(t.Context())
	defer end()
	join := func(name string) *bodies {
		return &bodies{ctx: ctx, share: all.enter(pki.Identity{Role: pki.RoleSource, Name: name})}
	}
	first := join("a")
	first.take(MaxDeltaSize)
	join("a").take(MaxDeltaSize)
	came := make(chan int, 3)
	go func() { came <- len(join("a").take(MaxDeltaSize)) }()
	if n := len(join("b").take(MaxDeltaSize)); n != MaxDeltaSize {
		t.Fatal(n)
	}
	select {
	case <-came:
		t.Fatal("a third frame of one host has memory")
	case <-time.After(50 * time.Millisecond): // only a fault is missed on a slow machine
	}
	first.done()
	if n := <-came; n != MaxDeltaSize {
		t.Fatal(n)
	}
	go func() { came <- len(join("a").take(MaxDeltaSize)) }()
	end() // nobody waits for a connection that is over
	<-came
	for range 4 {
		all.leave(pki.Identity{Role: pki.RoleSource, Name: "a"})
	}
	if len(all.of) != 1 {
		t.Errorf("%d hosts are remembered", len(all.of))
	}
}
