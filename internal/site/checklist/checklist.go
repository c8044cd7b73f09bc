// Package checklist stores what the site's checklist cannot derive from other records: the items that
// operators have dismissed, and the groups that have passed a test failover. Package doctor judges the items.
package checklist

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// The names of the items.
const (
	Host    = "host"
	Protect = "protect"
	Key     = "key"
	Alert   = "alert"
	Test    = "test"
	Nodes   = "nodes"
	Lock    = "lock"
	Archive = "archive"
)

// Items lists the items in the order in which a new site completes them.
var Items = []string{Host, Protect, Key, Alert, Test, Nodes, Lock, Archive}

// The states of an item.
const (
	Open      = "open"
	Done      = "done"
	Dismissed = "dismissed"
)

// A Record is the stored part of the checklist. See docs/internals/formats/checklist.md.
type Record struct {
	Dismissed map[string]Dismissal `json:"dismissed,omitempty"` // by item
	Tested    []string             `json:"tested,omitempty"`    // the UUIDs of the groups that have passed a test failover
}

// A Dismissal says who has dismissed an item.
type Dismissal struct {
	By   string    `json:"by"`
	Time time.Time `json:"time"`
}

var table = document.Versioned[Record]("checklist")

const (
	name = "site"
	// noteLimit bounds how long NoteTest can delay a test failover.
	noteLimit = 30 * time.Second
)

// A Store holds the record. *cluster.Node is one.
type Store interface {
	Catalog() *catalog.Catalog
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Read returns the record in a node's copy of the catalog.
func Read(c *catalog.Catalog) (Record, error) { return table.Value(c, name) }

// edit commits the record if change reports that it has modified it.
func edit(ctx context.Context, s Store, change func(*Record) bool) (changed bool, err error) {
	err = s.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		r, err := Read(c)
		if changed = err == nil && change(&r); !changed {
			return nil, err
		}
		return table.Put(c, name, &r)
	})
	return changed && err == nil, err
}

// Dismiss records the dismissal of an item, or undoes it if d is nil. Repeating either changes nothing.
func Dismiss(ctx context.Context, s Store, item string, d *Dismissal) (changed bool, _ error) {
	if !slices.Contains(Items, item) {
		return false, &redoubt.Error{Op: "find the checklist item", Object: item, Err: fmt.Errorf("there is no such item: %w", redoubt.ErrInvalid),
			Hint: "use one of " + strings.Join(Items, ", ")}
	}
	return edit(ctx, s, func(r *Record) bool {
		_, was := r.Dismissed[item]
		if d == nil {
			delete(r.Dismissed, item)
			return was
		}
		if r.Dismissed == nil {
			r.Dismissed = map[string]Dismissal{}
		}
		r.Dismissed[item] = *d
		return !was
	})
}

// NoteTest records that a test failover of a group has passed, and drops the groups that no longer
// exist. Only a group's first test changes the catalog.
func NoteTest(ctx context.Context, s Store, group redoubt.GroupID) error {
	g, exists := s.Catalog().Group(group)
	if r, err := Read(s.Catalog()); err != nil || !exists || slices.Contains(r.Tested, g.UUID) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, noteLimit)
	defer cancel()
	_, err := edit(ctx, s, func(r *Record) bool {
		var tested []string
		for _, other := range s.Catalog().Groups() {
			if other.UUID == g.UUID || slices.Contains(r.Tested, other.UUID) {
				tested = append(tested, other.UUID)
			}
		}
		r.Tested = tested
		return true
	})
	return err
}
