package enrol

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// The tables of the catalog's documents: see docs/internals/formats/enrol.md.
var (
	siteTable  = document.Plain[site](siteDocument)
	hostTable  = document.Plain[Host]("host")                // by ROLE/NAME
	tokenTable = document.Plain[Grant]("token")              // by ID
	labelTable = document.Plain[map[string]string]("labels") // by the name of a host; policies read them
)

// siteDocument is the kind and the name of the one document in siteTable.
const siteDocument = "site"

// site is what the catalog has of the site as a whole.
type site struct {
	pki.Trust
	Without []string `json:"without,omitempty"` // ROLE/NAME of those that the rotation does not wait for
}

// book is one reading of the site's documents, and the changes that follow from it.
type book struct {
	catalog *catalog.Catalog
	now     time.Time
	site    site // changed in place

	read    catalog.Document // of site
	changes []catalog.Document
	err     error // a document could not be read

	endedTokens int // by revocations
}

func openBook(c *catalog.Catalog, now time.Time) *book {
	b := &book{catalog: c, now: now, read: c.Document(siteTable.Kind, siteDocument)}
	b.site, _ = decode(b, siteTable, b.read)
	return b
}

// close returns what has changed. The site's document is always a part of that, and was
// read first: so of two books that were open at once only one takes effect.
func (b *book) close() ([]catalog.Document, error) {
	before, _ := decode(b, siteTable, b.read)
	if !bytes.Equal(encode(before), encode(b.site)) {
		// By the clock too: a catalog that comes back from a backup must outbid what hosts have.
		b.site.Serial = max(b.site.Serial+1, uint64(max(b.now.UnixMilli(), 0)))
	} else if len(b.changes) == 0 {
		return nil, b.err
	}
	b.read.Body = encode(b.site)
	return append(b.changes, b.read), b.err
}

// get returns the value of a document, and whether it exists. Like all and put, it leaves an
// error in the book for close to return.
func get[T any](b *book, t document.Table[T], name string) (T, bool) {
	return decode(b, t, b.catalog.Document(t.Kind, name))
}

func all[T any](b *book, t document.Table[T]) (out []T) {
	for _, d := range b.catalog.Documents(t.Kind) {
		if v, ok := decode(b, t, d); ok {
			out = append(out, v)
		}
	}
	return out
}

// put adds a change to the book. A nil v deletes the document.
func put[T any](b *book, t document.Table[T], name string, v *T) {
	docs, err := t.Put(b.catalog, name, v)
	b.changes, b.err = append(b.changes, docs...), cmp.Or(b.err, err)
}

func (b *book) changed(kind, name string) bool {
	return slices.ContainsFunc(b.changes, func(d catalog.Document) bool { return d.Kind == kind && d.Name == name })
}

func decode[T any](b *book, t document.Table[T], d catalog.Document) (v T, ok bool) {
	p, err := t.Decode(d)
	if b.err = cmp.Or(b.err, err); p == nil {
		return v, false
	}
	return *p, true
}

func encode(v any) []byte {
	b, _ := json.Marshal(v) // the types of this package have nothing that could fail
	return b
}

// StoredTrust returns the trust that a catalog holds. It is empty for a site without a CA.
func StoredTrust(c *catalog.Catalog) (pki.Trust, error) {
	s, err := siteTable.Value(c, siteDocument)
	return s.Trust, err
}

func refuse(op, object string, is error, hint, why string, v ...any) error {
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("%s: %w", fmt.Sprintf(why, v...), is), Hint: hint}
}
