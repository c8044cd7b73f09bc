package runner

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// directBoot returns the files of a boot without a boot loader, by their elements.
func directBoot(d *vm.Definition) map[string][]byte {
	return map[string][]byte{"kernel": d.Kernel, "initrd": d.Initrd, "dtb": d.DTB}
}

// mediumFile names the copy of Definition.Media[i] in the machine's folder.
func mediumFile(i int) string { return fmt.Sprintf("medium-%d.img", i) }

// carriedFiles returns the files that a definition brings for the machine's folder, by name.
func carriedFiles(d *vm.Definition) map[string][]byte {
	files := directBoot(d)
	for i, m := range d.Media {
		files[mediumFile(i)] = m.Data
	}
	return files
}

// observed returns what home has recorded about the machine; nothing if an earlier version stored the definition.
func (b *builder) observed() *vm.Observed { return cmp.Or(b.def.Observed, &vm.Observed{}) }

func (f *Fit) noteMissingState(o *vm.Observed) {
	for _, problem := range o.Missing {
		f.risk("on the protected host, %s: see redoubt vm status", problem)
	}
}

// boot puts in the firmware, and the files that have come with the definition.
func (b *builder) boot(home *etree.Element) {
	os := b.domain.SelectElement("os")
	for name, content := range directBoot(b.def) {
		// A Trial has no files, but home copies each one that the XML names.
		if len(content) > 0 || text(home, "os/"+name) != "" {
			add(os, name).SetText(filepath.Join(b.dir, name))
		}
	}
	b.noteMissingState(b.observed())
	loader := func(name string) string { return attr(home, "os/loader", name) }
	template, chosen := attr(home, "os/nvram", "template"), b.observed().Firmware
	switch code := text(home, "os/loader"); {
	case code != "":
		add(os, "loader", "readonly", "yes", "type", loader("type"), "secure", loader("secure"), "stateless", loader("stateless"), "format", loader("format")).SetText(b.firmware(code))
		b.expectSameFirmware()
		if loader("type") != "pflash" {
			return
		}
	case attr(home, "os", "firmware") != "efi":
		return
	case chosen.Loader != "" && b.hasFirmware(chosen.Loader):
		// The variables belong to the firmware that libvirt chose at home.
		template = chosen.Template
		pinned := add(os, "loader", "readonly", "yes", "type", "pflash")
		pinned.SetText(b.firmware(chosen.Loader))
		if chosen.Secure {
			pinned.CreateAttr("secure", "yes")
			b.enableSMM()
		}
		b.expectSameFirmware()
		if pinned.Text() == chosen.Loader {
			b.expect(pinned)
			b.expect(find(home, "os/loader"))
		}
	default:
		os.CreateAttr("firmware", "efi")
		b.expect(add(os, "loader", "secure", loader("secure"), "stateless", loader("stateless")))
		if features := home.FindElements("os/firmware/feature"); len(features) > 0 {
			firmware := add(os, "firmware")
			for _, f := range features {
				add(firmware, "feature", "name", attr(f, ".", "name"), "enabled", attr(f, ".", "enabled"))
			}
		}
		if chosen.Loader != "" {
			b.leaveOut("os/loader: the recovery hypervisor does not have the firmware file %s, so libvirt chooses another", chosen.Loader)
		}
	}
	if loader("stateless") != "yes" {
		add(os, "nvram", "template", b.firmware(template), "format", attr(home, "os/nvram", "format")).SetText(filepath.Join(b.dir, nvramFile))
		if b.def.Observed == nil && home.FindElement("os/nvram") == nil {
			b.leaveOut("os/nvram: the UEFI variables from the protected host are left out, because an older version of Redoubt wrote this definition")
		}
	}
	if b.def.NamesOtherFiles() {
		b.lack("the VM's firmware variables are a qcow2 image that refers to another file: flatten the image on the protected host with qemu-img convert")
	}
}

// expectSameFirmware exempts the criteria by which libvirt chose a firmware that is now named.
func (b *builder) expectSameFirmware() {
	b.expect(find(b.home, "os"), "firmware")
	b.expect(find(b.home, "os/firmware"))
}

// enableSMM does what libvirt does when it chooses a firmware with Secure Boot.
func (b *builder) enableSMM() {
	if b.domain.SelectElement("features") == nil {
		b.expect(add(b.domain, "features"))
	}
	if features := b.domain.SelectElement("features"); features.SelectElement("smm") == nil {
		b.expect(add(features, "smm", "state", "on"))
	}
}

const packagedFirmware = "/usr/share/"

// hasFirmware reports whether a firmware file of home is mapped, or is installed here too.
func (b *builder) hasFirmware(home string) bool {
	here, mapped := b.Mapping.path(home)
	if mapped || !strings.HasPrefix(here, packagedFirmware) {
		return mapped
	}
	_, err := os.Stat(here)
	return err == nil
}

// firmware returns where a file of the firmware is here. Unless it is mapped it must be a package's.
func (b *builder) firmware(home string) string {
	here, mapped := b.Mapping.path(home)
	switch {
	case home == "":
		return ""
	case !mapped && !strings.HasPrefix(here, packagedFirmware):
		b.lack("firmware %s is not under /usr/share: choose a firmware on the runner with %s", home, mapCommand("path."+here, "PATH"))
		return ""
	}
	b.needs = append(b.needs, need{"file", here, "path." + home})
	return here
}

// imageFormat returns qcow2 or raw, or nothing if the file cannot be read.
func imageFormat(path string) string {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	magic := make([]byte, 4)
	if _, err := io.ReadFull(f, magic); err == nil && string(magic) == "QFI\xfb" {
		return "qcow2"
	}
	return "raw"
}

// checkFirmwareFormat declares the format that the firmware has here, which a mapping may have
// changed, and checks that libvirt can use it with the machine's variables.
func (b *builder) checkFirmwareFormat(version libvirt.Version) {
	loader, nvram := find(b.domain, "os/loader"), find(b.domain, "os/nvram")
	format := imageFormat(loader.Text())
	declare := func(e *etree.Element) {
		if format != "" && format != e.SelectAttrValue("format", "raw") {
			e.CreateAttr("format", format)
		}
	}
	if declare(loader); b.nvramSize == 0 {
		declare(nvram) // libvirt creates the variables from the template
	}
	variables := nvram.SelectAttrValue("format", "raw")
	const convert = "convert the variables on the protected host with qemu-img convert, and use virsh edit to give the VM a firmware of that format"
	switch {
	case variables == "qcow2" && b.nvramSize != 0 && version < sinceQcow2Firmware:
		b.lack("the VM's UEFI variables are in qcow2 format, and libvirt before 9.2 needs raw: upgrade the runner, or %s", convert)
	case format == "qcow2" && version < sinceQcow2Firmware:
		b.lack("firmware %s is in qcow2 format, and libvirt before 9.2 needs raw: choose a raw firmware with %s", loader.Text(), mapCommand("path."+text(b.home, "os/loader"), "PATH"))
	case format != "" && nvram.Parent() != nil && format != variables:
		b.risk("the VM's UEFI variables are in %s format, but firmware %s is %s: choose a firmware of the same format with redoubt vm map, or %s", variables, loader.Text(), format, convert)
	}
}

var flashFile = regexp.MustCompile(`"filename":"([^"]+)","node-name":"libvirt-pflash0-storage"`)

// checkFirmwareSize checks that the variables belong to the firmware in QEMU's command line.
// OVMF is built for flash of 2 or 4 MiB, which code and variables fill exactly; with the
// variables of the other size it does not boot.
func (b *builder) checkFirmwareSize(command string) {
	match := flashFile.FindStringSubmatch(command)
	hasRawVariables := b.nvramSize > 0 && attr(b.domain, "os/nvram", "format") != "qcow2"
	if match == nil || !hasRawVariables || attr(b.domain, "os/type", "arch") != "x86_64" {
		return
	}
	if st, err := os.Stat(match[1]); err == nil && (st.Size()+int64(b.nvramSize))%(1<<20) != 0 {
		home := cmp.Or(text(b.home, "os/loader"), b.observed().Firmware.Loader, "FIRMWARE-ON-HOST")
		b.risk("the VM's UEFI variables of %d KiB do not fit firmware %s: copy the firmware from the protected host, and run %s", b.nvramSize>>10, match[1], mapCommand("path."+home, "PATH"))
	}
}

// bootDevices returns the disks and host devices that the firmware at home tries, in order.
func bootDevices(home *etree.Element) []*etree.Element {
	devices := home.FindElements("devices/*[boot]")
	order := func(e *etree.Element) int {
		n, _ := strconv.Atoi(attr(e, "boot", "order")) // libvirt writes a number
		return n
	}
	slices.SortStableFunc(devices, func(a, b *etree.Element) int { return cmp.Compare(order(a), order(b)) })
	for _, class := range [][2]string{{"hd", "disk"}, {"cdrom", "cdrom"}, {"fd", "floppy"}} {
		if home.FindElement("os/boot[@dev='"+class[0]+"']") != nil {
			devices = append(devices, home.FindElement("devices/disk[@device='"+class[1]+"']"))
		}
	}
	return slices.DeleteFunc(devices, func(e *etree.Element) bool {
		return e == nil || e.Tag == "interface" || isEmptyDrive(e)
	})
}

func isEmptyDrive(e *etree.Element) bool { return e.Tag == "disk" && e.SelectElement("source") == nil }

// checkBootDevice notes if the device that the machine boots from does not arrive. An
// installation CD that was left in its drive does not count while there is a fixed disk.
func (b *builder) checkBootDevice() {
	devices := bootDevices(b.home)
	if len(devices) == 0 || text(b.home, "os/kernel") != "" {
		return
	}
	first := devices[max(0, slices.IndexFunc(devices, func(e *etree.Element) bool { return !isRemovable(e) }))]
	if !slices.ContainsFunc(b.domain.FindElements("devices/disk[source]"), func(e *etree.Element) bool { return b.originals[e] == first }) {
		b.risk("the VM boots from %s %s, which the runner does not have: protect or map that device, or change the boot order on the protected host", first.Tag, labelOf(first))
	}
}
