package requests

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Any two people can make themselves a site's first approvers. If they could then skip the delay, two
// stolen certificates would defeat it. So they are on probation for as long as the delay: they approve,
// but skip nothing. Root on a node ends the probation by naming the approvers, which is the way out for
// a site whose nodes are full.

// probationTable has one document while there is a probation, with the time that is left of it.
var probationTable = document.Versioned[time.Duration]("approvers-probation")

// PutProbation returns the document that makes the probation last for left from now on, or ends it.
func PutProbation(c *catalog.Catalog, left time.Duration) ([]catalog.Document, error) {
	if left > 0 {
		return probationTable.Put(c, single, &left)
	}
	if len(c.Document(probationTable.Kind, single).Body) == 0 {
		return nil, nil
	}
	return probationTable.Put(c, single, nil)
}

// probationHint says when the approvers can skip a delay.
func (u Rules) probationHint() string {
	return "they can skip delays in about " + timeline.FormatSpan((u.probation + time.Minute - 1).Truncate(time.Minute)) +
		", or at once after root on a node has run `redoubt safeguards set --approvers` with their names"
}

// A probationClock counts the probation down on the monotonic clock. It counts from when this node
// first saw the stored value, so no time is counted twice.
type probationClock struct {
	version uint64
	since   time.Time
}

func (p *probationClock) advance(ctx context.Context, node Cluster) error {
	d := node.Catalog().Document(probationTable.Kind, single)
	if d.Version != p.version {
		p.version, p.since = d.Version, time.Now()
	}
	left, err := probationTable.Decode(d)
	if left == nil || !node.IsLeader() {
		return err
	}
	passed := time.Since(p.since)
	if passed < min(*left, saveEvery) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		if c.Document(probationTable.Kind, single).Version != d.Version {
			return nil, nil
		}
		return PutProbation(c, *left-passed)
	})
}
