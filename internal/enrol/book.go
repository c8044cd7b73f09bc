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
	"github.com/redoubt-dr/redoubt/internal/document"
)

// The kinds of documents in the catalog.
const (
	kindSite   = "site"   // one, of that name
	kindHost   = "host"   // by ROLE/NAME
	kindToken  = "token"  // by ID
	kindLabels = "labels" // by the name of a source; policies read them
)

// The tables tell package document what each kind holds.
var (
	_ = document.Plain[site](kindSite)
	_ = document.Plain[Host](kindHost)
	_ = document.Plain[Grant](kindToken)
	_ = document.Plain[map[string]string](kindLabels)
)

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
	b := &book{catalog: c, now: now, read: c.Document(kindSite, kindSite)}
	b.site, _ = decode[site](b, b.read)
	return b
}

// close returns what has changed. The site's document is always a part of that, and was
// read first: so of two books that were open at once only one takes effect.
func (b *book) close() ([]catalog.Document, error) {
	before, _ := decode[site](b, b.read)
	if !bytes.Equal(encode(before), encode(b.site)) {
		// By the clock too: a catalog that comes back from a backup must outbid what hosts have.
		b.site.Serial = max(b.site.Serial+1, uint64(max(b.now.UnixMilli(), 0)))
	} else if len(b.changes) == 0 {
		return nil, b.err
	}
	b.read.Body = encode(b.site)
	return append(b.changes, b.read), b.err
}

func get[T any](b *book, kind, name string) (T, bool) {
	return decode[T](b, b.catalog.Document(kind, name))
}

func all[T any](b *book, kind string) (out []T) {
	for _, d := range b.catalog.Documents(kind) {
		if v, ok := decode[T](b, d); ok {
			out = append(out, v)
		}
	}
	return out
}

func (b *book) put(kind, name string, v any) { b.write(kind, name, encode(v)) }
func (b *book) delete(kind, name string)     { b.write(kind, name, nil) }

func (b *book) write(kind, name string, body []byte) {
	if d := b.catalog.Document(kind, name); !bytes.Equal(d.Body, body) {
		b.err = cmp.Or(b.err, document.Check(d))
		d.Body = body
		b.changes = append(b.changes, d)
	}
}

func (b *book) changed(kind, name string) bool {
	return slices.ContainsFunc(b.changes, func(d catalog.Document) bool { return d.Kind == kind && d.Name == name })
}

func decode[T any](b *book, d catalog.Document) (v T, ok bool) {
	p, err := document.Plain[T](d.Kind).Decode(d)
	if b.err = cmp.Or(b.err, err); p == nil {
		return v, false
	}
	return *p, true
}

func encode(v any) []byte {
	b, _ := json.Marshal(v) // the types of this package have nothing that could fail
	return b
}

func refuse(op, object string, is error, hint, why string, v ...any) error {
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("%s: %w", fmt.Sprintf(why, v...), is), Hint: hint}
}
