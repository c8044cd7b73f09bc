package catalog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Limits of documents.
const (
	MaxDocument  = 1 << 20 // bytes of a body
	MaxDocuments = 1 << 16 // of all kinds together

	maxDocumentName = 255
)

// LogPrefix begins the kinds of documents that are numerous or change often, such as the pages of
// the event log. They do not slow the search for other kinds, and DocumentRevision ignores them.
// They are replicated and stored like all others.
const LogPrefix = "log-"

// SecretSuffix ends the kinds of documents that hold passwords or keys. Dumps leave out their bodies.
const SecretSuffix = "-secret"

// Redacted returns d as a dump may show it.
func (d Document) Redacted() Document {
	if strings.HasSuffix(d.Kind, SecretSuffix) && len(d.Body) > 0 {
		d.Body = []byte("[secret]")
	}
	return d
}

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
	settled  uint64 // the revision of the last change to by; not stored in snapshots
	by       map[documentKey]Document
	logs     map[documentKey]Document // the kinds that begin with LogPrefix
}

// of returns the map that holds the documents of a kind.
func (all documents) of(kind string) map[documentKey]Document {
	if strings.HasPrefix(kind, LogPrefix) {
		return all.logs
	}
	return all.by
}

func (all documents) clone() documents {
	all.by, all.logs = maps.Clone(all.by), maps.Clone(all.logs)
	return all
}

// PutDocuments changes documents, all or none. Each has the Version that it replaces, 0 if
// there must be none yet; an empty Body deletes it. Result: nil. ErrExists if one has
// another version by now: read again, and decide again.
type PutDocuments struct{ Documents []Document }

func (c PutDocuments) kind() kind { return kindPutDocuments }

func (c *PutDocuments) code(cd *coder) {
	list(cd, &c.Documents, MaxDocuments, "documents", cd.document)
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
	n := len(s.documents.by) + len(s.documents.logs)
	for _, d := range c.Documents {
		old := s.documents.of(d.Kind)[documentKey{d.Kind, d.Name}]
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
		if !strings.HasPrefix(d.Kind, LogPrefix) {
			s.documents.settled = d.Version
		}
		if key := (documentKey{d.Kind, d.Name}); len(d.Body) == 0 {
			delete(s.documents.of(d.Kind), key)
		} else {
			s.documents.of(d.Kind)[key] = d
		}
	}
	return nil, nil
}

// Document returns one document; if there is none, one with Version 0 and no body.
func (c *Catalog) Document(kind, name string) Document {
	c.mu.RLock()
	defer c.mu.RUnlock()
	d := c.s.documents.of(kind)[documentKey{kind, name}]
	d.Kind, d.Name = kind, name
	return d
}

// Documents returns those of a kind, by name.
func (c *Catalog) Documents(kind string) (out []Document) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for key, d := range c.s.documents.of(kind) {
		if key.kind == kind {
			out = append(out, d)
		}
	}
	slices.SortFunc(out, compareDocuments)
	return out
}

// DocumentRevision rises whenever a document changes, except one with LogPrefix. It is cheap to ask.
func (c *Catalog) DocumentRevision() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.s.documents.settled
}

func compareDocuments(a, b Document) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

func (all documents) sorted() []Document {
	out := slices.AppendSeq(slices.Collect(maps.Values(all.by)), maps.Values(all.logs))
	slices.SortFunc(out, compareDocuments)
	return out
}

func (cd *coder) document(d *Document) {
	cd.str(&d.Kind, maxName, "kind")
	cd.str(&d.Name, maxDocumentName, "name")
	cd.uvar(&d.Version)
	cd.bytes(&d.Body, MaxDocument, "body")
}

func (w *snapshotWriter) documents(s *state) {
	if s.documents.revision == 0 {
		return
	}
	w.record(recRevision, func(cd *coder) { cd.uvar(&s.documents.revision) })
	for _, d := range s.documents.sorted() {
		w.record(recDocument, func(cd *coder) { cd.document(&d) })
	}
}

func (s *state) loadRevision(cd *coder) {
	before := s.documents.revision
	if s.documents.revision = read(cd.uvar); before != 0 || s.documents.revision == 0 {
		cd.bad("the revision number of the stored settings (such as tokens, hosts and policies) is invalid")
	}
	s.documents.settled = s.documents.revision
}

func (s *state) loadDocument(cd *coder) {
	doc := read(cd.document)
	key := documentKey{doc.Kind, doc.Name}
	knownVersion := doc.Version > 0 && doc.Version <= s.documents.revision
	if _, twice := s.documents.of(doc.Kind)[key]; twice || len(doc.Body) == 0 || !knownVersion {
		cd.bad("the record of a stored setting (such as a token, host or policy) is invalid")
	}
	s.documents.of(doc.Kind)[key] = doc
}
