package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// Limits of documents.
const (
	MaxDocument  = 1 << 20 // bytes of a body
	MaxDocuments = 1 << 16 // of all kinds together

	maxDocumentName = 255
)

// Document is something that the site agrees on and that no rule of the catalog reads,
// such as a host or a policy. The package that has the kind knows what the body means.
type Document struct {
	Kind, Name string
	Version    uint64 // rises with each change, also across a deletion
	Body       []byte // shared: do not change it
}

type documentKey struct{ kind, name string }

// documents are all of them. A body is never changed in place.
type documents struct {
	revision uint64 // counts the commands that changed any
	by       map[documentKey]Document
}

// PutDocuments changes documents, all or none. Each has the Version that it replaces, 0 if
// there must be none yet; an empty Body deletes it. Result: nil. ErrExists if one has
// another version by now: read again, and decide again.
type PutDocuments struct{ Documents []Document }

func (c PutDocuments) kind() kind { return kindPutDocuments }

func (c PutDocuments) encode(e *encoder) {
	e.uvar(uint64(len(c.Documents)))
	for _, d := range c.Documents {
		e.document(d)
	}
}

func decodePutDocuments(d *decoder) Command {
	var c PutDocuments
	for range d.count(MaxDocuments, "documents") {
		c.Documents = append(c.Documents, d.document())
	}
	return c
}

func (c PutDocuments) check() error {
	if len(c.Documents) > MaxDocuments {
		return invalid("put documents", "", fmt.Sprintf("at most %d", MaxDocuments))
	}
	seen := map[documentKey]bool{}
	for _, d := range c.Documents {
		if err := redoubt.ValidName("kind of document", d.Kind); err != nil {
			return err
		}
		key := documentKey{d.Kind, d.Name}
		switch {
		case d.Name == "" || len(d.Name) > maxDocumentName || seen[key]:
			return invalid("put "+d.Kind, d.Name, "the name is empty, too long, or given twice")
		case len(d.Body) > MaxDocument:
			return invalid("put "+d.Kind, d.Name, fmt.Sprintf("%d bytes; at most %d", len(d.Body), MaxDocument))
		}
		seen[key] = true
	}
	return nil
}

func (c PutDocuments) apply(s *state) (any, error) {
	n := len(s.documents.by)
	for _, d := range c.Documents {
		old := s.documents.by[documentKey{d.Kind, d.Name}]
		if old.Version != d.Version {
			return nil, fail("put "+d.Kind, d.Name, fmt.Errorf("it was changed meanwhile: %w", redoubt.ErrExists), "try again")
		}
		n += min(len(d.Body), 1) - min(len(old.Body), 1)
	}
	if n > MaxDocuments {
		return nil, fail("put documents", "", fmt.Errorf("the site keeps at most %d: %w", MaxDocuments, redoubt.ErrState), "delete tokens, hosts or policies")
	}
	s.documents.revision++
	for _, d := range c.Documents {
		d.Version = s.documents.revision
		if key := (documentKey{d.Kind, d.Name}); len(d.Body) == 0 {
			delete(s.documents.by, key)
		} else {
			s.documents.by[key] = d
		}
	}
	return nil, nil
}

// Document returns one document; if there is none, one with Version 0 and no body.
func (c *Catalog) Document(kind, name string) Document {
	c.mu.RLock()
	defer c.mu.RUnlock()
	d := c.s.documents.by[documentKey{kind, name}]
	d.Kind, d.Name = kind, name
	return d
}

// Documents returns those of a kind, by name.
func (c *Catalog) Documents(kind string) (out []Document) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for key, d := range c.s.documents.by {
		if key.kind == kind {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, compareDocuments)
	return out
}

// DocumentRevision rises whenever a document changes. It is cheap to ask.
func (c *Catalog) DocumentRevision() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.documents.revision
}

func compareDocuments(a, b Document) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

func (all documents) sorted() []Document {
	return slices.SortedFunc(maps.Values(all.by), compareDocuments)
}

func (e *encoder) document(d Document) {
	e.str(d.Kind)
	e.str(d.Name)
	e.uvar(d.Version)
	e.bytes(d.Body)
}

func (d *decoder) document() Document {
	return Document{Kind: d.str(maxName, "kind"), Name: d.str(maxDocumentName, "name"), Version: d.uvar(), Body: d.bytes(MaxDocument, "body")}
}

func (w *snapshotWriter) documents(s *state) {
	if s.documents.revision == 0 {
		return
	}
	w.record(recRevision, func(e *encoder) { e.uvar(s.documents.revision) })
	for _, d := range s.documents.sorted() {
		w.record(recDocument, func(e *encoder) { e.document(d) })
	}
}

func (s *state) loadRevision(d *decoder) {
	before := s.documents.revision
	if s.documents.revision = d.uvar(); before != 0 || s.documents.revision == 0 {
		d.bad("the revision number of the stored settings (such as tokens, hosts and policies) is invalid")
	}
}

func (s *state) loadDocument(d *decoder) {
	doc := d.document()
	key := documentKey{doc.Kind, doc.Name}
	if _, twice := s.documents.by[key]; twice || len(doc.Body) == 0 || doc.Version == 0 || doc.Version > s.documents.revision {
		d.bad("the record of a stored setting (such as a token, host or policy) is invalid")
	}
	s.documents.by[key] = doc
}
