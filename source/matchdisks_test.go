package source

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/ship"
)

var secondEpoch = redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 9}}

func resyncWith(disks ...redoubt.Disk) ship.Welcome {
	return ship.Welcome{Epoch: 2, Lineage: secondEpoch, Writer: "source/host1", Compare: redoubt.Position{Epoch: 1, LSN: 9}, Disks: disks, NextDisk: 7}
}

// The host was restored from a snapshot from before d1 was grown, b was added and old was removed.
func TestResyncMatchesTheDisks(t *testing.T) {
	cfg := nbdConfig(t, "")
	addDisk(t, &cfg, "old", 1<<20)
	h, g := openOne(t, cfg)
	grown, added := redoubt.Disk{ID: 1, Name: "d1", Size: 3 << 20}, redoubt.Disk{ID: 3, Name: "b", Size: 1 << 20}
	if err := g.writer().resynchronise(t.Context(), resyncWith(grown, added)); err != nil {
		t.Fatal(err)
	}
	if err := g.disks.Volumes()[0].Write(make([]byte, 512), grown.Size-512, true); err != nil {
		t.Errorf("the new range cannot be used: %v", err)
	}
	closeHost(t, h)
	h, g = openOne(t, cfg)
	defer closeHost(t, h)
	id := g.authority.identity()
	if !slices.Equal(id.members(), []redoubt.Disk{grown}) || !slices.Equal(id.Gone, []redoubt.Disk{added}) ||
		!slices.Equal(id.Leaving, []redoubt.DiskID{3}) || !slices.Equal(id.Joining, []redoubt.DiskID{2}) || id.Next != 7 {
		t.Errorf("%+v", id)
	}
}

// After the restore a new disk got the number that another one has at the secondary.
func TestResyncRenumbersANewDisk(t *testing.T) {
	cfg := nbdConfig(t, "")
	addDisk(t, &cfg, "new", 1<<20)
	h, g := openOne(t, cfg)
	w := resyncWith(g.Disks()[0], redoubt.Disk{ID: 2, Name: "b", Size: 1 << 20})
	data := bytes.Repeat([]byte{9}, 512)
	if err := g.disks.Volumes()[1].Write(data, 0, true); err != nil {
		t.Fatal(err)
	}
	if err := g.writer().resynchronise(t.Context(), w); err == nil || !strings.Contains(redoubt.Hint(g.Blocked()), "restart") {
		t.Fatalf("%v; blocked by %v", err, g.Blocked())
	}
	closeHost(t, h)
	h, g = openOne(t, cfg)
	defer closeHost(t, h)
	got := make([]byte, 512)
	if err := errors.Join(g.writer().resynchronise(t.Context(), w), g.Blocked(), g.disks.ReadCurrent(7, got, 0)); err != nil || !bytes.Equal(got, data) {
		t.Errorf("disks %v: %v", g.Disks(), err)
	}
}

// fence tells a host that a master target has production, of a group with that UUID.
func fence(t *testing.T, g *Group, uuid string) {
	t.Helper()
	if err := g.fenced().enter(ship.Welcome{Epoch: 2, Lineage: secondEpoch, Writer: "target/t1", UUID: uuid}); err != nil {
		t.Fatal(err)
	}
}

// offerReverse asks for a reverse stream of these disks.
func offerReverse(g *Group, disks ...redoubt.Disk) error {
	_, stream, err := g.replica().open(pki.Identity{Role: pki.RoleTarget, Name: "t1"}, ship.Hello{Epoch: 2, Lineage: secondEpoch, Disks: disks})
	if stream != nil {
		stream.Close()
	}
	return err
}

func TestAReinstalledHostIsRenumbered(t *testing.T) {
	there := []redoubt.Disk{{ID: 1, Name: "d2", Size: 1 << 20}, {ID: 2, Name: "d1", Size: 2 << 20}}
	for _, written := range []bool{false, true} {
		cfg := nbdConfig(t, "")
		addDisk(t, &cfg, "d2", 1<<20)
		h, g := openOne(t, cfg)
		if written {
			if err := g.disks.Volumes()[0].Write(make([]byte, 512), 0, true); err != nil {
				t.Fatal(err)
			}
		}
		fence(t, g, "earlier")
		if err := offerReverse(g, there...); !errors.Is(err, redoubt.ErrState) {
			t.Fatalf("a stream that would write to the wrong disks: %v", err)
		}
		closeHost(t, h)
		h, g = openOne(t, cfg)
		if confirmation := filepath.Join(g.folder(), renumberFile); written {
			if !strings.Contains(redoubt.Hint(g.Blocked()), confirmation) || g.journal.Head().LSN == 0 {
				t.Fatalf("writes were given up unasked; blocked by %v", g.Blocked())
			}
			if err := os.WriteFile(confirmation, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			closeHost(t, h)
			h, g = openOne(t, cfg)
		}
		if r := g.Role(); r.Mode != ModeFenced || !r.Unrelated || g.disks.ReadOnly() == nil {
			t.Errorf("after the renumbering: %+v", r)
		}
		got := make([]byte, 512)
		if err := errors.Join(offerReverse(g, there...), g.Blocked(), g.disks.ReadCurrent(1, got, 0)); err != nil || got[0] != 7 || !slices.Equal(g.Disks(), there) {
			t.Errorf("disks %v, disk 1 holds %d: %v", g.Disks(), got[0], err)
		}
		closeHost(t, h)
	}
}

func TestARefusalOfReverseNamesAllDisks(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer closeHost(t, h)
	fence(t, g, "")
	here := g.Disks()[0]
	if err := offerReverse(g, here, redoubt.Disk{ID: 2, Name: "b", Size: 512}, redoubt.Disk{ID: 3, Name: "c", Size: 512}); err == nil {
		t.Fatal("the stream was accepted")
	}
	if err := g.Blocked(); err == nil || !strings.Contains(err.Error(), "disk b and disk c") {
		t.Errorf("blocked by %v", err)
	}
	if err := errors.Join(offerReverse(g, here), g.Blocked()); err != nil {
		t.Error(err)
	}
}
