package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/install/newsite"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// startNewSite commits the settings of a new site, and removes their file. Until then, the node
// stores no data.
func (t *targetRole) startNewSite(ctx context.Context, n *node, s *newsite.Settings) {
	delay := backoff.Delay{Min: 10 * time.Millisecond, Max: 30 * time.Second}
	for {
		changed := t.node.Changed()
		err := t.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return t.newSiteDocuments(c, s) })
		if err == nil {
			_ = t.node.RecordUpgrade(ctx) // The store repeats it, but a node may join before then.
			close(t.newSite)
			if err := newsite.Remove(n.cfg.Identity); err != nil {
				n.log.Warn("cannot remove the settings of the new site, which are no longer needed", "err", err)
			}
			return
		}
		if !errors.Is(err, redoubt.ErrUnavailable) && ctx.Err() == nil { // otherwise, nodes are still starting
			n.log.Warn("cannot apply the settings of the new site; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-time.After(delay.Next()):
		}
	}
}

// newSiteDocuments returns the documents that a new site starts with. They are committed together
// with the key ring, so a site that has a ring gets none of them again.
func (t *targetRole) newSiteDocuments(c *catalog.Catalog, s *newsite.Settings) ([]catalog.Document, error) {
	docs, err := t.keys.Create(c, s.Recovery, true)
	if len(docs) == 0 {
		return nil, err
	}
	if s.SiteFlush {
		flush, err := store.DefaultToSiteFlush(c)
		if err != nil {
			return nil, err
		}
		docs = append(docs, flush...)
	}
	if !s.DelayDeletion {
		return docs, nil
	}
	safeguards, err := requests.PutSettings(c, requests.Settings{Delay: requests.DefaultDelay})
	return append(docs, safeguards...), err
}
