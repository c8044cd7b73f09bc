package runner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// The comparison lists every difference between the domain at home and the one that the runner
// would start. It knows nothing of libvirt's schema, so it also finds elements and attributes
// that were added after this program was written. Only the two lists below are exempt, and
// what the builder has marked with expect. @NAME is an attribute, and . the element's text.
const (
	// hostOnly identifies the domain or a device to its host. The guest does not see it.
	hostOnly = `name uuid metadata devices/emulator devices/disk/backingStore devices/interface/target devices/channel/source
devices/graphics/listen devices/graphics/@port devices/graphics/@autoport devices/graphics/@listen devices/graphics/@socket`

	// rewritten is supplied by the runner. It is a difference only if the runner has none.
	rewritten = `os/nvram os/kernel/. os/initrd/. os/dtb/. os/loader/@readonly devices/serial/log devices/rng/backend/.
devices/disk/@type devices/disk/source devices/disk/driver/@name devices/disk/driver/@type
devices/disk/driver/@error_policy devices/disk/driver/@rerror_policy`
)

// part is an element, or one of its attributes.
type part struct {
	element   *etree.Element
	attribute string // empty for the element itself
}

// expect exempts an element of either domain from the comparison, or only the named attributes.
func (b *builder) expect(e *etree.Element, attributes ...string) {
	if len(attributes) == 0 {
		b.expected[part{element: e}] = true
	}
	for _, name := range attributes {
		b.expected[part{e, name}] = true
	}
}

// explain records why an element of the domain at home is changed or left out.
func (b *builder) explain(home *etree.Element, format string, v ...any) {
	if home != nil {
		b.reasons[home] = fmt.Sprintf(format, v...)
	}
}

func listed(patterns string, at []string, last ...string) bool {
	at = append(slices.Clip(at), last...)
	return slices.ContainsFunc(strings.Fields(patterns), func(p string) bool { return matches(p, at) })
}

// difference is one line of the report, without the labels of the elements that it applies to.
type difference struct{ path, what string }

type comparison struct {
	*builder
	order  []difference
	labels map[difference][]string
}

// differences returns one line for each difference. Elements that differ in the same way share a line.
func (b *builder) differences() (lines []string) {
	c := &comparison{builder: b, labels: map[difference][]string{}}
	c.compare(b.home, b.domain, nil, "")
	for _, d := range c.order {
		if labels := strings.Join(c.labels[d], ", "); strings.Trim(labels, ", ") != "" {
			d.path += " (" + redoubt.Clip(labels, 400) + ")"
		}
		lines = append(lines, d.path+": "+d.what)
	}
	return lines
}

func (c *comparison) report(at []string, label, what string, home *etree.Element) {
	if reason := c.reasons[home]; reason != "" {
		what += ", because " + reason
	}
	d := difference{cmp.Or(strings.Join(at, "/"), "domain"), what}
	if c.labels[d] == nil {
		c.order = append(c.order, d)
	}
	c.labels[d] = append(c.labels[d], label)
}

// compare reports how here differs from home. Both lie at the path at, in the device with that label.
func (c *comparison) compare(home, here *etree.Element, at []string, label string) {
	if changes := c.changes(home, here, at); len(changes) > 0 {
		c.report(at, label, strings.Join(changes, ", "), home)
	}
	// A copy is compared with its original, and an element that the builder has made with the
	// first one of its name that was not copied.
	copies, made := map[*etree.Element]*etree.Element{}, map[string][]*etree.Element{}
	for _, e := range here.ChildElements() {
		if original := c.originals[e]; original != nil {
			copies[original] = e
		} else {
			made[e.FullTag()] = append(made[e.FullTag()], e)
		}
	}
	for _, e := range home.ChildElements() {
		tag, counterpart := e.FullTag(), copies[e]
		if counterpart == nil && len(made[tag]) > 0 {
			counterpart, made[tag] = made[tag][0], made[tag][1:]
		}
		switch at := append(slices.Clip(at), tag); {
		case c.exempt(e, at):
		case counterpart == nil:
			c.report(at, cmp.Or(label, labelOf(e)), "left out", e)
		case !listed(rewritten, at):
			c.compare(e, counterpart, at, cmp.Or(label, labelOf(e)))
		}
	}
	for _, e := range here.ChildElements() {
		at := append(slices.Clip(at), e.FullTag())
		if slices.Contains(made[e.FullTag()], e) && !c.exempt(e, at) && !listed(rewritten, at) {
			c.report(at, cmp.Or(label, labelOf(e)), "added", nil)
		}
	}
}

// exempt reports whether the element at a path is left out of the comparison.
func (c *comparison) exempt(e *etree.Element, at []string) bool {
	return c.expected[part{element: e}] || listed(hostOnly, at)
}

// changes describes how the attributes and the text of two elements differ.
func (c *comparison) changes(home, here *etree.Element, at []string) (changes []string) {
	note := func(key, name, was, is string) {
		switch {
		case was == is, listed(hostOnly, at, key), is != "" && listed(rewritten, at, key):
		case is == "":
			changes = append(changes, fmt.Sprintf("%s'%.200s' is left out", name, was))
		case was == "":
			changes = append(changes, fmt.Sprintf("%s'%.200s' is added", name, is))
		default:
			changes = append(changes, fmt.Sprintf("%s'%.200s' becomes '%.200s'", name, was, is))
		}
	}
	var keys []string
	was, is := map[string]string{}, map[string]string{}
	for _, a := range home.Attr {
		keys, was[a.FullKey()] = append(keys, a.FullKey()), a.Value
	}
	for _, a := range here.Attr {
		if _, known := was[a.FullKey()]; !known {
			keys = append(keys, a.FullKey())
		}
		is[a.FullKey()] = a.Value
	}
	for _, key := range keys {
		if !strings.HasPrefix(key, "xmlns") && !c.expected[part{home, key}] {
			note("@"+key, key+"=", was[key], is[key])
		}
	}
	note(".", "", strings.TrimSpace(home.Text()), strings.TrimSpace(here.Text()))
	return changes
}

// labelOf tells an element from others of its name.
func labelOf(e *etree.Element) string {
	if parent := e.Parent(); parent == nil || parent.Tag != "devices" {
		return attr(e, ".", "name")
	}
	return vm.DeviceLabel(e)
}
