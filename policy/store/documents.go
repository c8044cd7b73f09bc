package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/document"
	"github.com/redoubt-dr/redoubt/policy"
)

// The kinds of the catalog's documents: docs/internals/formats/policy.md.
const (
	kindPolicy    = "policy"           // Record, by its name
	kindLabels    = "labels"           // policy.Labels, by host
	kindReport    = "policy-report"    // report, by host
	kindAllotment = "policy-retention" // allotment, by the group's UUID
)

var (
	recordTable    = document.Plain[Record](kindPolicy)
	labelTable     = document.Plain[policy.Labels](kindLabels)
	reportTable    = document.Plain[report](kindReport)
	allotmentTable = document.Plain[allotment](kindAllotment)
)

// format is the version of a document's body. It is written as 1, and no other is read.
type format struct{}

func (format) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

func (*format) UnmarshalJSON(b []byte) error {
	if string(b) != "1" {
		return fmt.Errorf("it has format %.20s", b)
	}
	return nil
}

// documents are those of one revision of the catalog. They are shared: a change is made
// to a copy.
type documents struct {
	revision   uint64
	records    shelf[Record]
	labels     shelf[policy.Labels]
	reports    shelf[report]
	allotments shelf[allotment]
}

// shelf caches the decoded documents of a kind, by name.
type shelf[T any] map[string]stored[T]

type stored[T any] struct {
	version uint64
	body    T
}

// read returns the documents as this node has them.
func (s *Store) read() (*documents, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.o.Cluster.Catalog()
	for s.docs.revision != c.DocumentRevision() { // again if one changed meanwhile
		d := *s.docs
		d.revision = c.DocumentRevision()
		if err := errors.Join(d.records.load(c, recordTable), d.labels.load(c, labelTable), d.reports.load(c, reportTable), d.allotments.load(c, allotmentTable)); err != nil {
			return nil, err
		}
		s.docs = &d
	}
	return s.docs, nil
}

// newest is read with all that was committed before the call.
func (s *Store) newest(ctx context.Context) (*documents, error) {
	if err := s.o.Cluster.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.read()
}

// amend is Cluster.Amend with the documents read.
func (s *Store) amend(ctx context.Context, decide func(*documents) ([]catalog.Document, error)) error {
	return s.o.Cluster.Amend(ctx, func(*catalog.Catalog) ([]catalog.Document, error) {
		d, err := s.read()
		if err != nil {
			return nil, err
		}
		return decide(d)
	})
}

// load replaces the shelf by what the catalog has, and decodes only what has changed.
func (sh *shelf[T]) load(c *catalog.Catalog, table document.Table[T]) error {
	next := shelf[T]{}
	for _, doc := range c.Documents(table.Kind) {
		x := (*sh)[doc.Name]
		if x.version != doc.Version {
			body, err := table.Decode(doc)
			if err != nil {
				return err
			}
			x = stored[T]{doc.Version, *body}
		}
		next[doc.Name] = x
	}
	*sh = next
	return nil
}

// document returns what replaces the document of that name.
func (sh shelf[T]) document(kind, name string, body T) catalog.Document {
	b, _ := json.Marshal(body) // strings and numbers
	return catalog.Document{Kind: kind, Name: name, Version: sh[name].version, Body: b}
}

// put is document, and replaces the shelf by one that has it.
func (sh *shelf[T]) put(kind, name string, body T) []catalog.Document {
	doc, next := sh.document(kind, name, body), shelf[T]{}
	maps.Copy(next, *sh)
	next[name] = stored[T]{doc.Version, body}
	*sh = next
	return []catalog.Document{doc}
}

// policies returns those that are not deleted, by name.
func (d *documents) policies() (out []policy.Policy) {
	for _, name := range slices.Sorted(maps.Keys(d.records)) {
		if p := d.records[name].body.Policy; p != nil {
			out = append(out, *p)
		}
	}
	return out
}

func (d *documents) set(host string) policy.Set {
	return policy.Set{Host: d.labels[host].body, Policies: d.policies()}
}

// reported returns what the group's own host has said of it; that of other hosts does not count.
func (d *documents) reported(g *catalog.Group) (policy.Group, bool) {
	said, ok := d.reports[g.Source].body.Groups[string(g.ID)]
	return said, ok
}

func (d *documents) decide(g *catalog.Group) policy.Decision {
	said, _ := d.reported(g)
	return d.set(g.Source).Decide(said.Labels)
}
