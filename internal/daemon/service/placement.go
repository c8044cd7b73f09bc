package service

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/placement"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/plan"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// place chooses nodes for the groups of a plan's steps. The nodes' totals include the groups that
// they serve already.
func (t *Target) place(steps []plan.Step) (map[redoubt.GroupID]redoubt.NodeID, []placement.Node) {
	wanted := map[redoubt.GroupID]plan.Step{}
	for _, s := range steps {
		if s.Type == catalog.TaskGroup {
			wanted[redoubt.GroupID(s.Group.Name)] = s
		}
	}
	return t.placeGroups(func(g *catalog.Group) (node string, hydrate, ok bool) {
		s, ok := wanted[g.ID]
		return s.Node, ok && s.Group.Hydrate, ok
	})
}

func (t *Target) placeGroups(wanted func(*catalog.Group) (node string, hydrate, ok bool)) (map[redoubt.GroupID]redoubt.NodeID, []placement.Node) {
	c := t.Node.Catalog()
	var groups []placement.Group
	for _, g := range c.Groups() {
		node, hydrate, ok := wanted(&g)
		at, served := states.Writer(g.Writer).Node()
		if served {
			node = at
		} else if !ok {
			continue
		}
		p := placement.Group{ID: g.ID, Hydrate: hydrate, Served: served, Node: redoubt.NodeID(node), Home: g.Owner}
		for _, d := range g.Disks {
			p.Bytes += d.Size
		}
		groups = append(groups, p)
	}
	var nodes []placement.Node
	for _, n := range c.Nodes() {
		room, known := t.Store.Peers().Room(n.ID)
		full := room.Level == segment.RoomNone.String() // Such a node is listed for what it lacks.
		works := t.Node.Alive(n.ID) && (full || t.Node.Sound(n.ID) && t.Store.Failed(n.ID) == "")
		if known && works && n.State == catalog.NodeActive {
			nodes = append(nodes, placement.Node{ID: n.ID, Free: room.Free + room.Spare, Size: room.Size, Memory: room.Memory})
		}
	}
	return placement.Place(groups, nodes), nodes
}

// Place implements plan.Placer.
func (p planSite) Place(steps []plan.Step) map[redoubt.GroupID]redoubt.NodeID {
	placed, _ := p.target.place(steps)
	return placed
}

// shortage says what a node lacks for its groups, or returns "".
func shortage(n placement.Node) string {
	switch {
	case !n.HasSpace():
		return fmt.Sprintf("node %s would need %s of space for its groups, and has %s free", n.ID, admin.FormatSize(n.SpaceNeeded), admin.FormatSize(n.Free))
	case !n.HasMemory():
		return fmt.Sprintf("node %s would need %s of memory for its groups, and has %s", n.ID, admin.FormatSize(n.MemoryNeeded), admin.FormatSize(n.Memory))
	}
	return ""
}

// failoverRoom warns if the nodes could not serve all protected groups at once.
func (t *Target) failoverRoom() []health.Reason {
	waiting := false
	_, nodes := t.placeGroups(func(g *catalog.Group) (string, bool, bool) {
		protected := g.State != catalog.StateUnprotected
		waiting = waiting || protected && states.Writer(g.Writer).IsHost()
		return "", false, protected
	})
	if i := slices.IndexFunc(nodes, func(n placement.Node) bool { return shortage(n) != "" }); i >= 0 && waiting {
		return []health.Reason{health.NoFailoverRoom.New(shortage(nodes[i]))}
	}
	return nil
}
