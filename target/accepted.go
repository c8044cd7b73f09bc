package target

import (
	"context"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Acceptances stores which consequences the callers of jobs or of plan runs have accepted, so that
// any node can check them when it acts. There is a document for each group or plan. An entry is
// written before its operation begins, and its key is the operation's start in Unix nanoseconds.
type Acceptances struct {
	table document.Table[map[int64][]string]
	// starts returns the keys of the operations that the catalog has, and whether their owner exists.
	starts func(c *catalog.Catalog, owner string) (_ []int64, exists bool)
}

// NewAcceptances returns the table of one kind of document.
func NewAcceptances(kind string, starts func(c *catalog.Catalog, owner string) (_ []int64, exists bool)) Acceptances {
	return Acceptances{document.Versioned[map[int64][]string](kind), starts}
}

// AcceptedByJobs has an entry for each planned failover and failback that must check for new clients
// before it stops the writes. A job that accepts any client has none, and neither has one of version 0.6.0.
var AcceptedByJobs = NewAcceptances("accepted-by-jobs", func(c *catalog.Catalog, group string) (starts []int64, exists bool) {
	for _, j := range c.Jobs(redoubt.GroupID(group)) {
		starts = append(starts, j.Began)
	}
	_, exists = c.Group(redoubt.GroupID(group))
	return starts, exists
})

// Get returns an entry, and whether there is one. An unreadable document counts as an entry that
// accepts nothing; the site's health reports it.
func (a Acceptances) Get(c *catalog.Catalog, owner string, began int64) (accepted []string, ok bool) {
	entries, err := a.table.Value(c, owner)
	accepted, ok = entries[began]
	return accepted, ok || err != nil
}

// Put stores an entry, and deletes those of operations that the catalog has forgotten.
func (a Acceptances) Put(ctx context.Context, node *cluster.Node, owner string, began int64, accepted []string) error {
	return node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		entries, _ := a.table.Value(c, owner) // Put reports the error.
		starts, _ := a.starts(c, owner)
		next := map[int64][]string{}
		maps.Copy(next, entries)
		maps.DeleteFunc(next, func(at int64, _ []string) bool { // A newer operation may be about to begin.
			return len(starts) > 0 && at < slices.Max(starts) && !slices.Contains(starts, at)
		})
		next[began] = accepted
		docs, err := a.table.Put(c, owner, &next)
		for _, d := range c.Documents(a.table.Kind) {
			if _, exists := a.starts(c, d.Name); !exists && d.Name != owner && len(docs) < catalog.MaxDocuments {
				d.Body = nil
				docs = append(docs, d)
			}
		}
		return docs, err
	})
}
