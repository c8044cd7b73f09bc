package daemon

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/target/check"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

func (t *targetRole) newPolicies(n *node, retention *timeline.Policy) *store.Store {
	return store.New(store.Options{Cluster: t.node, Retention: retention, Delays: requests.Guarded, Check: t.check, Logger: n.log, Now: time.Now})
}

// siteFlush implements export.Options.SiteFlush. While the policies cannot be read, which health
// reports, a flush keeps its present meaning.
func (t *targetRole) siteFlush(g catalog.Group) bool {
	on, err := t.policies.SiteFlush(&g)
	if err != nil {
		return export.ServingOf(t.node.Catalog(), g).Standby != ""
	}
	return on
}

// shared reports whether the disks of a group may have several writers. As on the host, the host's
// own setting overrides the policies.
func (t *targetRole) shared(id redoubt.GroupID) bool {
	g, _ := t.node.Catalog().Group(id)
	shared, _ := strconv.ParseBool(cmp.Or(t.specs.Setting(g, config.KeyShared), t.policies.Value(&g, config.KeyShared)))
	return shared
}

// keepPolicies has a master target give site policies out, and carry its part of them out.
func (t *targetRole) keepPolicies() {
	t.policies.Serve(t.hosts)
	t.undo.add(inBackground(t.policies.Run))
}

// allotted is store.Allotted, but keeps target.retention from shortening a group's retention by
// itself while the site delays deletions.
func allotted(configured *timeline.Policy) func(*catalog.Catalog, *catalog.Group) (*timeline.Policy, error) {
	return func(c *catalog.Catalog, g *catalog.Group) (*timeline.Policy, error) {
		p, err := store.Allotted(c, g)
		if p == nil && err == nil && configured != nil && requests.Guarded(c) {
			p = new(store.DelayedDefault(c.Retention(g.ID), *configured))
		}
		return p, err
	}
}

func (t *targetRole) check(ctx context.Context, group redoubt.GroupID, c policy.Check) error {
	at, err := timeline.ParsePoint(c.At)
	if err == nil {
		_, err = t.checker.Run(ctx, check.Request{Group: group, At: at, Script: c.Script, NoHash: !c.Hash})
	}
	return err
}

// keepGroupSpecs has a master target keep the labels and settings of each host's groups.
func (t *targetRole) keepGroupSpecs() {
	t.specs.Serve(t.hosts)
}
