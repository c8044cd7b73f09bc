package dispatch

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// shelf is a kind of the catalog's documents, whose bodies are Ts: docs/formats/runner.md.
type shelf[T any] string

type body[T any] struct {
	Format int `json:"format"`
	Value  *T  `json:"value"`
}

// get returns nil if there is no such document.
func (s shelf[T]) get(c *catalog.Catalog, name string) (*T, error) {
	return s.decode(c.Document(string(s), name))
}

func (s shelf[T]) decode(d catalog.Document) (*T, error) {
	var b body[T]
	if len(d.Body) > 0 && (json.Unmarshal(d.Body, &b) != nil || b.Format != 1 || b.Value == nil) {
		return nil, &redoubt.Error{Op: "read " + d.Kind, Object: d.Name, Err: redoubt.ErrVersion, Hint: "run the same version on all nodes"}
	}
	return b.Value, nil
}

// all returns those that can be read, in the order of their names.
func (s shelf[T]) all(c *catalog.Catalog) (out []*T) {
	for _, d := range c.Documents(string(s)) {
		if v, err := s.decode(d); err == nil {
			out = append(out, v)
		}
	}
	return out
}

// edit returns the document as change leaves it, for Amend; none if it is the same. To
// change, nil stands for no document.
func (s shelf[T]) edit(c *catalog.Catalog, name string, change func(*T) *T) ([]catalog.Document, error) {
	d := c.Document(string(s), name)
	v, err := s.decode(d)
	if err != nil {
		return nil, err
	}
	var text []byte
	if v = change(v); v != nil {
		text, err = json.Marshal(body[T]{1, v})
	}
	if err != nil || bytes.Equal(text, d.Body) {
		return nil, err
	}
	d.Body = text
	return []catalog.Document{d}, nil
}

func (s shelf[T]) change(ctx context.Context, d *Dispatcher, name string, change func(*T) *T) error {
	return d.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return s.edit(c, name, change) })
}

func (s shelf[T]) put(ctx context.Context, d *Dispatcher, name string, v *T) error {
	return s.change(ctx, d, name, func(*T) *T { return v })
}

func refuse(op string, group redoubt.GroupID, is error, hint, why string, v ...any) error {
	return &redoubt.Error{Op: op, Object: string(group), Err: redoubt.NewRemoteError(fmt.Sprintf(why, v...), is), Hint: hint}
}
