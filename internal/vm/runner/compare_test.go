package runner

import (
	"bytes"
	"encoding/gob"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// newer returns a definition in the manner of libvirt 11.3, after the replacements.
func newer(t *testing.T, replacements ...string) *vm.Definition {
	def := sample(t, "newer")
	def.XML = strings.NewReplacer(replacements...).Replace(def.XML)
	def.Media = []vm.Medium{{Target: "sda", Path: "/pool/seed.iso", Size: 2048, Data: make([]byte, 2048)}}
	def.Observed = &vm.Observed{}
	return def
}

func built(t *testing.T, def *vm.Definition, m Mapping) *builder {
	t.Helper()
	b := &builder{def: def, Order: Order{Mapping: m}}
	if err := b.build(); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestEveryDifferenceIsListed(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     []string
	}{
		{"", "", nil},
		{"<clock", "<future><part/></future><clock", []string{"future: left out"}},
		{"<sound model='ich9'/>", "<sound model='ich9' future='on'><part/></sound>",
			[]string{"devices/sound (ich9): future='on' is left out", "devices/sound/part (ich9): left out"}},
		{"<domain type='qemu'>", "<domain type='qemu' future='1'>", []string{"domain: future='1' is left out"}},
		{"'i6300esb' action='poweroff'", "'i6300esb' action='dump'", []string{"devices/watchdog (i6300esb): action='dump' becomes 'none'"}},
		{"<on_crash>destroy", "<on_crash>coredump-restart", []string{"on_crash: left out"}},
		{"<boot dev='hd'/>", "<smbios mode='host'/>", []string{"os/smbios: left out, because the setting would show the runner's serial numbers to the guest"}},
		{"<devices>", "<devices><hostdev type='pci'/><hostdev type='usb'/>", []string{"devices/hostdev (pci, usb): left out"}},
		{"<readonly/>", "", []string{"devices/disk/readonly (sda): added"}},
		{"model='dimm'", "model='nvdimm'", []string{"devices/memory (nvdimm): left out"}},
		{"<devices>", "<devices><disk type='file' device='disk'><target dev='vdb'/></disk>", []string{"devices/disk (vdb): left out, because the disk is not protected"}},
	} {
		b := built(t, newer(t, c.from, c.to), nil)
		if got := append(b.LeftOut, b.differences()...); !slices.Equal(got, c.want) {
			t.Errorf("with %s: got %q, want %q", c.to, got, c.want)
		}
	}
	unsaved := newer(t)
	unsaved.Observed.Differences = []string{"vcpu: 2 in the running machine"}
	wantAll(t, strings.Join(built(t, unsaved, nil).LeftOut, ";"), "vcpu: 2 in the running machine")

	b := built(t, newer(t), Mapping{"machine.*": "pc-q35-7.2"})
	wantAll(t, strings.Join(b.differences(), ";"), "os/type: machine='q35' becomes 'pc-q35-7.2'")

	b = built(t, newer(t, "<watchdog model='itco' action='poweroff'/>", ""), nil)
	b.adaptTo(11_003_000)
	wantAll(t, strings.Join(b.differences(), ";"), "devices/watchdog (itco): added")
}

func TestMediaAreCarriedMappedOrListed(t *testing.T) {
	source := func(b *builder) string { return attr(b.domain, "devices/disk[@device='cdrom']/source", "file") }
	def := newer(t)
	if got := source(built(t, def, nil)); got != mediumFile(0) || len(carriedFiles(def)[got]) != 2048 {
		t.Errorf("the seed is %q", got)
	}
	if got := source(built(t, def, Mapping{"path./pool": "/here"})); got != "/here/seed.iso" {
		t.Errorf("the mapped volume is %q", got)
	}
	def.Media[0] = vm.Medium{Target: "sda", Path: "/pool/big.iso", Problem: "it is large"}
	b := built(t, def, nil)
	wantAll(t, strings.Join(b.differences(), ";"), "devices/disk/source (sda): left out", "it is large", "'path./pool/big.iso=PATH'")
	if source(b) != "" || len(b.Risks) > 0 {
		t.Errorf("the drive has %q; risks: %q", source(b), b.Risks)
	}
	def.XML = strings.Replace(def.XML, "dev='hd'", "dev='cdrom'", 1)
	wantAll(t, strings.Join(built(t, def, nil).Risks, ";"), "the VM boots from disk sda")
	def = newer(t)
	def.Disks = nil
	wantAll(t, strings.Join(built(t, def, nil).Risks, ";"), "the VM boots from disk vda")
}

func TestAnEmptyDriveDoesNotBlockTheFailback(t *testing.T) {
	m := &machine{r: &Runner{}}
	for source, blocks := range map[string]bool{"": false, "<source file='/floppy.img'/>": true} {
		var disk libvirtxml.DomainDisk
		if err := disk.Unmarshal("<disk type='file' device='floppy'>" + source + "<target dev='fda'/></disk>"); err != nil {
			t.Fatal(err)
		}
		if what, _ := m.checkDisk(disk, "--live"); (what != "") != blocks {
			t.Errorf("with the source %q: %q", source, what)
		}
	}
}

func TestDefaultProofNeedsAnAgentThatWasSeen(t *testing.T) {
	for observed, want := range map[*vm.Observed]Proof{nil: "agent", {}: "write", {Agent: true}: "agent"} {
		def, fetched := newer(t), &vm.Definition{}
		def.Observed = observed
		var tunnel bytes.Buffer
		if err := gob.NewEncoder(&tunnel).Encode(def); err != nil {
			t.Fatal(err)
		}
		if err := gob.NewDecoder(&tunnel).Decode(fetched); err != nil {
			t.Fatal(err)
		}
		if got := built(t, fetched, nil).defaultProof(); got != want {
			t.Errorf("observed %v: the proof is %s, want %s", observed, got, want)
		}
	}
}

func TestWhatAnOlderLibvirtCannotUseIsNamed(t *testing.T) {
	b := built(t, newer(t, "format='raw'", "format='qcow2'", "<devices>", "<devices><tpm><backend type='emulator'><profile name='default-v1'/></backend></tpm>"), nil)
	b.nvramSize = 1 << 20
	b.adaptTo(9_000_000)
	wantAll(t, strings.Join(b.Lacks, ";"), "variables are in qcow2 format")
	wantAll(t, strings.Join(b.Risks, ";"), "profile default-v1")
	wantAll(t, strings.Join(b.differences(), ";"), "devices/watchdog (itco): left out, because the runner's libvirt is too old")

	// A qcow2 firmware that is mapped to a raw one is declared as raw.
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "OVMF_CODE_4M.fd"), []byte("firmware"), 0o600); err != nil {
		t.Fatal(err)
	}
	b = built(t, newer(t, "format='raw'", "format='qcow2'"), Mapping{"path./usr/share/OVMF": dir})
	b.adaptTo(9_000_000)
	if xml, _ := b.xml(); strings.Contains(xml, "qcow2") || len(b.Lacks)+len(b.Risks) > 0 {
		t.Errorf("%v: %s", b.Fit, xml)
	}
}

func TestLibvirtValidatesTheDomain(t *testing.T) {
	h := virt.NewHost(t)
	r := Open(Options{Hypervisor: libvirt.New(h.Socket), Dir: h.Dir + "/machines", RunDir: h.Dir})
	const variables = 540672 // of OVMF for 4 MiB
	draft := func(def *vm.Definition, nvramSize int) *builder {
		t.Helper()
		b, err := r.draft(t.Context(), Order{ID: "id", Mapping: Mapping{"ready": "serial:login"}}, def, nvramSize)
		if err != nil || len(b.Lacks) > 0 {
			t.Fatal(err, b)
		}
		return b
	}
	wantAll(t, strings.Join(draft(newer(t, "bus='sata'", "bus='future'"), variables).Risks, ";"), "libvirt refuses the definition", "future")
	wantAll(t, strings.Join(draft(newer(t), 128<<10).Risks, ";"), "variables of 128 KiB do not fit")

	// The firmware that libvirt chose at home is used, not the one that it would choose here.
	def := newer(t, "<loader ", "<x ", "</loader>", "</x>", "<nvram ", "<y ", "</nvram>", "</y>", "<acpi/>", "<acpi/><future state='on'/>")
	def.Observed.Firmware = vm.Firmware{Loader: "/usr/share/OVMF/OVMF_CODE.secboot.fd", Template: "/usr/share/OVMF/OVMF_VARS.fd", Secure: true}
	def.Observed.Missing = []string{"its TPM state is not found"}
	b := draft(def, 128<<10)
	if len(b.Risks) != 1 || !strings.Contains(b.Risks[0], "TPM state is not found") {
		t.Errorf("risks: %q", b.Risks)
	}
	wantAll(t, strings.Join(b.LeftOut, ";"), "features/future: left out, because the runner's libvirt refuses this setting")
	if domains := h.Virsh("list", "--all", "--name"); domains != "" {
		t.Errorf("the checks left %q", domains)
	}

	drop(b.domain, "devices/disk[@device='disk']") // its export does not exist
	xml, _ := b.xml()
	for _, err := range []error{makeDir(r.o.Dir), makeDir(b.dir), os.WriteFile(filepath.Join(b.dir, mediumFile(0)), def.Media[0].Data, 0o600), r.libvirt.Define(t.Context(), xml)} {
		if err != nil {
			t.Fatal(err, xml)
		}
	}
	h.Virsh("start", "web", "--paused")
	wantAll(t, h.Virsh("dumpxml", "web"), "OVMF_CODE.secboot.fd", "<vmport state='off'/>", "<memory unit='KiB'>262144<", "model='i6300esb' action='poweroff'", mediumFile(0), "<sound",
		"<target type='virtio' port='1'/>", filepath.Join(b.dir, serialFile))
	h.Virsh("destroy", "web")
}
