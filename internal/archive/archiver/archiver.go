package archiver

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Cluster is what an Archiver needs of a cluster.Node.
type Cluster interface {
	ID() redoubt.NodeID
	Catalog() *catalog.Catalog
	IsLeader() bool
	Barrier(ctx context.Context) error
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Keys is what an Archiver needs of a keyring.Ring.
type Keys interface {
	Seal(message []byte, label string) ([]byte, error)
	Open(sealed []byte, label string) ([]byte, error)
	Recovery() (secret.Recipient, error)
}

// History is what an Archiver needs of a history.History.
type History interface {
	Resolve(ctx context.Context, id redoubt.GroupID, at timeline.PointSpec) (redoubt.Position, time.Time, error)
	Inconsistency(ctx context.Context, id redoubt.GroupID, p redoubt.Position) error
}

// A View is an open recovery point, which cannot be pruned until it is closed.
type View interface {
	archive.Source
	ReadThrough(d redoubt.DiskID, p []byte, off uint64) error
	Close() error
}

// Options of an Archiver. All but SiteSettings are required.
type Options struct {
	Cluster Cluster
	Keys    Keys
	History History
	Open    func(context.Context, redoubt.GroupID, redoubt.Position) (View, error)
	// PossibleDamage reports whether the host has warned of replicated damage in a point.
	PossibleDamage func(redoubt.GroupID, redoubt.Position) bool
	// Schedules returns a function that gives a group's schedule under the present policies.
	Schedules func() (func(*catalog.Group) policy.Archive, error)
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	Folders   *archive.Helper // may be nil
	Record    func(events.Event)
	Logger    *slog.Logger
	Now       func() time.Time

	// SiteSettings returns the site's settings as they are to be archived.
	SiteSettings func() (json.RawMessage, error)
}

// An Archiver is one node's part in the archive. Its methods may be called concurrently.
type Archiver struct {
	siteSettingsCompared time.Time // only the scheduler uses it

	o     Options
	limit throttle.Limiter // shared by all tasks of this node

	mu        sync.Mutex
	settings  document.Entry[settings]
	records   document.Cache[record] // by the group's UUID
	folderErr error                  // why this node cannot use the archive's folder
}

// New returns the Archiver of a node.
func New(o Options) *Archiver { return &Archiver{o: o, records: document.Cache[record]{}} }

const (
	// commitTimeout bounds the wait for a change of the catalog.
	commitTimeout = 30 * time.Second
	// maxFailures is the number of failures in a row at which health reports them, and at which
	// an operator's request is given up.
	maxFailures = 3
)

// A failure describes the attempts that have failed since the last success.
type failure struct {
	Count int       `json:"count"`
	Time  time.Time `json:"time"`
	Text  string    `json:"text"`
	Hint  string    `json:"hint,omitempty"`
}

// waits reports whether it is too early for the next attempt. The delay grows from 4 seconds to an
// hour, and ends when the settings change.
func (f failure) waits(now time.Time, s *settings) bool {
	return f.Time.After(s.Changed) && now.Sub(f.Time).Abs() < min(time.Second<<(2*min(f.Count, 6)), time.Hour)
}

// add counts another failed attempt.
func (f *failure) add(now time.Time, err error) {
	*f = failure{Count: f.Count + 1, Time: now, Text: describe(err), Hint: redoubt.Hint(err)}
}

// describe returns an error's text for the catalog. It is cut, because a server wrote a part of it.
func describe(err error) string { return fmt.Sprintf("%.500s", policy.OneLine(errtext.Describe(err))) }

// report logs the outcome of a task, and adds it to the event log.
func (a *Archiver) report(e events.Event, err error) {
	e.Kind, e.Outcome = events.KindArchive, events.OK
	if err != nil {
		e.Outcome, e.Text, e.Hint = events.Failed, describe(err), redoubt.Hint(err)
		a.o.Logger.Warn("a task of the archive has failed", "task", e.Action, "object", e.Object, "err", err, "hint", e.Hint)
	}
	a.o.Record(e)
}
