// Package placement chooses the nodes that serve groups after a failover, and estimates what each needs
// for them. docs/plan/sizing.md explains the figures.
package placement

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

const (
	// A production's journal may take a part of its file system, within bounds.
	journalPart  = 8
	leastJournal = 64 << 20
	mostJournal  = 4 << 30
	// groupSpace is what a production needs beside the writes in its journal.
	groupSpace = 32 << 20
	// nodeSpace must stay free for the node to store shards.
	nodeSpace = 256 << 20

	nodeMemory   = 256 << 20
	groupMemory  = 48 << 20
	memoryPerGiB = 96 << 10 // of a disk: which blocks are where, and which were written

	// groupWeight is how many bytes of disks cost a node as much as one more group does.
	groupWeight = 1 << 30
	// homeSlack is how far beyond its share a node may be loaded with the groups that it owns.
	homeSlack = 1.1
)

// JournalMax returns the most bytes that a production's journal takes of a file system of that size.
func JournalMax(fileSystem uint64) uint64 {
	return min(max(fileSystem/journalPart, leastJournal), mostJournal)
}

// Group is a group that needs a node.
type Group struct {
	ID      redoubt.GroupID
	Bytes   uint64         // of its disks
	Hydrate bool           // all of its disks are to be copied to the node
	Served  bool           // by Node already, whose free space shows what it takes
	Node    redoubt.NodeID // if it is not empty, there is no choice
	Home    redoubt.NodeID // is preferred, because it has the group's index and checksums
}

// Node is a node that can serve groups. Sizes are in bytes.
type Node struct {
	ID         redoubt.NodeID
	Free, Size uint64 // of its file system
	Memory     uint64 // 0 if unknown

	// Place sets these.
	Groups                               int
	DiskBytes, SpaceNeeded, MemoryNeeded uint64
}

// HasSpace reports whether the node's free space suffices for its groups.
func (n *Node) HasSpace() bool { return n.SpaceNeeded <= n.Free }

// HasMemory reports whether the node's memory is not known to be too small for its groups.
func (n *Node) HasMemory() bool { return n.Memory == 0 || n.MemoryNeeded <= n.Memory }

// with returns the node as it is with one more group.
func (n Node) with(g Group) Node {
	n.Groups, n.DiskBytes = n.Groups+1, n.DiskBytes+g.Bytes
	n.SpaceNeeded = max(n.SpaceNeeded, nodeSpace)
	switch journal := groupSpace + min(g.Bytes, JournalMax(n.Size)); {
	case g.Served:
	case g.Hydrate:
		n.SpaceNeeded += journal + g.Bytes
	default:
		n.SpaceNeeded += journal
	}
	n.MemoryNeeded = max(n.MemoryNeeded, nodeMemory) + groupMemory + g.Bytes>>30*memoryPerGiB
	return n
}

// load is the node's groups for each byte that it has free.
func (n *Node) load() float64 {
	return float64(n.DiskBytes+uint64(n.Groups)*groupWeight) / float64(n.Free+1)
}

// Place chooses a node for each group, and adds the groups to the nodes. The largest come first. A
// group stays at home while that node has no more than its share, which follows from its free space.
// It goes to a node where it does not fit only if it fits nowhere.
func Place(groups []Group, nodes []Node) map[redoubt.GroupID]redoubt.NodeID {
	site := Node{Groups: len(groups)}
	for _, n := range nodes {
		site.Free += n.Free
	}
	placed := map[redoubt.GroupID]redoubt.NodeID{}
	var open []Group
	for _, g := range groups {
		if site.DiskBytes += g.Bytes; g.Node == "" {
			open = append(open, g)
			continue
		}
		placed[g.ID] = g.Node
		if i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == g.Node }); i >= 0 {
			nodes[i] = nodes[i].with(g)
		}
	}
	slices.SortStableFunc(open, func(a, b Group) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, g := range open {
		if i := choose(g, nodes, homeSlack*site.load()); i >= 0 {
			placed[g.ID], nodes[i] = nodes[i].ID, nodes[i].with(g)
		}
	}
	return placed
}

// choose returns the index of the best node, or -1 if there is none.
func choose(g Group, nodes []Node, share float64) int {
	best, bestFits, bestLoad := -1, false, 0.0
	for i := range nodes {
		n := nodes[i].with(g)
		fits, load := n.HasSpace() && n.HasMemory(), n.load()
		if n.ID == g.Home && fits && (load <= share || n.Groups == 1) {
			return i
		}
		if best < 0 || fits && !bestFits || fits == bestFits && load < bestLoad {
			best, bestFits, bestLoad = i, fits, load
		}
	}
	return best
}
