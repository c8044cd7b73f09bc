package target

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// The host can be upgraded or reinstalled between the warning and its acceptance.
func TestDamageIsKeptUntilAccepted(t *testing.T) {
	s := newSite(t, 3)
	src := newSource(t, s, seeded.Rand(t))
	stop := src.run()
	src.copyAll()
	src.write(10)
	src.shipped()
	noErr(t, stopped(stop()))
	owner := s.owner(src.group)
	g, _ := owner.node.Catalog().Group(src.group)
	damage := trust.Status{State: trust.Damaged, After: redoubt.Position{Epoch: g.Epoch, LSN: g.Committed.LSN - 1}, Cause: "a loss"}
	warning, trusted := damage.String(), trust.Status{State: trust.Trusted}
	tell := func(told compare.Standing, wantKept, wantWarning string) {
		t.Helper()
		kept, err := owner.store.Comparisons().(compare.StandingStore).NoteStanding(t.Context(), pki.Identity{Role: pki.RoleSource, Name: g.Source}, g.ID, told)
		noErr(t, err)
		before, after := DamageWarning(owner.node.Catalog(), g.ID, damage.After), DamageWarning(owner.node.Catalog(), g.ID, g.Committed)
		if kept != wantKept || before != "" || after != wantWarning {
			t.Errorf("after %+v: kept %q; the warnings for the two points are %q and %q", told, kept, before, after)
		}
	}
	for _, sent := range []trust.Status{{}, damage} { // by version 0.3.0, and by this one
		tell(compare.Standing{Trust: sent, Suspicion: warning}, "", warning)
		tell(compare.Standing{Trust: trusted}, warning, warning)
		tell(compare.Standing{Trust: trusted, Accepted: warning}, "", "")
	}
}
