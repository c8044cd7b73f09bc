package placement

import (
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

const (
	gib = 1 << 30
	tib = 1 << 40
)

func threeNodes(free ...uint64) []Node {
	nodes := []Node{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	for i := range nodes {
		nodes[i].Free, nodes[i].Size, nodes[i].Memory = free[i], 8*tib, 16*gib
	}
	return nodes
}

func TestGroupsAreSpreadByFreeSpace(t *testing.T) {
	groups := []Group{{ID: "db", Bytes: 4 * tib, Home: "a"}}
	for i := range uint64(49) {
		groups = append(groups, Group{ID: redoubt.GroupID(fmt.Sprint(i)), Bytes: (i + 1) * 13 * gib, Home: "a"})
	}
	nodes := threeNodes(tib, tib, 2*tib)
	if placed := Place(groups, nodes); len(placed) != 50 || placed["db"] != "a" {
		t.Fatalf("placed %v", placed)
	}
	for _, n := range nodes {
		if share := float64(n.DiskBytes) / float64(n.Free); share < 4 || share > 5.5 || !n.HasSpace() || !n.HasMemory() {
			t.Errorf("%+v has %.1f times its free space, and the site 4.9", n, share)
		}
	}
}

func TestPlace(t *testing.T) {
	for name, c := range map[string]struct {
		group  Group
		change func(a *Node)
		want   redoubt.NodeID
		fits   bool
	}{
		"at home":                  {Group{Bytes: tib}, func(a *Node) { a.Free = 10 * gib }, "a", true},
		"no room for the journal":  {Group{Bytes: tib}, func(a *Node) { a.Free = 3 * gib }, "c", true},
		"no room for a whole copy": {Group{Bytes: tib, Hydrate: true}, func(*Node) {}, "c", true},
		"too little memory":        {Group{Bytes: 16 * tib}, func(a *Node) { a.Memory = gib }, "c", true},
		"unknown memory":           {Group{Bytes: 16 * tib}, func(a *Node) { a.Memory = 0 }, "a", true},
		"named by the plan":        {Group{Bytes: tib, Node: "a"}, func(a *Node) { a.Free = gib }, "a", false},
		"served already":           {Group{Bytes: tib, Node: "a", Served: true}, func(a *Node) { a.Free = gib }, "a", true},
		"fits nowhere":             {Group{Bytes: 4 * tib, Hydrate: true}, func(*Node) {}, "c", false},
	} {
		nodes := threeNodes(tib, tib, 2*tib)
		c.change(&nodes[0])
		c.group.ID, c.group.Home = "g", "a"
		got, fits := Place([]Group{c.group}, nodes)["g"], true
		for _, n := range nodes {
			fits = fits && n.HasSpace() && n.HasMemory()
		}
		if got != c.want || fits != c.fits {
			t.Errorf("%s: on node %s, fits: %t", name, got, fits)
		}
	}
}
