package runner

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

const maxNotes = 32

// builder makes the domain for an order out of a definition. It does not look at the host:
// it notes what the host must have.
type builder struct {
	Order
	def         *vm.Definition
	dir, socket string // of the machine at this host

	Fit
	name, uuid string
	domain     *etree.Element
	needs      []need
}

// need is a file, a network or an interface of the host.
type need struct{ kind, name, key string }

var uuidForm = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

func (b *builder) build() error {
	doc := etree.NewDocument()
	err := doc.ReadFromString(b.def.XML)
	home := doc.SelectElement("domain")
	b.name, b.uuid = b.def.Name, text(home, "uuid")
	if err != nil || !uuidForm.MatchString(b.uuid) || b.name == "" || b.name != printable(b.name) || strings.Contains(b.name, "/") {
		return malformed()
	}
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
			b.leaveOut("sysinfo of type %s", attr(info, ".", "type"))
		} else if attr(home, "os/smbios", "mode") == "sysinfo" {
			add(b.domain.SelectElement("os"), "smbios", "mode", "sysinfo")
		}
	}
	b.platform()
	b.boot(home)
	return nil
}

func malformed() error {
	return &redoubt.Error{Op: "read the machine's definition", Err: fmt.Errorf("it is no domain of libvirt: %w", redoubt.ErrInvalid), Hint: "choose another point, or take the disks alone with --no-machine"}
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

// cpuOf returns the model, or the mode that stands for one.
func cpuOf(domain *etree.Element) string {
	return cmp.Or(text(domain, "cpu/model"), attr(domain, "cpu", "mode"))
}

// directBoot returns the files of a boot without a boot loader, by their elements.
func directBoot(d *vm.Definition) map[string][]byte {
	return map[string][]byte{"kernel": d.Kernel, "initrd": d.Initrd, "dtb": d.DTB}
}

// boot puts in the firmware, and the files that have come with the definition.
func (b *builder) boot(home *etree.Element) {
	os := b.domain.SelectElement("os")
	for name, content := range directBoot(b.def) {
		if len(content) > 0 {
			add(os, name).SetText(filepath.Join(b.dir, name))
		}
	}
	loader := func(name string) string { return attr(home, "os/loader", name) }
	switch code := text(home, "os/loader"); {
	case code != "":
		add(os, "loader", "readonly", "yes", "type", loader("type"), "secure", loader("secure"), "stateless", loader("stateless"), "format", loader("format")).SetText(b.firmware(code))
		if loader("type") != "pflash" {
			return
		}
	case attr(home, "os", "firmware") == "efi":
		os.CreateAttr("firmware", "efi")
		add(os, "loader", "secure", loader("secure"), "stateless", loader("stateless"))
		if features := home.FindElements("os/firmware/feature"); len(features) > 0 {
			firmware := add(os, "firmware")
			for _, f := range features {
				add(firmware, "feature", "name", attr(f, ".", "name"), "enabled", attr(f, ".", "enabled"))
			}
		}
	default:
		return
	}
	if loader("stateless") != "yes" {
		add(os, "nvram", "template", b.firmware(attr(home, "os/nvram", "template")), "format", attr(home, "os/nvram", "format")).SetText(filepath.Join(b.dir, nvramFile))
	}
	if b.def.NamesOtherFiles() {
		b.lack("its firmware variables are a qcow2 image that names another file: flatten them at home with qemu-img convert")
	}
}

// firmware returns where a file of the firmware is here. Unless it is mapped it must be a package's.
func (b *builder) firmware(home string) string {
	here, mapped := b.Mapping.path(home)
	switch {
	case home == "":
		return ""
	case !mapped && !strings.HasPrefix(here, "/usr/share/"):
		b.lack("firmware %s is not below /usr/share: %s", home, mapIt("path."+here, "PATH"))
		return ""
	}
	b.needs = append(b.needs, need{"file", here, "path." + home})
	return here
}

func (b *builder) xml() (string, error) {
	return etree.NewDocumentWithRoot(b.domain.Copy()).WriteToString()
}

func (b *builder) lack(format string, v ...any)     { note(&b.Lacks, fmt.Sprintf(format, v...)) }
func (b *builder) leaveOut(format string, v ...any) { note(&b.LeftOut, fmt.Sprintf(format, v...)) }

func note(list *[]string, s string) {
	if s = printable(s); len(*list) < maxNotes && !slices.Contains(*list, s) {
		*list = append(*list, s)
	}
}

// printable makes one line for a terminal of text that may be an intruder's.
func printable(s string) string {
	return redoubt.Clip(strings.Join(strings.FieldsFunc(s, unicode.IsControl), " "), 1000)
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
