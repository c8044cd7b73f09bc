package source

import (
	"errors"
	"slices"
	"sync/atomic"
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

func TestAGroupThatIsMadeAgainHasItsNumbers(t *testing.T) {
	there := []redoubt.Disk{{ID: 2, Name: "d2", Size: 1 << 20}, {ID: 5, Name: "d1", Size: 1 << 20}}
	for writer, mode := range map[string]Mode{"target/t1": ModeFenced, "source/host1": ModeWriter} {
		cfg := nbdConfig(t, "")
		gc := cfg.Groups[0]
		gc.Disks = append(gc.Disks, DiskConfig{Name: "d2", Path: nbdConfig(t, "").Groups[0].Disks[0].Path})
		cfg.Groups = nil
		asTarget(t, &cfg, func(ship.Hello) ship.Welcome {
			return ship.Welcome{Epoch: 2, Lineage: redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 9}}, Writer: writer, UUID: "earlier", Disks: there, NextDisk: 7}
		})
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { h.Close() })
		if _, err := h.Vet(t.Context(), &gc); err != nil {
			t.Fatal(err)
		}
		if err := h.Add(gc, func(*Group) error { return nil }); err != nil {
			t.Fatal(err)
		}
		g := h.Groups()[0]
		if id := g.authority.identity(); !slices.Equal(id.members(), there) || id.Next != 7 || g.Role().Mode != mode {
			t.Errorf("while %s writes: %s, %+v", writer, g.Role().Mode, id)
		}
	}
}

// Only the secondary site knows the numbers of an adopted group's disks, and it would refuse a group
// with other numbers. A new group needs no answer.
func TestAdoptionNeedsAnAnswerFromTheSite(t *testing.T) {
	cfg := nbdConfig(t, "")
	gc := cfg.Groups[0]
	cfg.Groups = nil
	there := []redoubt.Disk{{ID: 3, Name: "d1", Size: 1 << 20}}
	var up atomic.Bool
	asTarget(t, &cfg, func(ship.Hello) ship.Welcome {
		if !up.Load() {
			return ship.Welcome{}
		}
		return ship.Welcome{Epoch: 1, Lineage: redoubt.Lineage{{Epoch: 1}}, Writer: "source/host1", UUID: "earlier", Disks: there}
	})
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if _, err := h.Vet(t.Context(), &gc); err != nil {
		t.Fatalf("a new group while the site is down: %v", err)
	}
	gc.Adopted = true
	if _, err := h.Vet(t.Context(), &gc); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Fatalf("an adoption while the site is down: %v", err)
	}
	up.Store(true)
	if _, err := h.Vet(t.Context(), &gc); err != nil {
		t.Fatal(err)
	}
	if err := h.Add(gc, func(*Group) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if got := h.Groups()[0].Disks(); !slices.Equal(got, there) {
		t.Errorf("the disks are %v, want %v", got, there)
	}
}
