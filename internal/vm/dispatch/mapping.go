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
func (d *Dispatcher) Map(ctx context.Context, id redoubt.GroupID, set runner.Mapping, unset []string) error {
	if err := d.prepareMap(ctx, MappingEdit{id, set, unset}); err != nil {
		return err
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

// A MappingEdit has the arguments of Map.
type MappingEdit struct {
	Group redoubt.GroupID
	Set   runner.Mapping
	Unset []string
}

// prepareMap checks an edit by itself, and reads the addresses that it must be compared with.
func (d *Dispatcher) prepareMap(ctx context.Context, e MappingEdit) (err error) {
	if err = e.Set.Check(); err == nil && e.Group != "" && len(e.Set) > 0 {
		_, err = d.machine(ctx, e.Group)
	}
	if err == nil && (e.Set.AddressRules(false) != nil || slices.ContainsFunc(e.Unset, readdress.IsKey)) {
		d.refreshAddresses(ctx)
	}
	return err
}

// CheckMap returns the error that Map would return for the last edit, after the others. Each edit
// must be about another group.
func (d *Dispatcher) CheckMap(ctx context.Context, edits []MappingEdit) error {
	last := len(edits) - 1
	if err := d.prepareMap(ctx, edits[last]); err != nil {
		return err
	}
	var edited []*Mapped
	var before runner.Mapping
	for _, e := range edits {
		old, err := mappings.Value(d.catalog, cmp.Or(string(e.Group), allGroups))
		if err != nil {
			return err
		}
		values, err := changeMapping(old.Values, e.Set, e.Unset)
		if err != nil {
			return err
		}
		before, edited = old.Values, append(edited, &Mapped{e.Group, values})
	}
	if maps.Equal(before.AddressRules(false), edited[last].Values.AddressRules(false)) {
		return nil
	}
	return addressplan.CheckChange(d.addressSite("", edited[:last]...), d.addressSite("", edited...))
}

// ExportMappings returns the mappings in a catalog by group, and that of all groups under "".
func ExportMappings(c *catalog.Catalog) (map[string]map[string]string, error) {
	all, err := mappings.All(c)
	out := map[string]map[string]string{}
	for _, m := range all {
		out[string(m.Group)] = m.Values
	}
	return out, err
}

// Mapped reports whether the mapping of a group, or of all groups, has the values in set and none
// of the keys in unset.
func (d *Dispatcher) Mapped(id redoubt.GroupID, set runner.Mapping, unset []string) bool {
	m, err := mappings.Value(d.catalog, cmp.Or(string(id), allGroups))
	if err != nil || slices.ContainsFunc(unset, func(key string) bool { return m.Values[readdress.CanonicalKey(key)] != "" }) {
		return false
	}
	after, err := changeMapping(m.Values, set, nil)
	return err == nil && maps.Equal(after, m.Values)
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
