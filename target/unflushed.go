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

// unflushedTable has, for each group, the clients whose caches a planned failover or a failback
// could not flush. The key is Job.Began, which also differs between groups of the same name.
var unflushedTable = document.Versioned[map[int64][]string]("unflushed-clients")

const (
	maxUnflushed     = 16 // descriptions for one job
	maxUnflushedText = 300
)

// RecordUnflushed stores the descriptions of the clients that a job could not flush.
func RecordUnflushed(ctx context.Context, node *cluster.Node, j catalog.Job, clients []string) error {
	var kept []string
	for _, text := range clients[:min(len(clients), maxUnflushed)] {
		kept = append(kept, redoubt.Clip(text, maxUnflushedText))
	}
	if kept == nil {
		return nil
	}
	return node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		byJob, _ := unflushedTable.Value(c, string(j.Group)) // Put reports the error.
		maps.DeleteFunc(byJob, func(began int64, _ []string) bool {
			return !slices.ContainsFunc(c.Jobs(j.Group), func(k catalog.Job) bool { return k.Began == began })
		})
		next := map[int64][]string{}
		maps.Copy(next, byJob)
		next[j.Began] = kept
		docs, err := unflushedTable.Put(c, string(j.Group), &next)
		return append(docs, unflushedTable.Orphans(c)...), err
	})
}

// Unflushed returns what RecordUnflushed has stored for a job, if that has taken the disks from its clients.
func Unflushed(c *catalog.Catalog, j catalog.Job) []string {
	if !j.Promoted() {
		return nil
	}
	byJob, _ := unflushedTable.Value(c, string(j.Group)) // The site's health reports an unreadable document.
	return byJob[j.Began]
}
