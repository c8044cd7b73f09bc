// Package document gives typed access to the JSON documents of the catalog.
//
// A document that cannot be decoded is an error and never counts as absent: ErrVersion if its
// "format" is above 1, otherwise ErrCorrupt. Edit and Put refuse to replace such a document.
package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// format is the only version of a body that this program reads and writes.
const format = 1

// A Table is the documents of one kind, whose bodies hold a T. A nil *T stands for no document.
// Methods that return documents change nothing themselves: commit their result with Node.Amend.
type Table[T any] struct {
	Kind    string
	wrapped bool
}

// envelope is the body of a document in a versioned table.
type envelope[T any] struct {
	Format int `json:"format"`
	Value  *T  `json:"value"`
}

// Versioned returns a table whose bodies are {"format":1,"value":T}. Use it for new kinds.
func Versioned[T any](kind string) Table[T] { return register(Table[T]{kind, true}) }

// Plain returns a table whose bodies are the JSON of a T.
func Plain[T any](kind string) Table[T] { return register(Table[T]{kind, false}) }

// Get returns the value of a document, or nil if there is no such document.
func (t Table[T]) Get(c *catalog.Catalog, name string) (*T, error) {
	return t.Decode(c.Document(t.Kind, name))
}

// Value is like Get, but returns the zero value if there is no such document.
func (t Table[T]) Value(c *catalog.Catalog, name string) (zero T, _ error) {
	v, err := t.Get(c, name)
	if v == nil {
		return zero, err
	}
	return *v, nil
}

// All returns the values in the order of their names. If some documents cannot be decoded, it
// returns the others together with an error.
func (t Table[T]) All(c *catalog.Catalog) (all []*T, err error) {
	for _, d := range c.Documents(t.Kind) {
		if v, bad := t.Decode(d); bad != nil {
			err = errors.Join(err, bad)
		} else {
			all = append(all, v)
		}
	}
	return all, err
}

// Decode returns the value of a document of this table. The caller owns the value.
func (t Table[T]) Decode(d catalog.Document) (*T, error) {
	if len(d.Body) == 0 {
		return nil, nil
	}
	if n := formatOf(d.Body); n > format {
		return nil, &redoubt.Error{Op: "read catalog document", Object: d.Kind + "/" + d.Name,
			Err: fmt.Errorf("the document is stored in format version %d: %w", n, redoubt.ErrVersion), Hint: "upgrade this node to the version that the other nodes run"}
	}
	e := envelope[T]{Format: format}
	var into any = &e.Value
	if t.wrapped {
		e.Format, into = 0, &e
	}
	err := json.Unmarshal(d.Body, into)
	switch {
	case err != nil:
	case e.Format != format, t.wrapped && e.Value == nil:
		err = errors.New("the document lacks its format or value field")
	case e.Value == nil: // an empty list or map is stored as null
		return new(T), nil
	default:
		return e.Value, nil
	}
	return nil, &redoubt.Error{Op: "read catalog document", Object: d.Kind + "/" + d.Name,
		Err: fmt.Errorf("%v: %w", err, redoubt.ErrCorrupt), Hint: `see "A document of the catalog cannot be read" in docs/emergency/troubleshooting.md`}
}

// formatOf returns the number in a body's "format" member, or 0 if there is none.
func formatOf(body []byte) int {
	var head struct {
		Format int `json:"format"`
	}
	if !bytes.Contains(body, []byte(`"format"`)) || json.Unmarshal(body, &head) != nil {
		return 0
	}
	return head.Format
}

// Encode returns the body of a document that holds v.
func (t Table[T]) Encode(v *T) ([]byte, error) {
	switch {
	case v == nil:
		return nil, nil
	case t.wrapped:
		return json.Marshal(envelope[T]{format, v})
	}
	return json.Marshal(v)
}

// Edit returns the document with the value that change makes of its present one, or no document
// if that is the same. change may modify its argument, and returns nil to delete the document.
func (t Table[T]) Edit(c *catalog.Catalog, name string, change func(*T) *T) ([]catalog.Document, error) {
	d := c.Document(t.Kind, name)
	v, err := t.Decode(d)
	if err != nil {
		return nil, err
	}
	body, err := t.Encode(change(v))
	if err != nil || bytes.Equal(body, d.Body) {
		return nil, err
	}
	d.Body = body
	return []catalog.Document{d}, nil
}

// Put is Edit with a value that does not depend on the present one.
func (t Table[T]) Put(c *catalog.Catalog, name string, v *T) ([]catalog.Document, error) {
	return t.Edit(c, name, func(*T) *T { return v })
}

// Orphans returns the deletions of the documents whose group no longer exists. It is for tables
// whose documents are named after groups.
func (t Table[T]) Orphans(c *catalog.Catalog) (deletions []catalog.Document) {
	for _, d := range c.Documents(t.Kind) {
		if _, ok := c.Group(redoubt.GroupID(d.Name)); !ok {
			d.Body = nil
			deletions = append(deletions, d)
		}
	}
	return deletions
}

// An Entry is the decoded value of one version of a document. Its zero value stands for no document.
type Entry[T any] struct {
	Version uint64
	Value   T // shared: do not modify it
}

// Refresh returns the entry for d. It decodes d only if its version is not that of old.
func (t Table[T]) Refresh(old Entry[T], d catalog.Document) (Entry[T], error) {
	if old.Version == d.Version {
		return old, nil
	}
	v, err := t.Decode(d)
	if v == nil {
		return Entry[T]{}, err
	}
	return Entry[T]{d.Version, *v}, nil
}

// A Cache holds the entries of a table by name. It is replaced and never modified, so readers can share it.
type Cache[T any] map[string]Entry[T]

// Load replaces the cache by one with the catalog's current documents.
func (t Table[T]) Load(c *catalog.Catalog, cache *Cache[T]) (err error) {
	next := Cache[T]{}
	for _, d := range c.Documents(t.Kind) {
		if next[d.Name], err = t.Refresh((*cache)[d.Name], d); err != nil {
			return err
		}
	}
	*cache = next
	return nil
}

// Replace returns the document that replaces the cached version by v. T must always be encodable.
func (t Table[T]) Replace(cache Cache[T], name string, v *T) catalog.Document {
	body, _ := t.Encode(v)
	return catalog.Document{Kind: t.Kind, Name: name, Version: cache[name].Version, Body: body}
}

// Stage is like Replace, and also replaces the cache by one that has v, to preview the change.
func (t Table[T]) Stage(cache *Cache[T], name string, v T) []catalog.Document {
	d, next := t.Replace(*cache, name, &v), Cache[T]{}
	maps.Copy(next, *cache)
	next[name] = Entry[T]{d.Version, v}
	*cache = next
	return []catalog.Document{d}
}

// checks holds a func(catalog.Document) error for each kind that has a table.
var checks sync.Map

func register[T any](t Table[T]) Table[T] {
	checks.LoadOrStore(t.Kind, func(d catalog.Document) error {
		_, err := t.Decode(d)
		return err
	})
	return t
}

// Check returns the error of decoding d with the table of its kind, if there is such a table.
func Check(d catalog.Document) error {
	if check, ok := checks.Load(d.Kind); ok {
		return check.(func(catalog.Document) error)(d)
	}
	return nil
}

// A Checker finds the documents of one catalog that cannot be decoded. Its zero value is ready to
// use, and it decodes each version of a document only once.
type Checker struct {
	mu       sync.Mutex
	revision uint64
	results  map[documentVersion]error
	errs     []error
}

type documentVersion struct {
	kind, name string
	version    uint64
}

// Errors returns an error for each such document, sorted by kind and name.
func (k *Checker) Errors(c *catalog.Catalog) []error {
	k.mu.Lock()
	defer k.mu.Unlock()
	// Replacing a damaged document of a catalog.LogPrefix kind does not change the revision.
	revision := c.DocumentRevision()
	if revision == k.revision && len(k.errs) == 0 {
		return nil
	}
	var kinds []string
	for kind := range checks.Range {
		kinds = append(kinds, kind.(string))
	}
	slices.Sort(kinds)
	earlier := k.results
	k.revision, k.results, k.errs = revision, make(map[documentVersion]error, len(earlier)), nil
	for _, kind := range kinds {
		for _, d := range c.Documents(kind) {
			key := documentVersion{kind, d.Name, d.Version}
			err, known := earlier[key]
			if !known {
				err = Check(d)
			}
			if k.results[key] = err; err != nil {
				k.errs = append(k.errs, err)
			}
		}
	}
	return k.errs
}
