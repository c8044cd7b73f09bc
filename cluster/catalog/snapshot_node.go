package catalog

import "github.com/redoubt-dr/redoubt"

// member writes what recNode has no room for; nothing for a node without.
func (w *snapshotWriter) member(n NodeInfo) {
	bare := NodeInfo{ID: n.ID, Addr: n.Addr, Instance: n.Instance}
	if n != bare {
		w.record(recMember, func(cd *coder) { cd.nodeID(&n.ID); cd.membership(&n) })
	}
}

func (cd *coder) membership(n *NodeInfo) {
	cd.str(&n.Domain, maxName, "domain")
	enum(cd, &n.State)
	cd.nodeID(&n.Successor)
	cd.bool(&n.Leave)
	cd.u64(&n.Changed)
	cd.u64(&n.Away)
	if n.State > NodeRemoved {
		cd.bad("a node record has an unknown state")
	}
}

func (s *state) loadMember(cd *coder) {
	n, ok := s.nodes[read(cd.nodeID)]
	if !ok {
		cd.bad("a node state record belongs to an unknown node")
	}
	cd.membership(&n)
	s.nodes[n.ID] = n
}

// moves writes the shards that are on their way; nothing if there are none.
func (w *snapshotWriter) moves(s *state) {
	if len(s.moves) > 0 {
		w.record(recMoves, func(cd *coder) { cd.moves(&s.moves) })
	}
}

func (cd *coder) moves(moves *map[shardKey]redoubt.NodeID) {
	sortedMap(cd, moves, compareShards, maxMoves, "number of moves", func(k *shardKey, to *redoubt.NodeID) {
		ref := k.ref()
		cd.shardRef(&ref)
		cd.nodeID(to)
		if cd.reading {
			*k = ref.key()
			if _, twice := (*moves)[*k]; twice {
				cd.bad("a shard move record is invalid")
			}
		}
	})
}
