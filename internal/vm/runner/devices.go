package runner

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const agentChannel = "org.qemu.guest_agent.0"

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
		return attr(dev, "target", "type") != "serial" // libvirt makes that one of the first port
	case "channel":
		if name := attr(dev, "target", "name"); name != agentChannel {
			b.leaveOut("channel %s", cmp.Or(name, typ))
			return false
		}
		dev.CreateAttr("type", "unix")
	case "graphics":
		dev.CreateAttr("type", "vnc")
		add(dev, "listen", "type", "socket")
		return home.Parent().SelectElement("graphics") == home
	case "input":
		if !slices.Contains([]string{"mouse", "keyboard", "tablet"}, typ) {
			b.leaveOut("input of type %s", typ)
			return false
		}
	case "rng":
		add(dev, "backend", "model", "random").SetText("/dev/urandom")
	case "tpm":
		if attr(home, "backend", "type") != "emulator" || home.FindElement("backend/encryption") != nil {
			b.leaveOut("a TPM that is the host's, or encrypted")
			return false
		}
		add(dev, "backend", "type", "emulator", "version", attr(home, "backend", "version"))
	}
	return true
}

func (b *builder) disk(dev, home *etree.Element) (keep bool) {
	target, file := attr(dev, "target", "dev"), attr(home, "source", "file")
	i := slices.IndexFunc(b.def.Disks, func(d vm.Disk) bool { return d.Target == target && d.Name != vm.DefinitionDisk })
	here, mapped := b.Mapping.path(file)
	switch {
	case i >= 0:
		export, ok := b.Exports[b.def.Disks[i].Name]
		if !ok && b.Exports != nil {
			b.lack("the point does not have disk %s: choose another one", target)
		}
		nbd := libvirt.NBDDisk(b.socket, export)
		dev.CreateAttr("type", "network")
		add(dev, "driver", "name", "qemu", "type", "raw", "error_policy", nbd.Driver.ErrorPolicy, "rerror_policy", nbd.Driver.RErrorPolicy, "discard", attr(home, "driver", "discard"))
		source := add(dev, "source", "protocol", "nbd", "name", export)
		add(source, "host", "transport", "unix", "socket", b.socket)
		add(source, "reconnect", "delay", nbd.Source.Network.Reconnect.Delay)
	case file != "" && mapped && dev.SelectElement("readonly") != nil:
		dev.CreateAttr("type", "file")
		add(dev, "driver", "name", "qemu", "type", "raw")
		add(dev, "source", "file", here)
		b.needs = append(b.needs, need{"file", here, "path." + file})
	case attr(dev, ".", "device") == "cdrom":
		if dev.CreateAttr("type", "file"); home.SelectElement("source") != nil {
			b.leaveOut("the medium in %s %s", target, file)
		}
	default:
		b.leaveOut("disk %s, which is not protected", target)
		return false
	}
	return true
}

func (b *builder) nic(dev, home *etree.Element) (keep bool) {
	typ := attr(home, ".", "type")
	name := cmp.Or(attr(home, "source", "network"), attr(home, "source", "bridge"), attr(home, "source", "dev"), typ)
	key, to, portgroup := "network."+name, b.Mapping.of("network", name), attr(home, "source", "portgroup")
	if to == "none" {
		b.leaveOut("the interface on %s", name)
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
		b.lack("an interface of type %s needs a network here: %s", typ, mapIt(key, "NETWORK"))
		return false
	}
	if b.Network == "" {
		b.needs = append(b.needs, need{typ, name, key})
	}
	return true
}
