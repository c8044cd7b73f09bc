package source

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

// A node that was removed, or never let in, gets no hashes of a fenced source's disks.
func TestOnlyMembersCompare(t *testing.T) {
	cfg := nbdConfig(t, "")
	asTarget(t, &cfg, func(h ship.Hello) ship.Welcome {
		return ship.Welcome{Epoch: h.Epoch, Lineage: h.Lineage, Nodes: []string{"t1"}}
	})
	h, g := openOne(t, cfg)
	defer h.Close()
	if err := g.fenced().enter(fencedBy(g)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]error{"t1": nil, "spare": redoubt.ErrDenied} {
		_, err := h.Comparisons().OpenImage(t.Context(), pki.Identity{Role: pki.RoleTarget, Name: name}, compare.Ask{Group: g.cfg.Name, UUID: g.authority.uuid()})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", name, err, want)
		}
	}
}
