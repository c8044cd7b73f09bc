package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A Document is one revision of a small, named JSON value that is stored beside the points.
type Document struct {
	Written time.Time

	stored original
}

// documentPrefix returns the prefix of a document's revisions, or of all documents if name is empty.
func (a *Archive) documentPrefix(name string) string {
	if name == "" {
		return a.id + "/documents/"
	}
	return a.id + "/documents/" + tag(a.nameKey, "document "+name) + "-"
}

// Documents lists the revisions of the document with this name, newest first.
func (a *Archive) Documents(ctx context.Context, name string) (all []Document, _ error) {
	names, _, err := a.bucket.originals(ctx, a.documentPrefix(name), a.nameKey)
	slices.SortStableFunc(names, func(a, b original) int { return cmp.Compare(b.sequence(), a.sequence()) })
	for _, o := range names {
		all = append(all, Document{time.Unix(int64(o.number(2)), 0), o})
	}
	return all, err
}

// ReadDocument decodes a revision into value. Damage is reported as redoubt.ErrCorrupt.
func (a *Archive) ReadDocument(ctx context.Context, d Document, value any) error {
	text, _, err := a.documentText(ctx, d)
	if err == nil && json.Unmarshal(text, value) != nil {
		err = damaged("%s is invalid", d.stored.name)
	}
	return err
}

func (a *Archive) documentText(ctx context.Context, d Document) (text []byte, o object, err error) {
	err = d.stored.authentic(func(v listed) (err error) {
		o = v.object
		text, err = a.getJSON(ctx, o, v.size)
		return err
	})
	return text, o, err
}

// PutDocument makes value the newest revision of a document, and locks it for as long as any point
// is locked now. If the value is unchanged, only the lock is extended. Collect keeps the newest
// revision, and deletes the others when their locks have ended.
func (a *Archive) PutDocument(ctx context.Context, name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	until, err := a.lastLock(ctx, wholeSecond(time.Now().Add(maxSkew)))
	if err != nil {
		return err
	}
	revisions, err := a.Documents(ctx, name)
	if err != nil {
		return err
	}
	var sequence uint64
	if len(revisions) > 0 {
		old, o, err := a.documentText(ctx, revisions[0])
		if err == nil && bytes.Equal(old, text) {
			if err = a.bucket.extend(ctx, o, until); err == nil {
				return nil
			}
		}
		if err != nil && !errors.Is(err, errDamaged) {
			return err
		}
		sequence = revisions[0].stored.sequence()
	}
	name = fmt.Sprintf("%s%d-%d-%s-", a.documentPrefix(name), sequence+1, time.Now().Unix(), randomHex(16))
	_, _, err = a.putJSON(ctx, name+tag(a.nameKey, name), json.RawMessage(text), until)
	return err
}

// markDocuments keeps the newest revision of each document.
func (c *collector) markDocuments(ctx context.Context) error {
	all, err := c.a.Documents(ctx, "")
	seen := map[string]bool{}
	for _, d := range all {
		if name := d.stored.field(0); !seen[name] {
			seen[name] = true
			c.need(object{Name: d.stored.name}, false)
		}
	}
	return err
}
