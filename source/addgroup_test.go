package source

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// A host that has nothing left of a group that has failed over gets it back with the same
// disks only, and takes no write meanwhile.
func TestAGroupThatIsMadeAgainIsFenced(t *testing.T) {
	cfg := nbdConfig(t, "")
	gc := cfg.Groups[0]
	cfg.Groups = nil
	asTarget(t, &cfg, func(ship.Hello) ship.Welcome {
		return ship.Welcome{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 9}}, Writer: "target/t1", UUID: "earlier",
			Disks: []redoubt.Disk{{ID: 1, Name: "d1", Size: 1 << 20}}}
	})
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	other := gc
	other.Disks = []DiskConfig{{Name: "other", Path: gc.Disks[0].Path}}
	if _, err := h.Vet(t.Context(), &other); !errors.Is(err, redoubt.ErrExists) {
		t.Errorf("with another disk: %v", err)
	}
	if _, err := h.Vet(t.Context(), &gc); err != nil {
		t.Fatal(err)
	}
	if err := h.Add(gc, func(*Group) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if g := h.Groups()[0]; g.Role().Mode != ModeFenced || g.disks.ReadOnly() == nil {
		t.Errorf("it takes writes: %+v", g.Role())
	}
}
