package runner

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A BIOS server boots in a failover, and a UEFI server in a test, with only its fallback loader.
func TestTheCopyOfAServerBoots(t *testing.T) {
	h := virt.NewHost(t)
	h.AddNetwork("dr")
	r := Open(Options{Hypervisor: libvirt.New(h.Socket), Dir: h.Dir + "/machines", RunDir: h.Dir})
	guest := virt.BuildCounter(t)
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	for _, uefi := range []bool{false, true} {
		def, err := hardware.Definition(server.Description{Group: "srv",
			Hardware: server.Hardware{CPUs: 384, Memory: 6 << 40, UEFI: uefi, ReportsBoot: true, BootDevice: "sdb", NICs: []server.NIC{{Name: "eth0", MAC: "00:50:56:00:00:01"}}},
			Disks:    []server.Disk{{Name: "sda", Device: "sda", Sector: 4096, Serial: "<a>,b 6000c29f1a2b3c4d5e6f"}, {Name: "sdb", Device: "sdb", Sector: 512, PhysicalSector: 4096}}})
		must(err)
		images := []string{h.NewDisk("boot", "raw", virt.CounterDiskSize).Path, h.NewDisk("data", "raw", 1<<20).Path}
		o := Order{ID: "id", Mapping: Mapping{"type": "qemu", "network.eth0": "dr", "memory": "128MiB", "cpus": "1"}}
		must(errors.Join(makeDir(r.o.Dir), makeDir(r.dir(o.ID)), os.WriteFile(images[0], guest.DiskAt(uefi, 0), 0)))
		if uefi {
			o.Test = "test"
			h.Run("mmd", "-i", images[0], "EFI/BOOT")
			h.Run("mmove", "-i", images[0], "::EFI/counter/counter.efi", "::EFI/BOOT/BOOTX64.EFI")
		}
		b, err := r.draft(t.Context(), o, def, 0)
		must(err)
		if notes := slices.Concat(b.Lacks, b.Risks); len(notes) > 0 || strings.Contains(strings.Join(b.LeftOut, ";"), "left out") {
			t.Fatal(notes, b.LeftOut)
		}
		for i, disk := range b.domain.FindElements("devices/disk") { // there is no node to serve them
			drop(disk, "source")
			add(disk, "source", "file", images[i])
			disk.CreateAttr("type", "file")
		}
		xml, _ := b.xml()
		h.DefineXML(xml)
		wantAll(t, h.Virsh("domxml-to-native", "qemu-argv", "--domain", b.name), "family=Redoubt server copy", "00:50:56:00:00:01", `"_a__b_6000c29f1a2b3c"`, `"logical_block_size":4096`, "speed=10000")
		h.Virsh("start", b.name)
		h.Until("the guest has booted", func() error {
			disk, err := os.ReadFile(images[0])
			return unless(err == nil && disk[virt.CountOffset] == 1, err, "it has not counted")
		})
		h.Virsh("destroy", b.name)
	}
}

func TestLimitsOnlyReduceAMachine(t *testing.T) {
	for want, m := range map[string]Mapping{"131072 2 2": {"memory": "1GiB", "cpus": "2"}, "65536 1 ": {"memory": "64MiB", "cpus": "1"}} {
		b := &builder{def: sample(t, "installed"), Order: Order{Mapping: m}}
		err := errors.Join(m.Check(), b.build())
		if got := text(b.domain, "memory") + " " + text(b.domain, "vcpu") + " " + attr(b.domain, "cpu/topology", "cores"); err != nil || got != want {
			t.Errorf("%v: %q, %v", m, got, err)
		}
	}
}

func TestWhatTheRunnerAddsToAServer(t *testing.T) {
	build := func(reports bool, m Mapping) (*builder, string) {
		def, err := hardware.Definition(server.Description{Group: "srv", Disks: []server.Disk{{Name: "sda"}}, Hardware: server.Hardware{CPUs: 1, Memory: 1 << 30, ReportsBoot: reports,
			NICs: []server.NIC{{Name: "a", MAC: "1", Bond: "bond0"}, {Name: "b", MAC: "2", Bond: "bond0"}, {Name: "c", MAC: "3"}, {Name: "d", MAC: "4"}}}})
		if err != nil {
			t.Fatal(err)
		}
		def.XML = strings.Replace(def.XML, "aarch64", "x86_64", 1)
		b := &builder{def: def, Order: Order{Mapping: m}}
		if err := b.build(); err != nil {
			t.Fatal(err)
		}
		xml, _ := b.xml()
		return b, xml
	}
	for reports, want := range map[bool]Proof{true: reportProof, false: "write"} {
		b, xml := build(reports, nil)
		wantAll(t, xml, "speed=10000", "duplex=full")
		if b.defaultProof() != want || strings.Contains(xml, reportFile) != reports || strings.Contains(strings.Join(b.differences(), ";"), "added") {
			t.Errorf("proof %s, want %s; differences %q in %s", b.defaultProof(), want, b.differences(), xml)
		}
	}
	for _, c := range []struct {
		mapping Mapping
		down    string
	}{{nil, ""}, {Mapping{"network.*": "bridge:dr"}, "2"}, {Mapping{"network.*": "dr", "network.a": "none"}, ""}} {
		b, _ := build(true, c.mapping)
		var down string
		for _, mac := range b.domain.FindElements("devices/interface/link[@state='down']/../mac") {
			down += attr(mac, ".", "address")
		}
		if down != c.down {
			t.Errorf("%v: the cards %q are disconnected, want %q", c.mapping, down, c.down)
		}
	}
}

func TestWhenAServerIsReady(t *testing.T) {
	nfs, broken := &vm.BootReport{Booted: true, NetworkMounts: []string{"/nfs"}}, &vm.BootReport{Emergency: true, LocalMounts: []string{"/srv"}}
	for _, c := range []struct {
		guest  *vm.BootReport
		order  Order
		state  State
		failed bool
		text   string // in the problem or the evidence
	}{
		{nil, Order{}, Booting, false, "has not reported"},
		{&vm.BootReport{Starting: []string{"db.service"}}, Order{}, Booting, false, "db.service"},
		{&vm.BootReport{Booted: true, Failed: []string{"ipmi.service"}, OptionalMounts: []string{"/usb"}}, Order{}, Ready, false, "ipmi.service"},
		{&vm.BootReport{Booted: true, LocalMounts: []string{"/srv"}}, Order{Test: "test"}, Booting, true, "/srv"},
		{&vm.BootReport{Booted: true, AddressProblem: "no room"}, Order{}, Booting, true, "the address rules have failed: no room"},
		{broken, Order{}, Booting, true, "emergency mode; failed mounts: /srv"},
		{broken, Order{Mapping: Mapping{"ready": "running"}}, Ready, false, "/srv"},
		{nfs, Order{}, Ready, false, "/nfs"},
		{nfs, Order{Test: "test"}, Ready, false, "/nfs"},
	} {
		m := Open(Options{Dir: t.TempDir()}).hold(record{Order: c.order, DefaultProof: reportProof})
		if c.guest != nil {
			output := slices.Concat(vm.BootReport{}.Encode(), make([]byte, 2*maxReportOutput), c.guest.Encode())
			if err := os.WriteFile(m.r.dir(reportFile), output, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		r := m.observeBoot(t.Context(), false)
		if text := cmp.Or(r.Problem, strings.Join(r.Evidence(), ";")); r.State != c.state || r.BootFailed != c.failed || !strings.Contains(text, c.text) {
			t.Errorf("%+v, %+v: got %+v", c.guest, c.order, r)
		}
	}
	wantAll(t, strings.Join(Report{State: Ready, Proof: reportProof, Guest: &vm.BootReport{}}.Evidence(), ";"), "is now restarting")
	wantAll(t, strings.Join(Report{Proof: "write"}.Evidence(), ";"), "weak evidence")
}
