package archiver

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Limits of a record. Older points remain in the bucket.
const (
	maxPoints   = 400
	maxRequests = 8
)

// recordTable has a document for each group that is archived, named after its UUID.
var recordTable = document.Versioned[record](catalog.LogPrefix + "archive")

// A record is what the site remembers about one group's archive.
type record struct {
	Archive   string    `json:"archive"`            // settings.ID
	Points    []point   `json:"points,omitempty"`   // by the time of their last writes, oldest first
	Requests  []request `json:"requests,omitempty"` // oldest first
	Progress  *progress `json:"progress,omitempty"`
	Failure   failure   `json:"failure,omitzero"` // of uploads
	Abandoned abandoned `json:"abandoned,omitzero"`

	Marked      string  `json:"marked,omitempty"` // the marksState for which marks were last stored
	MarkFailure failure `json:"mark_failure,omitzero"`

	Scheduled time.Time     `json:"scheduled,omitzero"` // since when the group has a schedule; zero: it has none
	Current   time.Time     `json:"current,omitzero"`   // when the last successful scheduled upload chose its point
	Epoch     redoubt.Epoch `json:"epoch,omitempty"`    // of the group at that time

	// The schedule that the policies last asked for, from which the next one may fall short.
	Every  time.Duration `json:"every,omitempty"`
	Keep   time.Duration `json:"keep,omitempty"`
	Counts [4]int        `json:"counts,omitzero"`

	Verification verification `json:"verification,omitzero"`
	FoundMissing time.Time    `json:"found_missing,omitzero"` // when a point was last marked as missing
}

// A point is an archived recovery point.
type point struct {
	ID       string           `json:"id"`
	Position redoubt.Position `json:"position"`
	Time     time.Time        `json:"time"`
	Archived time.Time        `json:"archived"`
	Until    time.Time        `json:"until"`
	Uploaded uint64           `json:"uploaded"`
	Damaged  bool             `json:"damaged,omitempty"`
	Missing  bool             `json:"missing,omitempty"`  // an object of it is missing or altered
	Chosen   time.Time        `json:"chosen,omitzero"`    // when the schedule chose it
	Doubtful bool             `json:"doubtful,omitempty"` // it is inconsistent, or its host reported possible damage

	RepairAfter time.Time `json:"repair_after,omitzero"` // set when a repair fails
}

// sound reports whether nothing is known to be wrong with the point.
func (p point) sound() bool { return !p.Damaged && !p.Missing }

// A request is a point that is to be archived.
type request struct {
	Position  redoubt.Position `json:"position"`
	Time      time.Time        `json:"time"`
	Keep      time.Duration    `json:"keep"`
	Requested time.Time        `json:"requested"`
	By        string           `json:"by,omitempty"`   // empty for a scheduled upload
	Full      bool             `json:"full,omitempty"` // share no data with earlier points

	repair bool
}

// abandoned is the last request that was given up.
type abandoned struct {
	Position redoubt.Position `json:"position"`
	failure
}

type progress struct {
	Position redoubt.Position `json:"position"`
	Node     redoubt.NodeID   `json:"node"`
	Time     time.Time        `json:"time"`
	Read     uint64           `json:"read"`
	Uploaded uint64           `json:"uploaded"`
}

type verification struct {
	Time    time.Time `json:"time,omitzero"`     // of the last one that reached a verdict
	Count   int       `json:"count"`             // chooses the next share, and the next older point
	Damage  string    `json:"damage,omitempty"`  // what the last one found
	Rewrite bool      `json:"rewrite,omitempty"` // the next upload must not rely on earlier ones
	Failure failure   `json:"failure,omitzero"`
}

// newest returns the point with the latest write, or the zero value.
func (r *record) newest() point {
	if len(r.Points) == 0 {
		return point{}
	}
	return r.Points[len(r.Points)-1]
}

// add lists a point. If the position was archived before, the sound copy with the longer lock is listed.
func (r *record) add(p point, now time.Time) {
	i := slices.IndexFunc(r.Points, func(q point) bool { return q.Position == p.Position })
	switch {
	case i < 0:
		r.Points = append(r.Points, p)
	case !r.Points[i].sound() || !p.Until.Before(r.Points[i].Until):
		p.Chosen = latest(p.Chosen, r.Points[i].Chosen)
		r.Points[i] = p
	}
	slices.SortStableFunc(r.Points, func(a, b point) int { return a.Time.Compare(b.Time) })
	r.Points = r.kept(now)
	if len(r.Points) > maxPoints { // The point that expires first is the least likely to be missed.
		first := slices.MinFunc(r.Points[:len(r.Points)-1], func(a, b point) int { return a.Until.Compare(b.Until) })
		r.Points = slices.DeleteFunc(r.Points, func(q point) bool { return q.ID == first.ID })
	}
}

// has reports whether a sound copy of a point is locked at least until the given time.
func (r *record) has(at redoubt.Position, until time.Time) bool {
	return slices.ContainsFunc(r.Points, func(p point) bool { return p.Position == at && p.sound() && !p.Until.Before(until) })
}

// kept returns the points that are still locked, and the newest, which is never deleted.
func (r *record) kept(now time.Time) []point {
	newest := r.newest().ID
	return slices.DeleteFunc(slices.Clone(r.Points), func(p point) bool { return p.ID != newest && !p.Until.After(now) })
}

// readRecord returns a group's record in this node's catalog. The caller must not modify it.
func (a *Archiver) readRecord(s *settings, uuid string) (*record, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e, err := recordTable.Refresh(a.records[uuid], a.o.Cluster.Catalog().Document(recordTable.Kind, uuid))
	if e.Version == 0 {
		delete(a.records, uuid)
	} else {
		a.records[uuid] = e
	}
	if e.Value.Archive != s.ID {
		return &record{}, err
	}
	return &e.Value, err
}

// editRecord returns the changed record of a group. It changes nothing if the site has another archive by now.
func editRecord(c *catalog.Catalog, archiveID, uuid string, change func(*record)) ([]catalog.Document, error) {
	if s, err := settingsTable.Value(c, single); err != nil || s.ID != archiveID {
		return nil, err
	}
	return recordTable.Edit(c, uuid, func(r *record) *record {
		if r == nil || r.Archive != archiveID {
			r = &record{Archive: archiveID}
		}
		change(r)
		return r
	})
}

// update commits a change of a group's record. change may be called more than once.
func (a *Archiver) update(ctx context.Context, s *settings, uuid string, change func(*record)) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return a.o.Cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return editRecord(c, s.ID, uuid, change) })
}
