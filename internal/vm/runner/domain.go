package runner

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// maxNotes bounds each list of a Fit. A definition may be hostile, and placements store the lists.
const maxNotes = 128

// builder makes the domain for an order out of a definition. It does not look at the host:
// it notes what the host must have.
type builder struct {
	Order
	def         *vm.Definition
	dir, socket string // of the machine at this host
	nvramSize   int    // of the firmware variables, which def may be without

	Fit
	name, uuid   string
	home, domain *etree.Element
	needs        []need

	// For the comparison of home and domain.
	originals map[*etree.Element]*etree.Element // the element of home that an element of domain is a copy of
	reasons   map[*etree.Element]string
	expected  map[part]bool
}

// need is a file, a network or an interface of the host.
type need struct{ kind, name, key string }

var uuidForm = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// validName reports whether a domain's name is safe in messages and in paths.
func validName(name string) bool {
	return name != "" && name == vm.Printable(name) && !strings.Contains(name, "/")
}

func (b *builder) build() error {
	if err := b.def.Kind.Check(); err != nil { // the node that has sent it may be newer than this runner
		return &redoubt.Error{Op: "read the VM's definition", Err: err, Hint: "upgrade the runner"}
	}
	doc := etree.NewDocument()
	err := doc.ReadFromString(b.def.XML)
	home := doc.SelectElement("domain")
	b.name, b.uuid = b.def.Name, text(home, "uuid")
	if err != nil || !uuidForm.MatchString(b.uuid) || !validName(b.name) {
		return malformed()
	}
	b.home, b.originals, b.reasons, b.expected = home, map[*etree.Element]*etree.Element{}, map[*etree.Element]string{}, map[part]bool{}
	b.domain = element("domain", "type", cmp.Or(b.Mapping["type"], attr(home, ".", "type")))
	b.sift(b.domain, home, nil)
	if b.domain.FindElement("os/type") == nil || b.domain.FindElement("devices") == nil {
		return malformed()
	}
	if b.Test != "" {
		h := sha256.Sum256([]byte(b.ID))
		b.name, b.uuid = b.name+"-"+b.Test, fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
		drop(b.domain, "sysinfo/system/entry[@name='uuid']")
	}
	add(b.domain, "name").SetText(b.name)
	add(b.domain, "uuid").SetText(b.uuid)
	add(add(b.domain, "metadata"), "redoubt:placement", "xmlns:redoubt", "https://github.com/redoubt-dr/redoubt", "id", b.ID)
	for _, info := range b.domain.SelectElements("sysinfo") {
		if attr(info, ".", "type") != "smbios" {
			b.domain.RemoveChild(info)
			b.explain(b.originals[info], "the <sysinfo> element has the type %s, and only smbios is supported", attr(info, ".", "type"))
		} else if attr(home, "os/smbios", "mode") == "sysinfo" {
			add(b.domain.SelectElement("os"), "smbios", "mode", "sysinfo")
		}
	}
	if attr(home, "os/smbios", "mode") == "emulate" {
		add(b.domain.SelectElement("os"), "smbios", "mode", "emulate")
	}
	b.explain(home.FindElement("os/smbios[@mode='host']"), "the setting would show the runner's serial numbers to the guest")
	b.explain(home.SelectElement("genid"), "a restored VM needs a new generation ID")
	b.explain(home.FindElement("os/acpi"), "its tables are files of the protected host; without a licence table, Windows may ask to be activated again")
	if err := b.passAddressRules(); err != nil {
		return err
	}
	b.platform()
	b.dropEnlightenments()
	b.shrink()
	b.boot(home)
	b.checkBootDevice()
	b.equipServer()
	for _, line := range b.observed().Differences {
		b.leaveOut("%s", line)
	}
	return nil
}

func malformed() error {
	return &redoubt.Error{Op: "read the VM's definition", Err: fmt.Errorf("the stored definition is not a valid libvirt domain: %w", redoubt.ErrInvalid), Hint: "choose another recovery point, or add --no-machine to open only the disks"}
}

// platform maps machine type, CPU and emulator.
func (b *builder) platform() {
	if machine := b.Mapping.of("machine", attr(b.domain, "os/type", "machine")); machine != "" {
		b.domain.FindElement("os/type").CreateAttr("machine", machine)
	}
	if emulator := b.Mapping["emulator"]; emulator != "" {
		add(b.domain.SelectElement("devices"), "emulator").SetText(emulator)
	}
	model := b.Mapping.of("cpu", cpuOf(b.domain))
	if model == "" {
		return
	}
	cpu := b.domain.SelectElement("cpu")
	if cpu == nil {
		cpu = add(b.domain, "cpu")
	}
	drop(cpu, "model", "vendor", "feature")
	if cpu.Attr = nil; slices.Contains([]string{"host-passthrough", "host-model", "maximum"}, model) {
		cpu.CreateAttr("mode", model)
	} else {
		add(cpu, "model").SetText(model)
	}
}

// shrink applies the mapping's limits, and removes the layout that was made for the larger machine.
func (b *builder) shrink() {
	numa := []string{"cpu/numa", "maxMemory", "devices/memory", "devices/controller/target/node"}
	if limit, err := config.ParseSize(b.Mapping["memory"]); err == nil && limit > 0 && b.memory() > int64(limit) {
		find(b.domain, "memory").SetText(strconv.FormatInt(int64(limit)>>10, 10))
		drop(b.domain, append(numa, "currentMemory")...)
	}
	vcpu := find(b.domain, "vcpu")
	cpus, _ := strconv.Atoi(vcpu.Text()) // libvirt refuses any other text
	if limit, err := strconv.Atoi(b.Mapping["cpus"]); err == nil && cpus > limit {
		vcpu.SetText(strconv.Itoa(limit))
		vcpu.RemoveAttr("current")
		drop(b.domain, append(numa, "vcpus", "cpu/topology")...)
	}
}

// cpuOf returns the model, or the mode that stands for one.
func cpuOf(domain *etree.Element) string {
	return cmp.Or(text(domain, "cpu/model"), attr(domain, "cpu", "mode"))
}

func (b *builder) xml() (string, error) {
	return etree.NewDocumentWithRoot(b.domain.Copy()).WriteToString()
}

func (f *Fit) lack(format string, v ...any)     { note(&f.Lacks, fmt.Sprintf(format, v...)) }
func (f *Fit) leaveOut(format string, v ...any) { note(&f.LeftOut, fmt.Sprintf(format, v...)) }
func (f *Fit) risk(format string, v ...any)     { note(&f.Risks, fmt.Sprintf(format, v...)) }

func note(list *[]string, s string) {
	switch s = vm.Printable(s); {
	case len(*list) > maxNotes, slices.Contains(*list, s):
	case len(*list) == maxNotes:
		*list = append(*list, fmt.Sprintf("this list is shortened to its first %d entries", maxNotes))
	default:
		*list = append(*list, s)
	}
}

// element has those of the attributes, as name and value, that are not empty.
func element(tag string, attributes ...string) *etree.Element {
	e := etree.NewElement(tag)
	for pair := range slices.Chunk(attributes, 2) {
		if pair[1] != "" {
			e.CreateAttr(pair[0], pair[1])
		}
	}
	return e
}

func add(to *etree.Element, tag string, attributes ...string) *etree.Element {
	e := element(tag, attributes...)
	to.AddChild(e)
	return e
}

func drop(from *etree.Element, paths ...string) {
	for _, path := range paths {
		for _, e := range from.FindElements(path) {
			e.Parent().RemoveChild(e)
		}
	}
}

func find(e *etree.Element, path string) *etree.Element {
	none := etree.NewElement("none")
	return cmp.Or(cmp.Or(e, none).FindElement(path), none)
}

func text(e *etree.Element, path string) string       { return find(e, path).Text() }
func attr(e *etree.Element, path, name string) string { return find(e, path).SelectAttrValue(name, "") }
