package dispatch

import (
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// amend commits what change makes of a document. docs/internals/formats/runner.md describes the tables.
func amend[T any](ctx context.Context, d *Dispatcher, t document.Table[T], name string, change func(*T) *T) error {
	return d.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return t.Edit(c, name, change) })
}

func put[T any](ctx context.Context, d *Dispatcher, t document.Table[T], name string, v *T) error {
	return amend(ctx, d, t, name, func(*T) *T { return v })
}

func refuse(op string, group redoubt.GroupID, is error, hint, why string, v ...any) error {
	return &redoubt.Error{Op: op, Object: string(group), Err: redoubt.NewRemoteError(fmt.Sprintf(why, v...), is), Hint: hint}
}
