package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/timeline"
)

var upkeepTable = document.Versioned[upkeep]("archive-upkeep")

// upkeep is the state of the leader's work on the bucket.
type upkeep struct {
	SiteSettings string `json:"site_settings,omitempty"` // the digest of those that were last stored

	Archive   string    `json:"archive"`            // settings.ID
	Recovery  string    `json:"recovery"`           // the fingerprint of the last recovery key for which the archive's key was stored
	Collected time.Time `json:"collected,omitzero"` // when the daily work last succeeded
	Stored    uint64    `json:"stored"`
	Points    int       `json:"points"`
	Failure   failure   `json:"failure,omitzero"`

	Missing      int       `json:"missing,omitempty"`      // objects of locked points
	FoundMissing time.Time `json:"found_missing,omitzero"` // when their number last rose
}

const lifecycleHint = "find out what changed the archive, such as a bucket's lifecycle rule, and see which points are affected with redoubt archive verify --help"

func (a *Archiver) readUpkeep(s *settings) (upkeep, error) {
	u, err := upkeepTable.Value(a.o.Cluster.Catalog(), single)
	if u.Archive != s.ID {
		return upkeep{}, err
	}
	return u, err
}

func editUpkeep(c *catalog.Catalog, archiveID string, change func(*upkeep)) ([]catalog.Document, error) {
	return upkeepTable.Edit(c, single, func(u *upkeep) *upkeep {
		if u == nil || u.Archive != archiveID {
			u = &upkeep{Archive: archiveID}
		}
		change(u)
		return u
	})
}

// dailyWorkDue reports whether a day has passed, or the recovery key has been rotated.
func (a *Archiver) dailyWorkDue(s *settings) bool {
	u, err := a.readUpkeep(s)
	if now := a.o.Now(); err != nil || u.Failure.waits(now, s) {
		return false
	} else if u.Failure.Count > 0 || now.Sub(u.Collected).Abs() >= timeline.Day {
		return true
	}
	recipient, err := a.o.Keys.Recovery()
	return err == nil && recipient.Fingerprint() != u.Recovery
}

// upkeep stores the site's settings. When that fails or the daily work is due, it also
// stores the key, tests Object Lock, deletes expired data, and forgets deleted groups.
func (a *Archiver) upkeep(ctx context.Context, c *connection) error {
	unstored := a.storeSiteSettings(ctx, c)
	if unstored == nil && !a.dailyWorkDue(&c.settings) {
		return nil
	}
	var collected archive.Collected
	recipient, failed := a.o.Keys.Recovery()
	if failed == nil {
		failed = c.StoreKey(ctx, recipient)
	}
	keyStored := failed == nil
	if keyStored {
		failed = c.bucket.Probe(ctx)
	}
	// A full bucket refuses these writes, with one of many codes, and needs cleaning most. Nothing is
	// deleted from a server that fails the test, because only their locks protect the key files.
	if errors.Is(failed, archive.ErrFull) || errors.Is(failed, archive.ErrExpiring) || keyStored && !errors.Is(failed, redoubt.ErrState) {
		var err error
		collected, err = a.collect(ctx, c)
		failed = cmp.Or(err, failed)
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	failed = cmp.Or(failed, unstored)
	var failures int
	err := a.o.Cluster.Amend(ctx, func(cat *catalog.Catalog) ([]catalog.Document, error) {
		if s, err := settingsTable.Value(cat, single); err != nil || s.ID != c.ID {
			return nil, err
		}
		docs, err := editUpkeep(cat, c.ID, func(u *upkeep) {
			if keyStored {
				u.Recovery = recipient.Fingerprint()
			}
			if failed != nil {
				u.Failure.add(a.o.Now(), failed)
			} else {
				u.Collected, u.Stored, u.Points, u.Failure = a.o.Now(), collected.StoredBytes, collected.Points, failure{}
				if collected.Missing > u.Missing {
					u.FoundMissing = u.Collected
				}
				u.Missing = collected.Missing
			}
			failures = u.Failure.Count
		})
		return append(docs, orphans(cat)...), err
	})
	if err == nil && failures <= maxFailures {
		a.report(events.Event{Action: "collect", Object: events.Site,
			Text: fmt.Sprintf("deleted %s of expired data; %d points take %s", admin.FormatSize(collected.DeletedBytes), collected.Points, admin.FormatSize(collected.StoredBytes))}, failed)
	}
	return err
}

// collect deletes the points whose locks have ended, except each group's last one. That is kept
// until this site deletes the group: a rebuilt site may not have restored it yet.
func (a *Archiver) collect(ctx context.Context, c *connection) (archive.Collected, error) {
	if err := a.o.Cluster.Barrier(ctx); err != nil {
		return archive.Collected{}, err
	}
	cat := a.o.Cluster.Catalog()
	collected, err := c.Collect(ctx, func(p archive.Point) bool {
		_, exists := cat.Group(p.Group)
		return exists || p.Labels[archive.SiteLabel] != cat.Cluster()
	})
	if err == nil && collected.Cold > 0 {
		err = &redoubt.Error{Op: "check the archive", Object: c.URL, Hint: lifecycleHint,
			Err: fmt.Errorf("objects that archived points need are in cold storage (%d): %w", collected.Cold, redoubt.ErrCorrupt)}
	}
	return collected, err
}

// checkFolder runs on every node, because any of them may have to write the next point.
func (a *Archiver) checkFolder(ctx context.Context, c *connection) error {
	a.setFolderError(c.bucket.CheckFolder(ctx))
	return nil
}

func (a *Archiver) setFolderError(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.folderErr = err
}

// orphans returns the deletions of the records of groups that no longer exist.
func orphans(c *catalog.Catalog) (deletions []catalog.Document) {
	records, exists := c.Documents(recordTable.Kind), map[string]bool{}
	for _, g := range c.Groups() {
		exists[g.UUID] = true
	}
	for _, d := range records {
		if !exists[d.Name] {
			d.Body = nil
			deletions = append(deletions, d)
		}
	}
	return deletions
}
