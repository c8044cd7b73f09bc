package home

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// memorySlack is how much libvirt may add to a domain's memory when it aligns it at a start, in KiB.
const memorySlack = 32 << 10

// alignedFrom reports whether libvirt may have made the live size of memory from the defined one.
func alignedFrom(live, defined uint) bool { return live >= defined && live <= defined+memorySlack }

// unsavedHardware lists how the running domain differs from its persistent definition, which is
// what a failover starts. libvirt fills in many details at each start, so only what an operator
// can change in a running domain is compared: the set of devices, what drives and interfaces are
// connected to, and the amount of memory and CPUs.
func unsavedHardware(d *libvirt.Domain) (lines []string) {
	if d.State == libvirt.Off || d.Starting {
		return nil
	}
	differs := func(what, live, defined string) {
		lines = append(lines, fmt.Sprintf("%s: %s in the running VM, but %s in its persistent definition, which a failover uses", what, live, defined))
	}
	if live, defined := d.Live.Memory, d.Config.Memory; live != nil && defined != nil && !alignedFrom(live.Value, defined.Value) {
		differs("memory", fmt.Sprintf("%d MiB", live.Value>>10), fmt.Sprintf("%d MiB", defined.Value>>10))
	}
	if live, defined := d.Live.VCPU, d.Config.VCPU; live != nil && defined != nil {
		if is, was := cmp.Or(live.Current, live.Value), cmp.Or(defined.Current, defined.Value); is != was {
			differs("vcpu", fmt.Sprint(is), fmt.Sprint(was))
		}
	}
	live, defined := countDevices(d.Live), countDevices(d.Config)
	all := maps.Clone(live)
	maps.Copy(all, defined)
	for _, device := range slices.Sorted(maps.Keys(all)) {
		if live[device] != defined[device] {
			differs(device, fmt.Sprint(live[device]), fmt.Sprint(defined[device]))
		}
	}
	connected := connections(d.Config)
	for _, now := range connections(d.Live) {
		for _, was := range connected {
			if now.device == was.device && now.kind == was.kind && now.source != was.source {
				differs(now.device, cmp.Or(now.source, "empty"), cmp.Or(was.source, "empty"))
			}
		}
	}
	return lines
}

// countDevices counts a domain's devices by their kind and label. It leaves out controllers and
// hubs, which libvirt adds as other devices need them.
func countDevices(d *libvirtxml.Domain) map[string]int {
	count, doc := map[string]int{}, etree.NewDocument()
	text, err := d.Marshal()
	if err != nil || doc.ReadFromString(text) != nil {
		return count // cannot happen for a domain that was parsed
	}
	for _, e := range doc.FindElements("domain/devices/*") {
		if e.Tag == "controller" || e.Tag == "hub" || e.Tag == "emulator" {
			continue
		}
		name := "devices/" + e.Tag
		if label := vm.DeviceLabel(e); label != "" {
			name += " (" + label + ")"
		}
		count[name]++
	}
	return count
}

// connection is the medium in a drive, or the network of an interface. Sources of different kinds
// cannot be compared: the live XML shows the bridge or device that a network stands for.
type connection struct{ device, kind, source string }

func connections(d *libvirtxml.Domain) (out []connection) {
	for _, disk := range d.Devices.Disks {
		if !libvirt.Writable(disk) && disk.Target != nil {
			out = append(out, connection{"devices/disk/source (" + disk.Target.Dev + ")", "medium", libvirt.Address(disk.Source)})
		}
	}
	for _, nic := range d.Devices.Interfaces {
		if nic.MAC == nil || nic.Source == nil {
			continue
		}
		device := "devices/interface/source (" + nic.MAC.Address + ")"
		if s := nic.Source.Network; s != nil {
			out = append(out, connection{device, "network", s.Network})
		} else if s := nic.Source.Bridge; s != nil {
			out = append(out, connection{device, "bridge", s.Bridge})
		}
	}
	return out
}
