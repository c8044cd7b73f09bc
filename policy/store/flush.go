package store

import (
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/policy"
)

// defaultTable holds, by key, the defaults that a site was created with. An upgraded site has none.
var defaultTable = document.Versioned[string]("policy-default")

// DefaultToSiteFlush returns the documents that make policy.FlushSite the site's default.
func DefaultToSiteFlush(c *catalog.Catalog) ([]catalog.Document, error) {
	return defaultTable.Put(c, policy.KeyFlush, new(policy.FlushSite))
}

// SiteFlush reports whether the policies, or else the site's default, ask for policy.FlushSite for
// a group. It reads only this node's catalog, so it needs neither the host nor a quorum.
func (s *Store) SiteFlush(g *catalog.Group) (bool, error) {
	d, err := s.read()
	if err != nil {
		return false, err
	}
	value, set := d.decide(g).Value(policy.KeyFlush)
	if !set {
		value, err = defaultTable.Value(s.o.Cluster.Catalog(), policy.KeyFlush)
	}
	return value == policy.FlushSite, err
}
