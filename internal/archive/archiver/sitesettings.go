package archiver

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// compareEvery is how often the leader looks for changes of the site's settings.
const compareEvery = 10 * time.Second

// siteSettings returns the site's settings, and a digest that changes when they must be stored again.
// It covers the day on which the last lock ends, so that they stay locked for as long as the points.
func (a *Archiver) siteSettings(s *settings) (text json.RawMessage, digest string, err error) {
	if a.o.SiteSettings == nil {
		return nil, "", nil
	}
	var until time.Time
	for _, g := range a.o.Cluster.Catalog().Groups() {
		r, _ := a.readRecord(s, g.UUID) // Health reports an unreadable record.
		for _, p := range r.Points {
			until = latest(until, p.Until)
		}
	}
	text, err = a.o.SiteSettings()
	return text, fmt.Sprintf("%x %d", sha256.Sum256(text), until.Truncate(timeline.Day).Unix()), err
}

// upkeepDue reports whether the daily work is due, or the site's settings have changed.
func (a *Archiver) upkeepDue(s *settings) bool {
	u, err := a.readUpkeep(s)
	now := a.o.Now()
	if err != nil || u.Failure.waits(now, s) || now.Sub(a.siteSettingsCompared).Abs() < compareEvery {
		return a.dailyWorkDue(s)
	}
	a.siteSettingsCompared = now
	_, digest, _ := a.siteSettings(s) // After an error the digest differs, so upkeep reports it.
	return digest != u.SiteSettings || a.dailyWorkDue(s)
}

// storeSiteSettings gives each site its own document, so that a rebuilt site does not replace the lost one's.
func (a *Archiver) storeSiteSettings(ctx context.Context, c *connection) error {
	if err := a.o.Cluster.Barrier(ctx); err != nil {
		return err
	}
	text, digest, err := a.siteSettings(&c.settings)
	if err != nil || text == nil {
		return err
	}
	if err := c.PutDocument(ctx, "site settings "+a.o.Cluster.Catalog().Cluster(), text); err != nil {
		return err
	}
	return a.o.Cluster.Amend(ctx, func(cat *catalog.Catalog) ([]catalog.Document, error) {
		if s, err := settingsTable.Value(cat, single); err != nil || s.ID != c.ID {
			return nil, err
		}
		return editUpkeep(cat, c.ID, func(u *upkeep) { u.SiteSettings = digest })
	})
}
