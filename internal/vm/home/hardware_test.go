package home

import (
	"strings"
	"testing"
)

func TestUnsavedHardwareIsListed(t *testing.T) {
	const config = `<memory>131000</memory><currentMemory>131000</currentMemory><vcpu current='1'>2</vcpu><cpu mode='host-model'/><devices>
<disk type='file' device='cdrom'><source file='/a.iso'/><target dev='sda'/><readonly/></disk>
<disk type='file' device='cdrom'><target dev='sdb'/><readonly/></disk>
<interface type='network'><mac address='m1'/><source network='default'/></interface>
<interface type='network'><mac address='m2'/><source network='lan'/></interface>
<console type='pty'><target type='serial'/></console><graphics type='vnc' port='-1'/>
<channel type='unix'><target type='virtio' name='agent'/></channel></devices>`
	const live = `<memory>131072</memory><currentMemory>65536</currentMemory><vcpu current='1'>2</vcpu><cpu mode='custom'/><devices>
<disk type='file' device='cdrom'><source file='/a.iso' index='2'/><backingStore/><target dev='sda'/><readonly/><alias name='a'/></disk>
<disk type='file' device='cdrom'><source index='3'/><target dev='sdb' tray='open'/><readonly/></disk>
<interface type='network'><mac address='m1'/><source network='default' bridge='virbr0'/><target dev='vnet0'/></interface>
<interface type='bridge'><mac address='m2'/><source network='lan' bridge='br0'/><target dev='vnet1'/></interface>
<console type='pty' tty='/dev/pts/1'><source path='/dev/pts/1'/><target type='serial'/></console><graphics type='vnc' port='5900'/>
<channel type='unix'><source mode='bind' path='/s'/><target type='virtio' name='agent' state='connected'/></channel>
<controller type='pci' index='9'/></devices><seclabel type='dynamic' model='dac'/>`
	for _, c := range []struct{ from, to, want string }{
		{"", "", ""},
		{"<memory>131072", "<memory>393216", "memory: 384 MiB in the running VM, but 127 MiB"},
		{"current='1'", "", "vcpu: 2 in the running VM, but 1"},
		{"<devices>", "<devices><memory model='dimm'/>", "devices/memory (dimm): 1 in the running VM, but 0"},
		{"<graphics type='vnc' port='5900'/>", "", "devices/graphics (vnc): 0 in the running VM, but 1"},
		{"/a.iso", "/b.iso", "devices/disk/source (sda): /b.iso in the running VM, but /a.iso"},
		{"index='3'", "file='/c.iso'", "devices/disk/source (sdb): /c.iso in the running VM, but empty"},
		{"'default'", "'dmz'", "devices/interface/source (m1): dmz in the running VM, but default"},
	} {
		got := unsavedHardware(domain(t, config, strings.Replace(live, c.from, c.to, 1)))
		if len(got) != min(1, len(c.want)) || !strings.HasPrefix(strings.Join(got, ""), c.want) {
			t.Errorf("with %q for %q: got %q, want %q", c.to, c.from, got, c.want)
		}
	}
}
