package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// A founder without a log founds the cluster only when all founders answer, and none
// has a log: one that is away could have the history that an empty folder here, such
// as a mount point without its file system, would be voted over. Until then it takes
// part in no election: see gate.

// recall says how far the node's log reaches, with the snapshots; 0 if it never took part.
// A founding that a crash cut off between Raft's first two writes counts for nothing.
func (n *Node) recall() (uint64, error) {
	bad := func(err error) (uint64, error) { return 0, fail("read raft store", n.o.Dir, err, "") }
	last, err := n.store.log.LastIndex()
	if err != nil || last > 0 {
		return last, err
	}
	snaps, err := n.store.snapshots.List()
	if err != nil {
		return bad(err)
	}
	if len(snaps) > 0 {
		return snaps[0].Index, nil
	}
	term, err := n.store.stable.GetUint64([]byte(keyTerm))
	if err != nil {
		return bad(err)
	}
	vote, err := n.store.stable.GetUint64([]byte(keyVoteTerm))
	if err != nil || term != 1 || vote != 0 {
		return 0, err
	}
	return 0, n.store.stable.SetUint64([]byte(keyTerm), 0)
}

// founders returns Raft's first configuration, if this node founds the cluster: without a log,
// and in the list of founders.
func (n *Node) founders() (c raft.Configuration, err error) {
	founds := false
	for _, p := range n.o.Bootstrap {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ID), Address: raft.ServerAddress(p.Addr)})
		if p.ID == n.o.ID {
			founds = true
			if p.Addr != n.o.Advertise {
				return c, invalid("create the cluster on node", string(n.o.ID), fmt.Sprintf("target.bootstrap lists this node at %s, but its advertise address is %s", p.Addr, n.o.Advertise))
			}
		}
	}
	if !founds {
		return raft.Configuration{}, nil // it joins: see register
	}
	return c, nil
}

// foundCluster waits for the other founders, and writes the founding members as
// the first log entry. All of them write the same, so it does not matter who is first.
func (n *Node) foundCluster(members raft.Configuration) {
	told, said := 0, n.o.Now()
	for n.ctx.Err() == nil {
		id, waits, err := mayFound(n.introduce(), n.askFounders())
		if err == nil && len(waits) == 0 {
			if err = n.raft.BootstrapCluster(members).Error(); err == nil {
				n.noteCluster(id)
				n.waits.Store(nil)
				n.openGate()
				n.o.Logger.Info("cluster created", "cluster", id, "founders", len(members.Servers))
				return
			}
			err = fail("create the cluster on node", string(n.o.ID), errors.Join(err, redoubt.ErrInvalid), "check the list of nodes in target.bootstrap")
		}
		if n.ctx.Err() != nil {
			return
		}
		if err != nil {
			n.fatal(err)
			return
		}
		text := strings.Join(waits, "; ")
		n.waits.Store(&text)
		if now := n.o.Now(); len(waits) != told || now.Sub(said) > time.Minute {
			n.o.Logger.Warn("waiting for all nodes in target.bootstrap before creating the cluster", "for", text,
				"hint", "if the cluster already exists, check that data_dir is correct and mounted; to create the cluster without a node, remove that node from target.bootstrap on the others")
			told, said = len(waits), now
		}
		n.sleep(n.o.Timeouts.Ping)
	}
}

// Founding says for whom this node waits to found the cluster; empty if it does not.
func (n *Node) Founding() string {
	if text := n.waits.Load(); text != nil {
		return *text
	}
	return ""
}

// founder is what another founder answered.
type founder struct {
	Peer
	greeting
	err error
}

func (n *Node) askFounders() []founder {
	var out []founder
	for _, p := range n.o.Bootstrap {
		if p.ID != n.o.ID {
			out = append(out, founder{Peer: p})
		}
	}
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() {
			f := &out[i]
			f.greeting, f.err = n.greet(n.ctx, netmux.At(f.Peer.ID, f.Peer.Addr))
		})
	}
	wg.Wait()
	return out
}

// founding is the last entry of a log in which nothing is but the founding.
const founding = 1

// mayFound judges the answers of the other founders for one that has no log, and
// returns who the cluster will be. It waits for those that are returned. An error says that
// there is a cluster that this node was or is no part of.
func mayFound(me greeting, others []founder) (id string, waits []string, err error) {
	blank, old := 1, slices.IndexFunc(others, func(f founder) bool { return f.err == nil && f.Last > founding })
	for _, f := range others {
		switch {
		case errors.Is(f.err, redoubt.ErrNotFound):
			waits = append(waits, fmt.Sprintf("node %s is starting", f.Peer.ID))
		case f.err != nil:
			waits = append(waits, fmt.Sprintf("node %s does not answer (%v)", f.Peer.ID, f.err))
		case f.You == standsMember:
			return "", nil, errWiped(me.ID, f.Peer.Addr)
		case f.You == standsStranger:
			return "", nil, errStranger(me.ID, f.Peer.Addr)
		case f.You == standsExpected:
			return f.Cluster, nil, nil // the others have founded it meanwhile
		case f.Last == 0:
			blank++
		}
	}
	switch {
	case len(waits) > 0:
		return "", waits, nil
	case old >= 0 && blank > (len(others)+1)/2: // nobody can be elected who could say more
		return "", nil, errWiped(me.ID, others[old].Peer.Addr)
	case old >= 0:
		return "", []string{fmt.Sprintf("node %s already has a Raft log, but has not found a leader yet", others[old].Peer.ID)}, nil
	}
	id = clusterOf(me, others)
	for _, f := range others {
		if f.Cluster != "" && f.Cluster != id {
			return "", nil, fail("create the cluster on node", string(me.ID), fmt.Errorf("a node's data directory has been replaced since node %s created the cluster: %w", f.Peer.ID, redoubt.ErrExists),
				"start again with an empty data_dir on all nodes in target.bootstrap")
		}
	}
	return id, nil, nil
}

// clusterOf makes the identity of a new cluster from the founders' instances, which are
// random: each of them comes to the same, whoever is first.
func clusterOf(me greeting, others []founder) string {
	all := []string{string(me.ID) + " " + me.Instance}
	for _, f := range others {
		all = append(all, string(f.greeting.ID)+" "+f.Instance)
	}
	slices.Sort(all)
	sum := sha256.Sum256([]byte(strings.Join(all, "\n")))
	return hex.EncodeToString(sum[:16])
}

// moved makes sure that no other machine is this node: if the others have it at another
// address, nobody else may answer there under its name.
func (n *Node) moved(ctx context.Context, from string) error {
	_, from = netmux.Split(from)
	if from == "" || from == n.o.Advertise {
		return nil
	}
	g, err := n.greet(ctx, netmux.At(n.o.ID, from))
	if err != nil && !errors.Is(err, redoubt.ErrNotFound) || err == nil && g.Run == n.life {
		return nil // it has moved, or can be reached by both addresses
	}
	return fail("run cluster node", string(n.o.ID), fmt.Errorf("another server uses the node identity %s at %s: %w", n.o.ID, from, redoubt.ErrExists),
		"one server is a clone of the other; stop the clone, which can join only with its own name and certificate and an empty data_dir")
}

// comeIn prepares the node to take part, before Raft starts: a node without a log must
// not be known to the others, since it would vote a second time in terms in which it
// voted before. It returns Raft's first configuration for a founder, else an empty one.
func (n *Node) comeIn() (raft.Configuration, error) {
	var none raft.Configuration
	var err error
	if n.found, err = n.recall(); err != nil {
		return none, err
	}
	n.handle(methodGreet, n.greeted)
	if n.found > 0 {
		return none, nil
	}
	if n.self.Cluster != "" {
		return none, fail("start cluster node", string(n.o.ID), fmt.Errorf("the node belongs to a cluster, but its Raft log is missing: %w", redoubt.ErrCorrupt),
			"restore the wal directory, or give the node a new name and an empty data_dir and run: redoubt node replace "+string(n.o.ID)+" NEW")
	}
	if err := n.askIfKnown(); err != nil {
		return none, err
	}
	return n.founders()
}

// takePart lets Raft talk to the other nodes: for a founder when the cluster is
// founded, for a member when it is sure that no other machine is this node.
func (n *Node) takePart(members raft.Configuration) {
	if len(members.Servers) > 0 {
		n.foundCluster(members)
		return
	}
	servers, _, _ := n.servers()
	for _, s := range servers {
		if redoubt.NodeID(s.ID) != n.o.ID {
			continue
		}
		if err := n.moved(n.ctx, string(s.Address)); err != nil {
			n.fatal(err)
			return
		}
	}
	n.openGate()
}
