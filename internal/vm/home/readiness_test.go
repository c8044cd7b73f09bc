package home

import (
	"strings"
	"testing"
)

func TestReadinessForAFailback(t *testing.T) {
	const export = "<source protocol='nbd' name='vda'><host transport='unix' socket='/vm.sock'/></source>"
	cd := func(source string) string {
		return "<disk type='file' device='cdrom'>" + source + "<target dev='sda'/></disk>"
	}
	for _, c := range []struct{ device, lack, risk string }{
		{"<disk type='network'>" + export + "<target dev='vda'/></disk>", "", ""},
		{"<disk type='file'><source file='/'/><backingStore type='network'>" + export + "</backingStore><target dev='vda'/></disk>", "", "will not be started"},
		{cd(""), "", ""},
		{cd("<source file='/nonexistent' startupPolicy='optional'/>"), "", ""},
		{cd("<source file='/nonexistent'/>"), "", "/nonexistent of the VM's drive sda"},
		{"<interface type='network'><source network='up'/></interface>", "", ""},
		{"<interface type='network'><source network='down'/></interface>", "not active", ""},
		{"<interface type='bridge'><source bridge='no-such-br'/></interface>", "", "no-such-br"},
	} {
		r := readiness(domain(t, "<devices>"+c.device+"</devices>", ""), "/vm.sock", func(name string) (string, error) {
			return map[string]string{"down": "not active"}[name], nil
		})
		has := func(list []string, want string) bool {
			return len(list) == min(1, len(want)) && strings.Contains(strings.Join(list, ""), want)
		}
		if !has(r.Lacks, c.lack) || !has(r.Risks, c.risk) {
			t.Errorf("%s: got %q", c.device, r)
		}
	}
}
