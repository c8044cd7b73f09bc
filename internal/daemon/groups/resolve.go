package groups

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Setting is the value of a key, and who says so.
type Setting struct{ Value, From string }

// Who says a setting, if no policy does.
const (
	FromDefault = "default"
	FromFile    = "file"    // the host's configuration
	FromCommand = "command" // at the host
	FromBefore  = "kept"    // what is asked for now could not be applied
)

// Policy returns what the site says of a group that has these labels of its own, by
// config.GroupKeys. It does not wait, nor call the Registry. Nil says nothing.
type Policy func(group string, labels map[string]string) map[string]Setting

// Unapplied is a setting that is asked for and not in force.
type Unapplied struct {
	Setting
	Why string
}

// Group is what is in force for a group. All maps but Labels are by config.GroupKeys.
type Group struct {
	Name       string
	From       string // FromFile or FromCommand
	Labels     map[string]string
	Disks      []Disk
	Settings   map[string]Setting   // every key
	Deviations map[string]Setting   // what the policy says, where the host says otherwise
	Unapplied  map[string]Unapplied // what could not be applied
	Err        error                // why the group is not served; nil: it is
	Leftover   error                // after Delete: why bitmaps or files of Redoubt may remain with the group's VM
	Changed    bool                 // after a command: it has changed the host's list of groups

	config  config.Group
	lenient bool // not only the file speaks of it, which is checked before each reload
	notes   []string
}

// NodeSettings returns the keys of a configuration outside of its groups.
func NodeSettings(c *config.Config) map[string]Setting {
	out, defaults := map[string]Setting{}, c.Defaults().Values()
	for key, value := range c.Values() {
		out[key] = Setting{value, FromFile}
		if key != "name" && value == defaults[key] {
			out[key] = Setting{value, FromDefault}
		}
	}
	return out
}

// said returns the group as the host alone has it, without what cannot be read.
func (s Spec) said(c *config.Config) (g config.Group, err error) {
	g = c.NewGroup(s.Name)
	g.Labels = s.Labels
	if s.isServer() {
		setServerDefaults(&g, c)
	}
	for _, d := range s.Disks {
		g.Disks = append(g.Disks, config.Disk(d))
	}
	for _, key := range slices.Sorted(maps.Keys(s.Settings)) {
		err = errors.Join(err, g.Set(key, s.Settings[key]))
	}
	return g, err
}

// valid is config.CheckGroup, but an address may lack its clients: a policy may bring
// them, and without any nothing is served beyond the loopback.
func valid(c *config.Config, g config.Group) error {
	if g.NBD.Listen != "" && len(g.NBD.Clients) == 0 {
		g.NBD.Clients = []string{"any"}
	}
	return c.CheckGroup(g)
}

// resolve lays the policy over the defaults, and what the host says over both.
func resolve(c *config.Config, rec record, p Policy) Group {
	g := Group{Name: rec.Name, From: FromCommand, Labels: rec.Labels, Disks: rec.Disks, lenient: !rec.inFile, notes: rec.notes,
		Settings: map[string]Setting{}, Deviations: map[string]Setting{}, Unapplied: map[string]Unapplied{}}
	if rec.inFile {
		g.From = FromFile
	}
	g.config, _ = rec.said(c) // a key of a newer version is no reason not to serve it
	var policy map[string]Setting
	if p != nil {
		policy = p(rec.Name, rec.Labels)
	}
	open := map[string]Setting{}
	for key, s := range policy {
		switch _, said := rec.Settings[key]; {
		case config.HostOnly(key):
			g.Unapplied[key] = Unapplied{s, "this setting can only be changed on the host itself"}
		case rec.isServer() && (key == config.KeyCaptureMode || strings.HasPrefix(key, "journal.")):
			// These do not apply. A server has one mode, and a journal that suits a disk would use up its memory.
		case key == config.KeyCaptureMode && s.Value != g.config.Capture.Mode: // a group keeps the mode that it was created with
			g.Deviations[key] = s
		case !said:
			open[key], g.lenient = s, true
		case canonical(key, s.Value) != canonical(key, rec.Settings[key]):
			g.Deviations[key] = s
		}
	}
	g.lay(c, open)
	for key, value := range g.config.Values() {
		from := FromDefault
		if _, said := rec.Settings[key]; said {
			from = g.From
		} else if s, ok := open[key]; ok && g.Unapplied[key].Why == "" {
			from = s.From
		}
		g.Settings[key] = Setting{value, from}
	}
	return g
}

// lay takes those settings that go together with the group's. One may need another, as a
// small journal needs small segments, so it goes round while any is taken.
func (g *Group) lay(c *config.Config, settings map[string]Setting) {
	left := slices.Sorted(maps.Keys(settings))
	for before := 0; len(left) != before; {
		before = len(left)
		left = slices.DeleteFunc(left, func(key string) bool {
			with := g.config
			err := with.Set(key, settings[key].Value)
			if err == nil {
				err = valid(c, with)
			}
			if err != nil {
				g.Unapplied[key] = Unapplied{settings[key], err.Error()}
				return false
			}
			g.config = with
			delete(g.Unapplied, key)
			return true
		})
	}
}

// canonical returns the one way in which a value is shown.
func canonical(key, value string) string {
	var g config.Group
	if g.Set(key, value) != nil {
		return value
	}
	return g.Values()[key]
}

// source returns the group as package source takes it.
func (g Group) source() source.GroupConfig {
	gc := From(&config.Source{Groups: []config.Group{g.config}})[0]
	gc.Lenient, gc.Begun = g.lenient, g.From == FromCommand
	gc.Plain = len(gc.Clients) == 0 && g.Settings["nbd.clients"].From == g.From
	return gc
}
