package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/policy"
)

// The tables of the catalog's documents: see docs/internals/formats/policy.md.
var (
	recordTable    = document.Plain[Record]("policy")              // by the policy's name
	labelTable     = document.Plain[policy.Labels]("labels")       // by host
	reportTable    = document.Plain[report]("policy-report")       // by host
	allotmentTable = document.Plain[allotment]("policy-retention") // by the group's UUID

	rememberedTable = document.Versioned[remembered]("policy-protection") // by the group's UUID
)

// format is the version of a document's body. It is written as 1, and no other is read.
type format struct{}

func (format) MarshalJSON() ([]byte, error) { return []byte("1"), nil }

func (*format) UnmarshalJSON(b []byte) error {
	if string(b) != "1" {
		return fmt.Errorf("the stored policy document has the unsupported format version %.20s", b)
	}
	return nil
}

// documents holds one revision of the catalog's documents. It is shared, so change only a copy.
type documents struct {
	revision   uint64
	records    document.Cache[Record]
	labels     document.Cache[policy.Labels]
	reports    document.Cache[report]
	allotments document.Cache[allotment]
	remembered document.Cache[remembered]

	policies []policy.Policy // the records that are not deleted, by name
}

// read returns the documents as this node has them.
func (s *Store) read() (*documents, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.o.Cluster.Catalog()
	for s.docs.revision != c.DocumentRevision() { // again if one changed meanwhile
		d := *s.docs
		d.revision = c.DocumentRevision()
		if err := errors.Join(recordTable.Load(c, &d.records), labelTable.Load(c, &d.labels), reportTable.Load(c, &d.reports), allotmentTable.Load(c, &d.allotments),
			rememberedTable.Load(c, &d.remembered)); err != nil {
			return nil, err
		}
		d.listPolicies()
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

// listPolicies brings the field policies up to date with the records.
func (d *documents) listPolicies() {
	d.policies = nil
	for _, name := range slices.Sorted(maps.Keys(d.records)) {
		if p := d.records[name].Value.Policy; p != nil {
			d.policies = append(d.policies, *p)
		}
	}
}

// unused reports whether the site has never had a policy, and holds no retention back.
func (d *documents) unused() bool { return len(d.records)+len(d.allotments) == 0 }

func (d *documents) set(host string) policy.Set {
	return policy.Set{Host: d.labels[host].Value, Policies: d.policies}
}

// reported returns what the group's own host has said of it; that of other hosts does not count.
func (d *documents) reported(g *catalog.Group) (policy.Group, bool) {
	said, ok := d.reports[g.Source].Value.Groups[string(g.ID)]
	return said, ok
}

func (d *documents) decide(g *catalog.Group) policy.Decision {
	said, _ := d.reported(g)
	return d.set(g.Source).Decide(said.Labels)
}
