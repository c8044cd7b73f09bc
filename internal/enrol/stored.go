package enrol

import (
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/document"
)

// StoredTrust returns the trust that a catalog holds. It is empty for a site without an authority.
func StoredTrust(c *catalog.Catalog) (pki.Trust, error) {
	s, err := document.Plain[site](kindSite).Value(c, kindSite)
	return s.Trust, err
}
