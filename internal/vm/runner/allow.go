package runner

import (
	"slices"
	"strings"
	"sync"

	"github.com/beevik/etree"
)

// allowList has the elements of a domain that describe the guest and nothing of its host,
// each with its attributes. "." is the element's text, and * any one element. What leads to
// the host (files, networks, sockets, programs) is put in by the builder alone.
const allowList = `
title .
description .
genid
memory . unit
currentMemory . unit
maxMemory . unit slots
vcpu . current
iothreads .
on_poweroff .
on_reboot .
sysinfo type
sysinfo/*
sysinfo/*/entry . name
os
os/type . arch machine
os/boot dev
os/bootmenu enable timeout
os/bios useserial rebootTimeout
os/cmdline .
features
features/* state mode version driver eoi
features/hyperv/* state retries value
features/hyperv/*/* state
features/kvm/hidden state
features/smm/tseg . unit
cpu mode match check migratable
cpu/model . fallback
cpu/vendor .
cpu/feature policy name
cpu/topology sockets dies clusters cores threads
cpu/maxphysaddr mode bits limit
cpu/numa
cpu/numa/cell id cpus memory unit
clock offset basis adjustment timezone start
clock/timer name tickpolicy present track frequency mode
pm
pm/* enabled
devices
devices/*/address type domain bus slot function multifunction controller target unit port iobase irq
devices/*/boot order
devices/disk device model
devices/disk/target dev bus removable rotation_rate
devices/disk/readonly
devices/disk/serial .
devices/disk/wwn .
devices/disk/vendor .
devices/disk/product .
devices/disk/geometry cyls heads secs trans
devices/disk/blockio logical_block_size physical_block_size
devices/controller type index model ports vectors
devices/controller/model name
devices/controller/target chassis chassisNr port busNr hotplug
devices/controller/master startport
devices/controller/driver queues
devices/interface
devices/interface/mac address
devices/interface/model type
devices/interface/link state
devices/interface/mtu size
devices/interface/rom enabled bar
devices/interface/driver queues
devices/interface/vlan trunk
devices/interface/vlan/tag id nativeMode
devices/interface/virtualport type
devices/serial
devices/serial/target type port
devices/serial/target/model name
devices/console
devices/console/target type port
devices/channel
devices/channel/target type name
devices/input type bus
devices/graphics
devices/video
devices/video/model type ram vram vgamem heads primary
devices/hub type
devices/memballoon model
devices/watchdog model
devices/panic model
devices/rng model
devices/tpm model
`

// replaced is what the builder puts in itself, or what means nothing: its loss is no news.
const replaced = `name uuid metadata resource seclabel on_crash os/loader os/nvram os/firmware os/kernel os/initrd os/dtb os/smbios
devices/emulator devices/audio devices/*/alias devices/*/source devices/*/backend devices/*/log devices/graphics/*
devices/disk/driver devices/disk/backingStore devices/interface/target`

var allowed = sync.OnceValue(func() (rules [][]string) {
	for line := range strings.Lines(strings.TrimSpace(allowList)) {
		rules = append(rules, strings.Fields(line))
	}
	return rules
})

func matches(pattern string, at []string) bool {
	return slices.EqualFunc(strings.Split(pattern, "/"), at, func(p, tag string) bool { return p == tag || p == "*" && !strings.Contains(tag, ":") })
}

// sift copies what is allowed of the children of from, which lies at the path at.
func (b *builder) sift(to, from *etree.Element, at []string) {
	for _, child := range from.ChildElements() {
		at := append(slices.Clip(at), child.FullTag())
		i := slices.IndexFunc(allowed(), func(rule []string) bool { return matches(rule[0], at) })
		if i < 0 {
			if !slices.ContainsFunc(strings.Fields(replaced), func(p string) bool { return matches(p, at) }) {
				b.leaveOut("%s", strings.Join(at, "/"))
			}
			continue
		}
		kept := etree.NewElement(child.Tag)
		for _, name := range allowed()[i][1:] {
			if name == "." {
				kept.SetText(child.Text())
			} else if a := child.SelectAttr(name); a != nil {
				kept.CreateAttr(name, a.Value)
			}
		}
		b.sift(kept, child, at)
		if len(at) != 2 || at[0] != "devices" || b.connect(kept, child) {
			to.AddChild(kept)
		}
	}
}
