package home

import (
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

func TestReadinessForAFailback(t *testing.T) {
	const export = "<source protocol='nbd' name='vda'><host transport='unix' socket='/vm.sock'/></source>"
	cd := func(source string) string {
		return "<disk type='file' device='cdrom'>" + source + "<target dev='sda'/></disk>"
	}
	conn := libvirt.New(t.TempDir() + "/none")
	k := &Reconciler{Reporter: &Reporter{}, socket: "/vm.sock", virt: conn, libvirt: conn}
	for _, c := range []struct{ device, lack string }{
		{"<disk type='network'>" + export + "<target dev='vda'/></disk>", ""},
		{"<disk type='file'><source file='/'/><backingStore type='network'>" + export + "</backingStore><target dev='vda'/></disk>", "will not be started"},
		{cd(""), ""},
		{cd("<source file='/dev/null'/>"), ""},
		{cd("<source file='/nonexistent' startupPolicy='optional'/>"), ""},
		{cd("<source file='/nonexistent'/>"), "drive sda: open /nonexistent"},
		{"<emulator>/nonexistent</emulator>", "emulator"},
		{"<filesystem type='mount'><source dir='/nonexistent'/></filesystem>", "/nonexistent"},
		{"<hostdev mode='subsystem' type='pci'><source><address domain='0xfffe' bus='0x1a' slot='2'/></source></hostdev>", "fffe:1a:02.0"},
		{"<interface type='network'><source network='lan'/></interface>", "libvirt is not responding"},
		{"<interface type='direct'><source dev='lo'/></interface>", ""},
		{"<interface type='direct'><source dev='no-such-if'/></interface>", "no-such-if"},
		{"<interface type='bridge'><source bridge='no-such-br'/></interface>", "no-such-br"},
	} {
		r := k.probeStart(t.Context(), domain(t, "<devices>"+c.device+"</devices>", ""), nil)
		if len(r.Lacks) != min(1, len(c.lack)) || !strings.Contains(strings.Join(r.Lacks, ""), c.lack) {
			t.Errorf("%s: got %q", c.device, r)
		}
	}
}
