package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
)

// The identity of a cluster is random. Founders make it (see clusterOf), and each node keeps
// it beside its log. The leader puts it into the catalog, from which newcomers learn it,
// when every member has said which one it has. A cluster that version 0.1.0 founded without
// one gets it then.

// setCluster notes who the cluster is; from now on nodes of another one are refused.
func (n *Node) setCluster(id string) {
	if id == "" {
		return // it will be learned
	}
	n.cluster.Store(&id)
	if n.o.SetCluster != nil {
		n.o.SetCluster(id)
	}
}

// clusterID returns who the cluster is; empty if this node does not know yet.
func (n *Node) clusterID() string {
	if id := n.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// nameDuty gives the cluster its identity, while this node leads, and notes it.
func (n *Node) nameDuty() {
	delay := backoff.Delay{Min: n.o.Timeouts.Ping, Max: 5 * time.Second}
	pause := delay.Next()
	for n.ctx.Err() == nil {
		if id := n.catalog.Cluster(); id != "" {
			n.noteCluster(id)
			return
		}
		if n.IsLeader() {
			if err := n.nameCluster(); err != nil {
				n.o.Logger.Debug("cannot assign the cluster ID yet", "error", err)
				pause = delay.Next()
			}
		}
		n.sleep(pause)
	}
}

// awaitName returns nil once the catalog has the cluster's identity. Documents wait for it, because keys,
// alerts and archives refer to it. A node that has just started lacks it until it has caught up, and a new
// cluster until its first leader has run nameDuty.
func (n *Node) awaitName(ctx context.Context) error {
	if n.catalog.Cluster() != "" {
		return nil
	}
	if err := n.barrier(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.o.Timeouts.Attempt)
	defer cancel()
	for {
		changed := n.catalog.Changed()
		if n.catalog.Cluster() != "" {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fail("wait for the cluster ID", "", fmt.Errorf("the ID is assigned only while all nodes respond: %w", redoubt.ErrUnavailable),
				"start or remove the nodes that are down")
		}
	}
}

// noteCluster writes the identity that the cluster has agreed on into the node's folder.
func (n *Node) noteCluster(id string) {
	switch known := n.clusterID(); {
	case id == "" || known == id:
		return
	case known != "":
		n.fatal(fail("run cluster node", string(n.o.ID), fmt.Errorf("the Raft log belongs to cluster %s, but node.json belongs to cluster %s: %w", id, known, redoubt.ErrCorrupt),
			"the directory mixes files from two nodes; restore the whole directory from one node"))
		return
	}
	v := n.self
	v.Version, v.Cluster = 2, id
	if err := v.write(n.o.Dir); err != nil {
		n.fatal(err)
		return
	}
	n.setCluster(id)
}

// nameCluster proposes an identity, if all members respond. Any of them may have it already.
func (n *Node) nameCluster() error {
	addrs, err := n.otherMembers()
	if err != nil {
		return err
	}
	name := n.clusterID()
	for id, addr := range addrs {
		g, err := n.greet(n.ctx, netmux.At(id, addr))
		if err != nil {
			return err
		}
		name = cmp.Or(name, g.Cluster)
	}
	if name == "" {
		var raw [16]byte
		_, _ = rand.Read(raw[:]) // never fails
		name = hex.EncodeToString(raw[:])
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.o.Timeouts.Attempt)
	defer cancel()
	_, err = n.Propose(ctx, catalog.NameCluster{ID: name})
	return err
}
