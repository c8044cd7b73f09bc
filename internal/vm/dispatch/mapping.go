package dispatch

import (
	"cmp"
	"context"
	"maps"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// Mapped is the mapping of one machine, or without a Group that of all.
type Mapped struct {
	Group  redoubt.GroupID `json:"group,omitempty"`
	Values runner.Mapping  `json:"values"`
}

var mappings = document.Versioned[Mapped]("machine-mapping") // by group

const allGroups = "*"

// Map changes the mapping of a group, or of all if id is empty.
func (d *Dispatcher) Map(ctx context.Context, id redoubt.GroupID, set runner.Mapping, unset []string) (err error) {
	if err = set.Check(); err == nil && id != "" && len(set) > 0 {
		_, err = d.machine(ctx, id)
	}
	if err != nil {
		return err
	}
	var unknown error
	err = amend(ctx, d, mappings, cmp.Or(string(id), allGroups), func(old *Mapped) *Mapped {
		m := &Mapped{id, runner.Mapping{}}
		maps.Copy(m.Values, cmp.Or(old, m).Values)
		for _, key := range unset {
			if m.Values[key] == "" {
				unknown = &redoubt.Error{Op: "remove the mapping key", Object: key, Err: redoubt.ErrNotFound, Hint: "run redoubt vm map to list the keys that are set; a key that is set for one group needs --group"}
				return old
			}
			delete(m.Values, key)
		}
		if maps.Copy(m.Values, set); len(m.Values) == 0 {
			return nil
		}
		return m
	})
	return cmp.Or(err, unknown)
}

// Mappings returns what Map has set.
func (d *Dispatcher) Mappings(ctx context.Context) ([]*Mapped, error) {
	err := d.o.Node.Barrier(ctx)
	all, unreadable := mappings.All(d.catalog)
	return all, cmp.Or(err, unreadable)
}

// Mapping returns what holds for a group.
func (d *Dispatcher) Mapping(id redoubt.GroupID) (runner.Mapping, error) {
	out := runner.Mapping{}
	for _, name := range []string{allGroups, string(id)} {
		if m, err := mappings.Get(d.catalog, name); err != nil {
			return nil, err
		} else if m != nil {
			maps.Copy(out, m.Values)
		}
	}
	return out, nil
}
