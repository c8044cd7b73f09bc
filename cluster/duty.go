package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// duty is what the leader does by itself, until Close: it replaces owners that
// are silent or cannot store, and lets all nodes compare the checksums of their
// logs.
func (n *Node) duty() {
	checkpoint := n.o.Now()
	for range uptime.Aligned(n.ctx, n.o.Timeouts.Ping) {
		if !n.IsLeader() {
			checkpoint = n.o.Now()
			continue
		}
		n.replaceOwners()
		if n.o.Now().Sub(checkpoint) >= n.o.Timeouts.Checkpoint {
			checkpoint = n.o.Now()
			n.raft.Apply(catalog.EncodeEnvelope(catalog.Envelope{}), n.o.Timeouts.Attempt) // lost with the leader: the next one makes its own
		}
	}
}

// ownerParallel is how many changes of owner are under way at once: they share
// a commit then.
const ownerParallel = 32

// replaceOwners gives the groups of owners that are silent, leave, or cannot
// store, to nodes that can, and evens out, gently.
func (n *Node) replaceOwners() {
	changes := n.ownerChanges()
	if len(changes) == 0 {
		return
	}
	var wg sync.WaitGroup
	slots := make(chan struct{}, ownerParallel)
	for _, c := range changes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(n.ctx, n.o.Timeouts.Attempt)
			defer cancel()
			if _, err := n.Propose(ctx, c); err != nil {
				n.o.Logger.Warn("cannot change the group's owner node", "group", c.Group, "node", c.Node, "error", err)
				return
			}
			n.o.Logger.Info("the group has a new owner node", "group", c.Group, "node", c.Node)
		})
	}
	wg.Wait()
}

// ownerChanges says which groups need which new owner now.
func (n *Node) ownerChanges() []catalog.SetOwner {
	cannotOwn := func(id redoubt.NodeID) bool { // An exhausted node accepts no connection from a host or a new leader.
		return n.broken(id) != "" || n.Exhausted(id)
	}
	may, lost := fitness(n.catalog.Members(), n.Alive, n.steady, cannotOwn)
	now := n.o.Now()
	gentle := now.Sub(n.rebalanced) >= n.o.Timeouts.Rebalance
	changes := assignOwners(n.catalog.Groups(), may, lost, gentle)
	if gentle && len(changes) > 0 {
		n.rebalanced = now
	}
	return changes
}

// fitness says which nodes may be given groups, and which must lose theirs: those
// that leave, are silent, or cannot store. Where no node can store, that counts
// for nothing: such an owner is better than none.
func fitness(members []catalog.Member, alive, steady, broken func(redoubt.NodeID) bool) (may, lost map[redoubt.NodeID]bool) {
	may, lost = map[redoubt.NodeID]bool{}, map[redoubt.NodeID]bool{}
	answers := func(m catalog.Member) bool { return m.State == catalog.NodeActive && alive(m.ID) }
	some := slices.ContainsFunc(members, func(m catalog.Member) bool { return answers(m) && !broken(m.ID) })
	for _, m := range members {
		cannot := some && broken(m.ID)
		may[m.ID] = answers(m) && !cannot
		lost[m.ID] = m.State != catalog.NodeActive || !steady(m.ID) || cannot
	}
	return may, lost
}

// assignOwners gives the groups of nodes that must not own any (lost) to those
// that may, spread evenly. If there are none such, and gentle is set, it moves
// one group from the node with the most to the one with the fewest: its stream is
// interrupted for a moment, so not more at once. Before that, it gives a group to the node that
// serves its production disks, so that their writes need not cross the network twice.
func assignOwners(groups []catalog.Group, may, lost map[redoubt.NodeID]bool, gentle bool) []catalog.SetOwner {
	load := map[redoubt.NodeID]int{}
	for i := range groups {
		load[groups[i].Owner]++
	}
	var ids []redoubt.NodeID
	for _, id := range slices.Sorted(maps.Keys(may)) {
		if may[id] {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	byLoad := func(a, b redoubt.NodeID) int { return cmp.Compare(load[a], load[b]) }
	var changes []catalog.SetOwner
	server := func(g *catalog.Group) (redoubt.NodeID, bool) {
		id, failedOver := strings.CutPrefix(g.Writer, catalog.TargetWriter(""))
		return redoubt.NodeID(id), failedOver && may[redoubt.NodeID(id)] && !lost[redoubt.NodeID(id)]
	}
	for i := range groups {
		g := &groups[i]
		to, serves := server(g)
		if follows := gentle && serves && to != g.Owner; follows || lost[g.Owner] {
			if !serves {
				to = slices.MinFunc(ids, byLoad)
			}
			load[to]++
			changes = append(changes, catalog.SetOwner{Group: g.ID, Node: to, Term: g.OwnerTerm})
		}
	}
	if len(changes) > 0 || !gentle {
		return changes
	}
	to := slices.MinFunc(ids, byLoad)
	slices.SortStableFunc(ids, func(a, b redoubt.NodeID) int { return byLoad(b, a) })
	for _, from := range ids {
		movable := func(g catalog.Group) bool { return g.Owner == from && g.Writer != catalog.TargetWriter(from) }
		if i := slices.IndexFunc(groups, movable); i >= 0 && load[from]-load[to] >= 2 {
			return []catalog.SetOwner{{Group: groups[i].ID, Node: to, Term: groups[i].OwnerTerm}}
		}
	}
	return nil
}
