package catalog

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// NameCluster gives the cluster its identity, once and for good: it is random, and
// what tells two clusters apart that were founded under the same names. Result: nil;
// the same one again changes nothing. ErrExists if it has another one.
type NameCluster struct{ ID string }

func (c NameCluster) kind() kind      { return kindNameCluster }
func (c *NameCluster) code(cd *coder) { cd.clusterID(&c.ID) }

func (cd *coder) clusterID(id *string) { cd.str(id, maxName, "cluster") }
func (c NameCluster) check() error     { return redoubt.ValidName("cluster", c.ID) }

func (c NameCluster) apply(s *state) (any, error) {
	if s.cluster != "" && s.cluster != c.ID {
		return nil, fail("name cluster", c.ID, fmt.Errorf("it is %s: %w", s.cluster, redoubt.ErrExists), "")
	}
	s.cluster = c.ID
	return nil, nil
}

// Cluster returns the identity of the cluster; empty as long as it has none, or this
// copy does not know it yet.
func (c *Catalog) Cluster() string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.cluster
}

// identity writes who the cluster is; nothing if it has no identity yet.
func (w *snapshotWriter) identity(s *state) {
	if s.cluster != "" {
		w.record(recCluster, func(cd *coder) { cd.clusterID(&s.cluster) })
	}
}

func (s *state) loadIdentity(cd *coder) {
	id := read(cd.clusterID)
	if s.cluster != "" || redoubt.ValidName("cluster", id) != nil {
		cd.bad("the cluster ID is invalid")
		return
	}
	s.cluster = id
}
