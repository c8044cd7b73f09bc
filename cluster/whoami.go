package cluster

import (
	"bytes"
	"encoding/json"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// maxIdentity bounds node.json, in bytes.
const maxIdentity = 4 << 10

// readIdentity reads the identity of a node's folder as it was written, with
// nothing beside it.
func readIdentity(dir string) (v identity, err error) {
	path := filepath.Join(dir, identityFile)
	b, err := vfs.ReadFile(vfs.OS, path, maxIdentity)
	if err != nil {
		return v, fail("read node identity", path, err, "check the path: the catalog commands take the cluster directory of a secondary node, and other commands take its data_dir")
	}
	if v, err = decodeIdentity(b); err == nil {
		if again, merr := json.Marshal(v); merr != nil || !bytes.Equal(again, b) {
			err = damaged("node.json is not in the form that Redoubt writes: %.60q", b)
		}
	}
	if err != nil {
		return v, fail("verify node identity", path, err, "")
	}
	return v, nil
}

// names collects under which instances nodes were named in snapshots and log, and
// who the cluster is.
type names struct {
	nodes   map[redoubt.NodeID]map[string]bool
	cluster string
}

func (n *names) add(info catalog.NodeInfo) {
	if info.Instance == "" {
		return // invited, and never seen
	}
	if n.nodes == nil {
		n.nodes = map[redoubt.NodeID]map[string]bool{}
	}
	if n.nodes[info.ID] == nil {
		n.nodes[info.ID] = map[string]bool{}
	}
	n.nodes[info.ID][info.Instance] = true
}

func (n *names) command(c catalog.Command) {
	switch c := c.(type) {
	case catalog.PutNode:
		n.add(c.Node)
	case catalog.AnnounceNode:
		n.add(c.Node)
	case catalog.NameCluster:
		if n.cluster == "" { // a second one was refused
			n.cluster = c.ID
		}
	}
}

// check holds an identity against what the node's own copy of the catalog says.
// A node of which it says nothing has not come in yet.
func (n *names) check(v identity) error {
	if v.Cluster != "" && v.Cluster != n.cluster {
		return damaged("node.json belongs to cluster %s, but the catalog belongs to cluster %q", v.Cluster, n.cluster)
	}
	for id, instances := range n.nodes {
		if instances[v.Instance] != (id == v.ID) {
			return damaged("node.json has node %s with instance ID %s, which conflicts with the catalog's record of node %s", v.ID, v.Instance, id)
		}
	}
	return nil
}
