package source

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/states"
)

// A relay could deliver damage after the host is lost, so the sender must not get it while the
// secondary site cannot be warned.
func TestDamageWaitsForItsWarning(t *testing.T) {
	const offset = 8192 // where overwrite writes
	b := newLossBed(t)
	b.cfg.DialCompare = func(context.Context, string) (net.Conn, error) { return nil, redoubt.ErrUnavailable }
	b.live(func(g *Group) {
		block := make([]byte, 4096)
		block[0] = 'a'
		b.must(g.disks.Volumes()[0].Write(block, offset, true))
		b.must(g.secondary().GiveUp(g.journal.Head().LSN))
	})
	for _, want := range []error{nil, redoubt.ErrUnavailable} {
		b.live(func(g *Group) {
			id := g.authority.identity().Disks[0].ID
			g.dropped.Narrow(id, nil) // as a catch-up does first
			disks := &replicatedDisks{verifier: g.verify, ctx: t.Context()}
			if err := disks.ReadCurrent(id, make([]byte, 4096), offset); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
		b.must(overwrite(b.image()))
	}
}

func TestChangeDuringAResyncIsPossibleDamage(t *testing.T) {
	b := newLossBed(t)
	b.live(func(g *Group) {
		b.must(g.putState(copyKey, copyState{Resync: &resyncState{Epoch: 1, Base: redoubt.Position{Epoch: 1, LSN: 5}}}))
		b.must(errors.Join(overwrite(b.image()), g.interference.inspect()))
		if got := g.verify.status().Suspicion; !states.IsDamage(got) || states.LastUndamaged(got) != "1:5" {
			t.Errorf("suspicion %q", got)
		}
	})
}
