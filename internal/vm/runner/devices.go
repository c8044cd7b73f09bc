package runner

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// connect gives a device that was sifted its side at this host, or reports that it is left out.
func (b *builder) connect(dev, home *etree.Element) (keep bool) {
	typ := attr(home, ".", "type")
	switch dev.Tag {
	case "disk":
		return b.disk(dev, home)
	case "interface":
		return b.nic(dev, home)
	case "console", "serial":
		dev.CreateAttr("type", "pty")
		if kind, _ := Proof(b.Mapping["ready"]).split(); kind == "serial" && dev.Tag == "serial" && attr(dev, "target", "port") == "0" {
			add(dev, "log", "file", filepath.Join(b.dir, serialFile), "append", "off")
		}
		if attr(dev, "target", "type") == "serial" {
			b.expect(home) // this console is another name of the first serial port
		}
	case "channel":
		if attr(dev, "target", "name") != libvirt.AgentChannel {
			return false
		}
		dev.CreateAttr("type", "unix")
	case "graphics":
		dev.CreateAttr("type", "vnc")
		add(dev, "listen", "type", "socket")
		return home.Parent().SelectElement("graphics") == home
	case "input":
		return slices.Contains([]string{"mouse", "keyboard", "tablet"}, typ)
	case "audio":
		dev.CreateAttr("type", "none")
	case "memory", "iommu":
		return dev.SelectAttr("model") != nil // the other models need a file or a device of the host
	case "watchdog":
		if dev.SelectAttr("action") == nil && home.SelectAttr("action") != nil {
			dev.CreateAttr("action", "none") // a dump would fill the host's disk, and the default is a reset
		}
	case "rng":
		add(dev, "backend", "model", "random").SetText("/dev/urandom")
	case "tpm":
		if attr(home, "backend", "type") != "emulator" || home.FindElement("backend/encryption") != nil {
			b.explain(home, "the TPM is a device of the protected host, or its state is encrypted")
			return false
		}
	}
	return true
}

func isRemovable(disk *etree.Element) bool {
	device := attr(disk, ".", "device")
	return device == "cdrom" || device == "floppy"
}

func (b *builder) disk(dev, home *etree.Element) (keep bool) {
	driver := dev.SelectElement("driver")
	if driver == nil {
		driver = add(dev, "driver")
		b.expect(driver)
	}
	driver.CreateAttr("name", "qemu")
	driver.CreateAttr("type", "raw")
	target := attr(dev, "target", "dev")
	i := slices.IndexFunc(b.def.Disks, func(d vm.Disk) bool { return d.Target == target && d.Name != vm.DefinitionDisk })
	if i < 0 {
		// Direct I/O does not work on every file system, and is of no use for a medium.
		driver.RemoveAttr("cache")
		driver.RemoveAttr("io")
		b.expect(find(home, "driver"), "cache", "io")
		return b.medium(dev, home)
	}
	export, ok := b.Exports[b.def.Disks[i].Name]
	if !ok && b.Exports != nil {
		b.lack("the recovery point does not contain disk %s: choose another recovery point", target)
	}
	nbd := libvirt.NBDDisk(b.socket, export)
	dev.CreateAttr("type", "network")
	driver.CreateAttr("error_policy", nbd.Driver.ErrorPolicy)
	driver.CreateAttr("rerror_policy", nbd.Driver.RErrorPolicy)
	source := add(dev, "source", "protocol", "nbd", "name", export)
	add(source, "host", "transport", "unix", "socket", b.socket)
	add(source, "reconnect", "delay", nbd.Source.Network.Reconnect.Delay)
	return true
}

// medium connects a drive that is not a protected disk: to the file that the mapping names, else
// to the copy that came with the definition.
func (b *builder) medium(dev, home *etree.Element) (keep bool) {
	m := vm.Medium{Path: attr(home, "source", "file"), Problem: "the VM's definition was saved by an older version of Redoubt, which did not copy removable media"}
	i := b.def.MediumIndex(attr(dev, "target", "dev"))
	if i >= 0 {
		m = b.def.Media[i]
	}
	readOnly := dev.SelectElement("readonly") != nil
	here, mapped := b.Mapping.path(m.Path)
	source := home.SelectElement("source")
	dev.CreateAttr("type", "file")
	switch {
	case m.Path != "" && mapped && readOnly:
		add(dev, "source", "file", here)
		b.needs = append(b.needs, need{"file", here, "path." + m.Path})
		b.leaveOut("devices/disk/source (%s): '%s' becomes '%s'", labelOf(home), m.Path, here)
	case m.Size > 0:
		add(dev, "source", "file", filepath.Join(b.dir, mediumFile(i)))
		if !readOnly {
			add(dev, "readonly") // writes to the copy of a floppy would not go home
		}
	case !readOnly && !isRemovable(dev):
		b.explain(home, "the disk is not protected")
		return false
	case i < 0 && b.def.Observed != nil && isRemovable(dev):
		b.expect(source) // the drive is empty at home too
	default:
		why := fmt.Sprintf("%s was not copied: %s", cmp.Or(m.Path, "the medium"), m.Problem)
		if m.Path != "" && readOnly {
			why += "; if the recovery hypervisors have a copy of that file in raw format, run " + mapCommand("path."+m.Path, "PATH")
		}
		if !isRemovable(dev) {
			b.explain(home, "%s", why)
			return false
		}
		b.explain(source, "%s", why)
	}
	return true
}

func (b *builder) nic(dev, home *etree.Element) (keep bool) {
	typ := attr(home, ".", "type")
	name := cmp.Or(attr(home, "source", "network"), attr(home, "source", "bridge"), attr(home, "source", "dev"), typ)
	key, to, portgroup := "network."+name, b.Mapping.of("network", name), attr(home, "source", "portgroup")
	if to == "none" {
		b.explain(home, "network %s is mapped to none", name)
		return false
	}
	if to = cmp.Or(b.Network, to); to != "" {
		drop(dev, "vlan", "virtualport") // they belong to the switch at home
		typ, name, portgroup = "network", to, ""
		if bridge, ok := strings.CutPrefix(to, "bridge:"); ok {
			typ, name = "bridge", bridge
		}
	}
	switch dev.CreateAttr("type", typ); typ {
	case "network":
		add(dev, "source", "network", name, "portgroup", portgroup)
	case "bridge":
		add(dev, "source", "bridge", name)
	case "direct":
		add(dev, "source", "dev", name, "mode", "bridge")
		typ = "interface"
	default:
		b.lack("a network interface of type %s needs a network on the runner: choose one with %s", typ, mapCommand(key, "NETWORK"))
		return false
	}
	if b.Network == "" {
		b.needs = append(b.needs, need{typ, name, key})
	}
	return true
}
