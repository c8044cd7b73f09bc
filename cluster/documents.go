package cluster

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Amend changes documents of the catalog, all or none. decide reads a catalog that is up
// to date and returns documents as it read them, with other bodies; none changes nothing.
// It is called again if one of them was changed meanwhile, until ctx is done.
func (n *Node) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	for {
		if err := n.Barrier(ctx); err != nil {
			return err
		}
		docs, err := decide(n.catalog)
		if err != nil || len(docs) == 0 {
			return err
		}
		if _, err := n.Propose(ctx, catalog.PutDocuments{Documents: docs}); !errors.Is(err, redoubt.ErrExists) {
			return err
		}
	}
}
