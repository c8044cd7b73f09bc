// Package link holds the hosts of a primary site to one limit together. The catalog has the
// limits; the leader of the secondary lends each host a share (Broker), which the host
// renews every second (Share). See docs/guides/bandwidth.md.
package link

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Limit holds for the hosts behind one link together.
type Limit struct {
	Name     string            `json:"name"`
	Schedule string            `json:"schedule"`         // see config.ParseLimit
	Labels   map[string]string `json:"labels,omitempty"` // a host has all of them; none: any host
}

// All limits are one document.
const documentName = "limits"

var (
	limitTable = document.Plain[[]Limit]("link")
	labelTable = document.Plain[map[string]string]("labels") // by host
)

// Limits returns them in the order in which they are tried: by falling number of labels, then by name.
func Limits(c *catalog.Catalog) ([]Limit, error) {
	return limitTable.Value(c, documentName)
}

// Of returns the limit of a host, nil if it has none.
func Of(c *catalog.Catalog, host string) (*Limit, error) {
	all, err := Limits(c)
	if len(all) == 0 {
		return nil, err
	}
	labels, err := labelTable.Value(c, host)
	if i := slices.IndexFunc(all, func(l Limit) bool { return l.chooses(labels) }); i >= 0 {
		return &all[i], err
	}
	return nil, err
}

func (l Limit) chooses(labels map[string]string) bool {
	for k, want := range l.Labels {
		if v, ok := labels[k]; !ok || v != want {
			return false
		}
	}
	return true
}

// Set adds a limit, or replaces the one of its name.
func Set(ctx context.Context, n *cluster.Node, l Limit) error {
	_, err := config.ParseLimit(cmp.Or(l.Schedule, " "))
	if err := cmp.Or(redoubt.ValidName("link", l.Name), err, config.CheckLabels("labels", l.Labels)); err != nil {
		return err
	}
	return amend(ctx, n, l.Name, func(others []Limit, _ bool) ([]Limit, error) {
		if i := slices.IndexFunc(others, func(o Limit) bool { return maps.Equal(o.Labels, l.Labels) }); i >= 0 {
			return nil, &redoubt.Error{Op: "set link", Object: l.Name, Err: fmt.Errorf("link %s already selects the same hosts for its bandwidth limit: %w", others[i].Name, redoubt.ErrExists),
				Hint: "change the bandwidth limit of the existing link, or select other hosts with --label"}
		}
		return append(others, l), nil
	})
}

// Delete takes a limit away.
func Delete(ctx context.Context, n *cluster.Node, name string) error {
	return amend(ctx, n, name, func(others []Limit, found bool) ([]Limit, error) {
		if !found {
			return nil, &redoubt.Error{Op: "delete link", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt link list` to list the links"}
		}
		return others, nil
	})
}

// amend stores what change makes of the limits but the one of that name.
func amend(ctx context.Context, n *cluster.Node, name string, change func(others []Limit, found bool) ([]Limit, error)) error {
	return n.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		all, err := Limits(c)
		if err != nil {
			return nil, err
		}
		others := slices.DeleteFunc(all, func(l Limit) bool { return l.Name == name })
		if all, err = change(others, len(others) < len(all)); err != nil {
			return nil, err
		}
		slices.SortFunc(all, func(a, b Limit) int { return cmp.Or(len(b.Labels)-len(a.Labels), cmp.Compare(a.Name, b.Name)) })
		return limitTable.Put(c, documentName, &all)
	})
}
