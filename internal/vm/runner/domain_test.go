package runner

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func sample(t testing.TB, name string) *vm.Definition {
	text, err := os.ReadFile("testdata/" + name + ".xml")
	if err != nil {
		t.Fatal(err)
	}
	return &vm.Definition{Name: "web", XML: string(text), Disks: []vm.Disk{{Name: "root", Target: "vda"}}}
}

func wantAll(t *testing.T, got string, want ...string) {
	t.Helper()
	if missing := slices.DeleteFunc(want, func(s string) bool { return strings.Contains(got, s) }); len(missing) > 0 {
		t.Errorf("no %q in %s", missing, got)
	}
}

// Everything in the sample that leads to the host has the word HOST.
func TestNothingOfTheHostIsTakenOver(t *testing.T) {
	b := &builder{def: sample(t, "hostile"), Order: Order{Mapping: Mapping{"path./srv/iso": "/mnt/iso"}}}
	b.def.NVRAM = []byte("QFI\xfb\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x02\x10")
	if err := b.build(); err != nil {
		t.Fatal(err)
	}
	xml, _ := b.xml()
	if strings.Contains(xml, "HOST") {
		t.Error(xml)
	}
	wantAll(t, xml, `protocol="nbd"`, libvirt.AgentChannel)
	wantAll(t, strings.Join(b.differences(), ";"), "qemu:commandline", "devices/hostdev", "devices/filesystem", "devices/disk (vdb): left out", "interface/script", "fwcfg")
	wantAll(t, strings.Join(b.Lacks, ";"), "not under /usr/share", "type ethernet", "refers to another file")
}

func TestLacksAreNamedAndMendedByTheMapping(t *testing.T) {
	h := virt.NewHost(t)
	r := Open(Options{Hypervisor: libvirt.New(h.Socket), Dir: h.Dir + "/machines", RunDir: h.Dir})
	def, m := sample(t, "installed"), Mapping{}
	lacks := func() string {
		fit, err := r.Fit(t.Context(), Trial{Definition: *def, Mapping: m})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(fit.Lacks, "\n")
	}
	wantAll(t, lacks(), "'type=qemu'", "'machine.pc-q35-rhel9.2.0=TYPE'", "'network.br-home=bridge:NAME'", "'path./usr/share/elsewhere/OVMF_CODE_4M.fd=PATH'")
	h.AddNetwork("dr")
	m = Mapping{"type": "qemu", "machine.*": "q35", "network.br-home": "dr", "path./usr/share/elsewhere/": "/usr/share/OVMF"}
	wantAll(t, lacks(), "'cpu.host-passthrough=host-model'")
	if m["cpu.host-passthrough"] = "host-model"; lacks() != "" {
		t.Fatal(lacks())
	}

	// libvirt takes it and starts it, also with a firmware of its own choice.
	def.Disks = nil
	if err := makeDir(r.dir("id")); err != nil {
		t.Fatal(err)
	}
	for _, def.XML = range []string{def.XML, strings.NewReplacer("<os>", "<os firmware='efi'>", "loader", "x", "nvram", "y").Replace(def.XML)} {
		b, err := r.draft(t.Context(), Order{ID: "id", Mapping: m}, def, 0)
		if err != nil {
			t.Fatal(err)
		}
		xml, _ := b.xml()
		if err := r.libvirt.Define(t.Context(), xml); err != nil {
			t.Fatal(err, xml)
		}
		h.Virsh("start", "web", "--paused")
		wantAll(t, h.Virsh("dumpxml", "web"), "52:54:00:12:34:56", "<spinlocks state='on' retries='8191'/>", "cores='2'", "pflash", r.dir("id")+"/nvram")
		h.Virsh("destroy", "web")
	}
	wantAll(t, lacks(), "another VM on the runner is already named web")
}

func TestMemoryCannotBeUnderstated(t *testing.T) {
	for _, c := range [][3]string{
		{"unit='KiB'", "unit='MiB'", "memory size in KiB"},
		{">131072<", "> 99999999<", "memory size in KiB"},
		{"</cpu>", "<numa><cell memory='1048576'/><cell memory='1048576'/></numa></cpu>", "needs 2048 MiB"},
		{"</devices>", "<memory model='dimm'><target><size>2097152</size></target></memory></devices>", "needs 2048 MiB"},
	} {
		b := &builder{def: sample(t, "installed")}
		b.def.XML = strings.Replace(b.def.XML, c[0], c[1], 1)
		if err := b.build(); err != nil {
			t.Fatal(err)
		}
		if err := b.checkNeeds(t.Context(), libvirt.New(t.TempDir()+"/no-libvirt"), libvirt.Offer{Memory: 1 << 30}); err != nil {
			t.Fatal(err)
		}
		wantAll(t, strings.Join(b.Lacks, ";"), c[2])
	}
}

func FuzzBuild(f *testing.F) {
	for _, xml := range []string{sample(f, "hostile").XML, sample(f, "installed").XML, sample(f, "newer").XML, "", "<domain/>"} {
		f.Add(xml)
	}
	f.Fuzz(func(t *testing.T, xml string) {
		b := &builder{def: &vm.Definition{Name: "web", XML: xml}, Order: Order{Test: "test", Network: "isolated"}}
		if b.build() != nil {
			return
		}
		b.adaptTo(9_000_000)
		b.differences()
		for _, source := range b.domain.FindElements("devices/*/source") {
			if len(source.Attr) != 1 || attr(source, ".", "network") != "isolated" {
				t.Errorf("a test reaches %v", source.Attr)
			}
		}
	})
}

func TestMappingRefusesNonsense(t *testing.T) {
	for _, s := range []string{"netw.a=b", "network=b", "network.a=bridge:", "path.a=/b", "emulator=qemu", "type=xen", "memory=4096", "cpus=0", "ready=port:0", "ready=port:70000",
		"ready=port:127.0.0.1:22", "ready=serial:", "ready=agent:x", "ready.limit=soon", "test.subnet=10.0.0.0/24", "test.subnet=10.0.0.255/24", "cpu.*=a\nb", "hyperv.evmc=off", "hyperv.evmcs=on",
		"vmid=99", "test.vmid=+100", "vlan.10=0", "vlan.10=4095", "vlan=1"} {
		if key, value, _ := strings.Cut(s, "="); (Mapping{key: value}).Check() == nil {
			t.Errorf("%q is taken", s)
		}
	}
	if err := (Mapping{"network.eth0.10": "none", "ready": "port:[2001:db8::1]:22", "test.subnet": "none"}).Check(); err != nil {
		t.Error(err)
	}
}

func TestUnknownKindIsRefused(t *testing.T) {
	b := &builder{def: sample(t, "installed")}
	b.def.Kind = "server"
	if err := b.build(); !errors.Is(err, redoubt.ErrVersion) {
		t.Error(err)
	}
}
