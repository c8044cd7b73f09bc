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
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

const testOrder = "AAAAAAAAAAAAAAAA"

func qmSample(t testing.TB, name string) *vm.Definition {
	text, err := os.ReadFile("testdata/" + name + ".conf")
	if err != nil {
		t.Fatal(err)
	}
	return &vm.Definition{Kind: vm.Proxmox, Name: "101", Config: string(text), Disks: []vm.Disk{{Name: "root", Target: "scsi0"}, {Name: "efi", Target: efiDrive}},
		Media: []vm.Medium{{Target: "ide0", Size: 2048, Data: make([]byte, 2048)}, {Target: "ide2", Path: "/iso/setup.iso", Problem: "it is too large"}}}
}

func serverSample(t testing.TB) *vm.Definition {
	def, err := hardware.Definition(server.Description{Group: "srv_1",
		Hardware: server.Hardware{CPUs: 1, Memory: 256 << 20, UEFI: true, ReportsBoot: true, BootDevice: "sdb",
			NICs: []server.NIC{{Name: "eth0", MAC: "00:50:56:00:00:01", Bond: "bond0"}, {Name: "eth1", MAC: "00:50:56:00:00:02", Bond: "bond0"}}},
		Disks: []server.Disk{{Name: "data", Device: "sda", Sector: 4096, Serial: "a+b"}, {Name: "root", Device: "sdb"}}})
	if err != nil {
		t.Fatal(err)
	}
	def.XML = strings.Replace(def.XML, "aarch64", "x86_64", 1)
	return def
}

// qmBuilt also returns the settings that qm would get for VM 200.
func qmBuilt(t *testing.T, def *vm.Definition, o Order) (*qmBuilder, proxmox.Config) {
	t.Helper()
	o.ID, o.Group, o.Exports = testOrder, "web", map[string]string{"root": "r", "efi": "e", "data": "d"}
	b := &qmBuilder{Order: o, def: def, dir: "/a, b", alive: "/run/alive"}
	if err := errors.Join(o.Mapping.Check(), b.build()); err != nil {
		t.Fatal(err)
	}
	c := proxmox.Config{}
	for pair := range slices.Chunk(b.createArguments("200")[2:], 2) {
		c[strings.TrimPrefix(pair[0], "--")] = strings.ReplaceAll(pair[1], "redoubt:vm-200-"+testOrder+"-", "@")
	}
	return b, c
}

func wantSettings(t *testing.T, got, want proxmox.Config) {
	t.Helper()
	for key, value := range want {
		if got[key] != value {
			t.Errorf("%s is %q, want %q", key, got[key], value)
		}
	}
}

func TestAProxmoxVMKeepsItsHardware(t *testing.T) {
	b, c := qmBuilt(t, qmSample(t, "windows"), Order{})
	wantSettings(t, c, proxmox.Config{
		"name": "web.example", "tags": "redoubt", "onboot": "0", "vmgenid": "1", "smbios1": "uuid=6b1d3c6e-0c1f-4a55-9b0e-1f2a3b4c5d6e",
		"machine": "pc-q35-10.0+pve1", "cpu": "x86-64-v2-AES,flags=+hv-evmcs;+aes", "memory": "4096", "hotplug": "disk,network,usb",
		"agent": "1,fstrim_cloned_disks=1", "rng0": "/dev/urandom", "boot": "order=ide2;scsi0;net0;net1",
		"scsi0": "@scsi0,discard=on,iothread=1,rerror=stop,serial=a%20b,ssd=1,werror=stop", "scsi1": "",
		"efidisk0": "@efidisk0,efitype=4m,pre-enrolled-keys=1", "tpmstate0": "@tpmstate0,version=v2.0",
		"ide0": "@ide0,cache=writeback,media=cdrom", "ide2": "none,media=cdrom",
		"net0": "virtio,bridge=vmbr0,macaddr=BC:24:11:00:00:01,mtu=9000,tag=10",
	})
	wantAll(t, strings.Join(b.LeftOut, ";"), "scsi1: left out", "path./iso/setup.iso=PATH", "net0: the firewall is off")
	if len(b.Lacks)+len(b.Risks) > 0 || len(b.LeftOut) != 3 || b.defaultProof() != "agent" || b.volumes["scsi0"].Export != "r" || b.volumes[efiDrive].Export != "e" {
		t.Errorf("%+v, %v", b.Fit, b.volumes)
	}
}

func TestAnOldProxmoxVMKeepsTheNamesOfItsCards(t *testing.T) {
	for meta, want := range map[string]bool{"": true, "meta: creation-qemu=6.1.0\n": false} {
		_, c := qmBuilt(t, &vm.Definition{Kind: vm.Proxmox, Config: meta + "machine: q35\nostype: l26\n"}, Order{})
		if strings.Contains(c["args"], "bridge-support=off") != want {
			t.Errorf("%q: %s", meta, c["args"])
		}
	}
}

func TestAProxmoxVMIsMapped(t *testing.T) {
	b, c := qmBuilt(t, qmSample(t, "windows"), Order{Mapping: Mapping{"network.vmbr0": "bridge:dr", "vlan.10": "20", "vlan.vmbr1": "30", "machine.*": "q35",
		"cpu.*": "host-model", "type": "qemu", "memory": "1GiB", "cpus": "3", "path./iso": "/mnt", "ready": "serial:login", "subnet.10.0.0.0/24": "10.1.0.0/24"}})
	wantSettings(t, c, proxmox.Config{
		"net0": "virtio,bridge=dr,macaddr=BC:24:11:00:00:01,mtu=9000,tag=20", "net1": "e1000e,bridge=vmbr1,macaddr=BC:24:11:00:00:02,tag=30",
		"machine": "q35", "cpu": "max,flags=+hv-evmcs;+aes", "kvm": "0", "memory": "1024", "balloon": "", "cores": "3", "sockets": "",
	})
	wantAll(t, c["args"], "'chardev.serial0.logfile=/a, b/serial'", "-smbios 'type=11,value=", "10.1.0.0/24")
	if b.volumes["ide2"].File != "/mnt/setup.iso" {
		t.Error(b.volumes)
	}
	_, c = qmBuilt(t, qmSample(t, "windows"), Order{Mapping: Mapping{"vlan.10": "none", "network.vmbr1": "none"}})
	wantSettings(t, c, proxmox.Config{"net0": "virtio,bridge=vmbr0,macaddr=BC:24:11:00:00:01,mtu=9000", "net1": "", "boot": "order=ide2;scsi0;net0"})
}

func TestATestOnProxmoxHasOnlyItsOwnBridge(t *testing.T) {
	def := qmSample(t, "windows")
	def.Config += "net2: virtio=BC:24:11:00:00:03,trunks=1-9\n"
	b, c := qmBuilt(t, def, Order{Test: "t1", Network: "n", Mapping: Mapping{"network.*": "dr", "vlan.*": "20"}})
	bridge := ",bridge=" + bridgeOf("n") + ",macaddr=BC:24:11:00:00:0"
	wantSettings(t, c, proxmox.Config{"name": "web.example-t1", "net0": "virtio" + bridge + "1", "net1": "e1000e" + bridge + "2", "net2": "virtio" + bridge + "3"})
	if strings.Contains(def.Config, c["smbios1"]) || len(b.needs) > 0 {
		t.Error(c["smbios1"], b.needs)
	}
}

// Everything in the sample that leads to the host has the word HOST.
func TestProxmoxHostResourcesAreDropped(t *testing.T) {
	b, c := qmBuilt(t, qmSample(t, "hostile"), Order{})
	if strings.Contains(c.String(), "HOST") || strings.Contains(strings.Join(b.LeftOut, ""), "HOST") {
		t.Error(c, b.LeftOut)
	}
	wantSettings(t, c, proxmox.Config{"name": "start", "scsi0": "@scsi0,rerror=stop,werror=stop", "boot": "order=scsi0", "vga": "", "sata0": "", "net0": "", "net1": ""})
	wantAll(t, strings.Join(b.LeftOut, ";"), "args: left out", "hookscript: left out", "hostpci0: left out", "scsi0: import-from is left out", "serial0: its value is left out")
	wantAll(t, strings.Join(b.Lacks, ";"), "network.user=bridge:NAME")
}

func TestProxmoxReportsUnstartableVMs(t *testing.T) {
	old, unbootable := qmSample(t, "windows"), qmSample(t, "windows")
	old.Config += "machine: pc-q35-9.2+pve1\n"
	unbootable.Config += "boot: order=ide2;scsi1;scsi0\n"
	for want, def := range map[string]*vm.Definition{"machine.pc-q35-9.2+pve1=q35": old, "boots from scsi1": unbootable, "add a libvirt runner": sample(t, "installed")} {
		b, _ := qmBuilt(t, def, Order{})
		wantAll(t, strings.Join(append(b.Lacks, b.Risks...), ";"), want)
	}
	if b, _ := qmBuilt(t, old, Order{Mapping: Mapping{"machine.pc-q35-9.2+pve1": "q35"}}); len(b.Lacks) > 0 {
		t.Error("after following the hint:", b.Lacks)
	}
	fit, err := Open(Options{Dir: t.TempDir()}).Fit(t.Context(), Trial{Definition: *old})
	wantAll(t, cmp.Or(err, fit.refusal(), errors.New("")).Error(), "needs a Proxmox node")
}

func TestAServerBecomesAProxmoxVM(t *testing.T) {
	b, c := qmBuilt(t, serverSample(t), Order{Mapping: Mapping{"network.*": "vmbr0", "cpu.*": "host-model"}})
	wantSettings(t, c, proxmox.Config{"name": "srv-1", "machine": "q35", "cpu": "host", "memory": "256", "bios": "ovmf", "efidisk0": "@efidisk0,efitype=4m",
		"boot": "order=virtio0;virtio1", "virtio1": "@virtio1,discard=on,rerror=stop,serial=a%2Bb,werror=stop",
		"net0": "virtio,bridge=vmbr0,macaddr=00:50:56:00:00:01", "net1": "virtio,bridge=vmbr0,link_down=1,macaddr=00:50:56:00:00:02"})
	wantAll(t, c["smbios1"]+c["args"], "family=UmVkb3VidCBzZXJ2ZXIgY29weQ==", "device.virtio1.logical_block_size=4096", "speed=10000", "path=/a,, b/boot-report", "index=3")
	if len(b.Lacks)+len(b.Risks) > 0 || len(b.LeftOut) != 1 || b.defaultProof() != reportProof || b.volumes["virtio0"].Export != "r" {
		t.Errorf("%+v, %v", b.Fit, b.volumes)
	}
	_, c = qmBuilt(t, serverSample(t), Order{Mapping: Mapping{"network.*": "vmbr0", "vlan.eth1": "7"}})
	wantSettings(t, c, proxmox.Config{"net1": "virtio,bridge=vmbr0,macaddr=00:50:56:00:00:02,tag=7"})
}

// No definition brings a path, a foreign volume or an option into qm's arguments.
func FuzzProxmoxConfig(f *testing.F) {
	f.Add(qmSample(f, "windows").Config)
	f.Add(qmSample(f, "hostile").Config)
	f.Fuzz(func(t *testing.T, text string) {
		def := qmSample(t, "windows")
		def.Config = text
		if _, err := proxmox.ParseConfig(text); err != nil {
			return
		}
		b, c := qmBuilt(t, def, Order{})
		for key, value := range c {
			first, _, _ := strings.Cut(value, ",")
			_, isVolume := b.volumes[key]
			hasPath := strings.Contains(value, "/") && !slices.Contains([]string{"args", "rng0", "smbios1"}, key)
			if hasPath || value == "" || value[0] == '-' && key != "args" || isDrive(key) && !isVolume && first != "none" {
				t.Errorf("%s: %q", key, value)
			}
		}
	})
}
