package config

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// KeyShared is the setting that lets a disk have several writers.
const KeyShared = "nbd.shared"

// GroupKeys returns the dotted keys of a group's settings, such as journal.max: all
// that a group has but its name, disks and labels.
func GroupKeys() (keys []string) {
	for key := range new(Group).settings() {
		keys = append(keys, key)
	}
	return keys
}

// HostOnly reports whether a key names something that the daemon opens or runs with
// its rights on the host. The secondary site has no say in those.
func HostOnly(key string) bool {
	return slices.Contains([]string{"journal.dir", "hooks.scripts", "hooks.mounts", "nbd.listen", "nbd.users", KeyCaptureVM, KeyCaptureExclude, KeyCaptureServer}, key)
}

// Set gives one of GroupKeys a value as the file would have it; a list is "a,b". It
// does not check ranges. The error is of type Faults, and g is unchanged then.
func (g *Group) Set(key, value string) error {
	return g.set(key, value).orNil()
}

func (g *Group) set(key, value string) Faults {
	for k, field := range g.settings() {
		if k != key {
			continue
		}
		v := reflect.New(field.Type()).Elem()
		if list, ok := v.Addr().Interface().(*[]string); ok {
			for item := range strings.SplitSeq(value, ",") {
				if item = strings.TrimSpace(item); item != "" {
					*list = append(*list, item)
				}
			}
		} else if err := setScalar(v, value); err != nil {
			return Faults{{Key: key, Message: fmt.Sprintf("%q is not valid", value), Hint: redoubt.Hint(err)}}
		}
		field.Set(v)
		return nil
	}
	return Faults{{Key: key, Message: "unknown key", Hint: suggestion(nearestName(key, GroupKeys()), GroupKeys())}}
}

// Values returns each of GroupKeys with its value, as Set reads it. Equal sizes and
// durations have equal texts.
func (g *Group) Values() map[string]string { return texts(g.settings()) }

// Values returns each dotted key outside of the groups with its value.
func (c *Config) Values() map[string]string {
	values := texts(keysOf(c, "source.groups"))
	if c.Target != nil {
		for _, key := range []string{"target.scrub.rate", "target.repair.rate"} {
			values[key] = cmp.Or(values[key], "automatic")
		}
	}
	return values
}

func texts(fields iter.Seq2[string, reflect.Value]) map[string]string {
	out := map[string]string{}
	for key, field := range fields {
		out[key] = fmt.Sprint(field.Interface())
		if field.Kind() == reflect.Slice {
			var items []string
			for _, item := range field.Seq2() {
				items = append(items, fmt.Sprint(item.Interface()))
			}
			out[key] = strings.Join(items, ",")
		}
	}
	return out
}

// settings yields each of GroupKeys with its field.
func (g *Group) settings() iter.Seq2[string, reflect.Value] {
	return keysOf(g, "name", "disks", "labels", "-")
}

// keysOf yields the dotted keys of the struct that p points to, each with its field.
func keysOf(p any, but ...string) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		leaves("", reflect.ValueOf(p), func(key string, v reflect.Value) bool { return slices.Contains(but, key) || yield(key, v) })
	}
}

func leaves(key string, v reflect.Value, yield func(string, reflect.Value) bool) bool {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
		return !v.IsValid() || yield(key, v)
	}
	for i := range v.NumField() {
		if !leaves(join(key, v.Type().Field(i).Tag.Get("yaml")), v.Field(i), yield) {
			return false
		}
	}
	return true
}

// CheckSettings returns what is wrong with the settings of a site policy, laid over
// the defaults. Keys that are HostOnly are refused. The error is of type Faults.
func CheckSettings(settings map[string]string) error {
	var g Group
	g.preset()
	g.NBD.Listen = "127.0.0.1:10809" // clients need an address, which is the host's to say
	k := &checker{}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if HostOnly(key) {
			k.Add(key, "can be set only on the host", "on the host, run: redoubt group set GROUP "+key+"=VALUE")
			continue
		}
		k.Faults = append(k.Faults, g.set(key, settings[key])...)
	}
	k.settings("", g)
	return k.Faults.below("").orNil()
}

// CheckGroup returns what would be wrong with g as the only group of the source c.
// The error is of type Faults, whose keys are those within the group.
func (c *Config) CheckGroup(g Group) error {
	alone := *c
	alone.Source = &Source{Targets: c.Source.Targets, Groups: []Group{g}}
	k := &checker{}
	k.sockets(&alone)
	k.source(&alone)
	return k.Faults.below("source.groups[0]").orNil()
}

// noteSaid fills Said of each group, from the keys that were seen in the file.
func (c *Config) noteSaid(seen map[string]position) {
	if c.Source == nil {
		return
	}
	for i := range c.Source.Groups {
		g := &c.Source.Groups[i]
		said := g.Values()
		maps.DeleteFunc(said, func(key, _ string) bool {
			_, ok := seen[fmt.Sprintf("source.groups[%d].%s", i, key)]
			return !ok
		})
		if len(said) > 0 {
			g.Said = said
		}
	}
}
