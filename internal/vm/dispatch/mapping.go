package dispatch

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/vm/addressplan"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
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
	if set.AddressRules(false) != nil || slices.ContainsFunc(unset, readdress.IsKey) {
		d.refreshAddresses(ctx)
	}
	name := cmp.Or(string(id), allGroups)
	return d.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		turn := addressTurn(c)
		var refusal error
		docs, err := mappings.Edit(c, name, func(old *Mapped) *Mapped {
			before, m := cmp.Or(old, &Mapped{}).Values, &Mapped{Group: id}
			m.Values, refusal = changeMapping(before, set, unset)
			if refusal == nil && !maps.Equal(before.AddressRules(false), m.Values.AddressRules(false)) {
				refusal = addressplan.CheckChange(d.addressSite("", nil), d.addressSite("", m))
			}
			if len(m.Values) == 0 {
				return nil
			}
			return m
		})
		if err = cmp.Or(err, refusal); err != nil || len(docs) == 0 {
			return nil, err
		}
		return append(docs, turn), nil
	})
}

// changeMapping returns a copy of m without the keys in unset, and with those in set. An address in a key
// may be spelled in any way.
func changeMapping(m, set runner.Mapping, unset []string) (runner.Mapping, error) {
	m = merge(m, nil)
	for _, key := range unset {
		if m[readdress.CanonicalKey(key)] == "" {
			return nil, &redoubt.Error{Op: "remove the mapping key", Object: key, Err: redoubt.ErrNotFound, Hint: "run redoubt vm map to list the keys that are set; a key that is set for one group needs --group"}
		}
		delete(m, readdress.CanonicalKey(key))
	}
	for key, value := range set {
		m[readdress.CanonicalKey(key)] = value
	}
	_, err := readdress.Parse(set) // It refuses two values for different spellings of one key.
	return m, err
}

// merge returns a new mapping in which the group's keys replace those for all groups.
func merge(all, group runner.Mapping) runner.Mapping {
	out := runner.Mapping{}
	maps.Copy(out, all)
	maps.Copy(out, group)
	return out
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
