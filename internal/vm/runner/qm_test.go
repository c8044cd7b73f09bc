package runner

import (
	"bytes"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// nodeWith returns the backend of a node whose /etc/pve has these files under nodes. The node's name is a.
func nodeWith(t *testing.T, files map[string]string) *proxmoxBackend {
	root := t.TempDir()
	err := errors.Join(os.MkdirAll(root+"/etc/pve/nodes/a", 0o700), os.Symlink("nodes/a", root+"/etc/pve/local"))
	for name, text := range files {
		name = root + "/etc/pve/nodes/" + name
		err = errors.Join(err, os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	p := Open(Options{Hypervisor: proxmox.New(root), Dir: root, RunDir: root}).backend.(*proxmoxBackend)
	p.volumes = root + "/volumes"
	return p
}

func TestEachCopyGetsAFreeID(t *testing.T) {
	p := nodeWith(t, map[string]string{"a/qemu-server/101.conf": "", "b/lxc/102.conf": "", "b/qemu-server/9000.conf": ""})
	for _, c := range []struct {
		home, earlier string
		order         Order
		want          string
	}{
		{home: "105", want: "105"},
		{home: "101", want: "10101"},
		{home: "101", want: "20101"}, // 10101 is reserved
		{home: "101", earlier: "300", want: "300"},
		{home: "--x", want: "10000"},
		{home: "101", earlier: "301", order: Order{Mapping: Mapping{"vmid": "500"}}, want: "500"},
		{home: "101", order: Order{Mapping: Mapping{"vmid": "102"}}},
		{home: "106", order: Order{Test: "t", Mapping: Mapping{"vmid": "501"}}, want: "9001"},
		{home: "106", order: Order{Test: "t", Mapping: Mapping{"test.vmid": "700"}}, want: "700"},
	} {
		got, err := p.reserveID(&qmBuilder{Order: c.order, def: &vm.Definition{Kind: vm.Proxmox, Name: c.home}}, c.earlier)
		if got != c.want || errors.Is(err, redoubt.ErrExists) != (c.want == "") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
}

func TestOnlyOurVMAndOurDisksAreRemoved(t *testing.T) {
	ours := "args: -chardev socket,id=redoubt-" + testOrder + "\nide2: local:iso/a.iso,media=cdrom\nnet0: virtio\nscsi0: redoubt:vm-101-" + testOrder + "-scsi0\n"
	for extra, want := range map[string]string{"": "", "scsi0: local:101/a.raw\n": "no longer uses", "scsi1: local:101/a.raw\n": "is not protected", "unused0: local:101/a.raw\n": ""} {
		p := nodeWith(t, map[string]string{"a/qemu-server/101.conf": ours + extra, "a/qemu-server/102.conf": "scsi0: local:102/a.raw"})
		m := p.r.hold(record{Order: Order{ID: testOrder}, Domain: "101", Volumes: map[string]volume{"scsi0": {Export: "r"}}})
		seen, err := m.look(t.Context())
		if got := seen.UnprotectedDisk.Problem; err != nil || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %v, %v", extra, seen, err)
		}
		c, _ := proxmox.ParseConfig(ours + extra)
		if keys, foreign := redoubtKeys(c, testOrder); foreign != (extra != "") || !slices.Contains(keys, "args") || slices.Contains(keys, "ide2") {
			t.Errorf("%q: %v, %v", extra, keys, foreign)
		}
		m.Domain = "102" // Its ID has been used again. There is no qm here, so running it would fail.
		if err := m.remove(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestTheTPMOfACopyOutlivesItsDefinition(t *testing.T) {
	p := nodeWith(t, nil)
	m := p.r.hold(record{Order: Order{ID: testOrder}, Domain: "101"})
	file := filepath.Join(p.r.dir(m.id), tpmFile)
	m.Volumes = map[string]volume{tpmDrive: {File: file}}
	store := func(content string) {
		if err := errors.Join(makeDir(p.r.dir(m.id)), storeFiles(m, &vm.Definition{State: vm.State{TPM: map[string][]byte{tpmDrive: []byte(content)}}}, m.Volumes)); err != nil {
			t.Fatal(err)
		}
	}
	store("first")
	store("second")
	m.Started = 1
	store("third")
	state, err := m.collect(t.Context())
	if err = errors.Join(err, readSizes(t.Context(), "", m.Volumes)); err != nil || !bytes.Equal(state.TPM[tpmDrive], []byte("second")) || m.Volumes[tpmDrive].Size != proxmox.TPMSize {
		t.Errorf("%q, %v, %v", state.TPM, m.Volumes, err)
	}
}

func TestCardsAreCheckedAgainstTheirBridge(t *testing.T) {
	sysfs := nodeWith(t, map[string]string{"vmbr0/mtu": "1500\n", "vmbr0/bridge/vlan_filtering": "0\n"}).conn.Root() + "/etc/pve/nodes"
	def := qmSample(t, "windows")
	def.Config += "net2: virtio,bridge=vmbr0,mtu=1400,trunks=1-9\n"
	b, _ := qmBuilt(t, def, Order{})
	for _, n := range b.needs {
		b.fitBridge(n, sysfs)
	}
	wantAll(t, b.refusal().Error(), "no bridge vmbr1", "net2 has VLAN trunks")
	if len(b.Lacks) != 2 || b.config["net0"]["mtu"] != "" || b.config["net2"]["mtu"] != "1400" {
		t.Error(b.Lacks, b.config)
	}
}

func TestATestCannotTakeASubnetOfTheRunner(t *testing.T) {
	loopback := netip.MustParsePrefix("127.0.0.2/24")
	if checkUnused(loopback, "bridge") == nil || checkUnused(loopback, "lo") != nil {
		t.Error("only the test's own bridge may have the subnet")
	}
}
