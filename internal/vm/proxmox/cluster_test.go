package proxmox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	webHere  = "etc/pve/nodes/pve1/qemu-server/101.conf"
	webThere = "etc/pve/nodes/pve2/qemu-server/101.conf"
)

var webID = Identity("101", webUUID)

// node is the files of the node pve1.
type node struct {
	*Conn
	t *testing.T
}

// newNode returns a node whose programs only record their command lines. It has no VM.
func newNode(t *testing.T) node {
	root, err := os.MkdirTemp("", "pve") // short enough for the path of a socket
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(root) })
	n := node{New(root), t}
	n.write("etc/pve/.members", `{"nodename": "pve1", "nodelist": {"pve2": {"id": 2, "online": 0}, "pve1": {"id": 1, "online": 1}}}`)
	must(t, os.Symlink("nodes/pve1", root+"/etc/pve/local"))
	must(t, os.MkdirAll(root+runDir, 0o700))
	for _, program := range []string{"qm", "ha-manager", "pvesm"} {
		n.program(program, "")
	}
	t.Setenv("PATH", root+"/bin:"+os.Getenv("PATH"))
	return n
}

func (n node) write(path, text string) {
	path = filepath.Join(n.root, path)
	must(n.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(n.t, os.WriteFile(path, []byte(text), 0o700))
}

func (n node) program(name, script string) {
	n.write("bin/"+name, fmt.Sprintf("#!/bin/sh\necho %s \"$@\" >>%s/ran\n%s\n", name, n.root, script))
}

// ran returns the command lines since the last call.
func (n node) ran() string {
	text, _ := os.ReadFile(n.root + "/ran") // missing if nothing has run
	os.Remove(n.root + "/ran")
	return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", " && ")
}

func (n node) inspect() *libvirt.Domain {
	n.t.Helper()
	d, err := n.Inspect(n.t.Context(), "101")
	must(n.t, err)
	return d
}

func TestVMAsADomain(t *testing.T) {
	n := newNode(t)
	n.write(webHere, webConfig)
	d := n.inspect()
	var disks []string
	for _, k := range d.Config.Devices.Disks {
		disks = append(disks, fmt.Sprint(k.Target.Dev, " ", k.Device, " ", k.Driver.Type, " ", libvirt.Address(k.Source), " ", k.ReadOnly != nil))
	}
	want := `ide0 cdrom raw  true
ide2 cdrom raw local/iso/debian.iso true
scsi2 disk qcow2 local/101/vm-101-disk-1.qcow2 false
scsi10 lun raw /dev/disk/by-id/wwn-1 false
virtio0 disk raw /srv/a.qcow2 true
efidisk0 disk raw local-lvm/vm-101-disk-0 false`
	if got := strings.Join(disks, "\n"); got != want {
		t.Fatalf("the disks are\n%s", got)
	}
	card := d.Config.Devices.Interfaces[0]
	got := fmt.Sprintln(d.State, d.Run, d.ShutDown, d.Config.Title, d.Config.GenID, card.MAC.Address, card.Source.Bridge.Bridge,
		d.Config.Devices.Disks[5].Source.Slices.Slices[0].Size, len(d.Config.Devices.TPMs), d.Config.UUID == webID.String())
	if got != "off -1 false web <nil> bc:24:11:00:00:01 vmbr0 540672 1 true\n" {
		t.Error(got)
	}
	for _, private := range []string{"secret", "parent", "unused0", "other", "scsi3"} {
		if strings.Contains(d.XML, private) {
			t.Errorf("the definition contains %q", private)
		}
	}
	n.write(webHere, "lock: create\n"+strings.Replace(webConfig, "dr;shop", "dr;redoubt-fenced;shop", 1))
	if fenced := n.inspect(); fenced.XML != d.XML {
		t.Errorf("the fence has changed the definition to\n%s", fenced.XML)
	}
	n.write(webHere, "efidisk0: local:101/vm-101-disk-0.raw\n")
	if disks := n.inspect().Config.Devices.Disks; len(disks) != 0 {
		t.Errorf("a VM with SeaBIOS has the disks %v", disks)
	}
}

func TestFindTellsAMissingVMFromAMissingCluster(t *testing.T) {
	n := newNode(t)
	expect := func(when string, want error) {
		t.Helper()
		if _, err := n.Find(t.Context(), webID); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", when, err, want)
		}
	}
	expect("before it exists", redoubt.ErrNotFound)
	n.write(webThere, webConfig)
	n.write("etc/pve/nodes/pve1/qemu-server/102.conf", webConfig)
	expect("on another node, with a restored backup here", OtherNodeError("pve2"))
	must(t, os.Rename(filepath.Join(n.root, webThere), filepath.Join(n.root, webHere)))
	expect("after a migration", nil)
	n.write("etc/pve/.members", `{"cluster": {"name": "a", "quorate": 0}}`)
	expect("without quorum", redoubt.ErrUnavailable)
	n.write("etc/pve/.members", `{"cluster": {"name": "a", "quorate": 1}}`)
	expect("with quorum", nil)
	n.write(webHere, "smbios1: uuid=00000000-0000-4000-8000-000000000001\n")
	expect("after its VMID was reused", redoubt.ErrNotFound)
	if _, err := n.Config("../../pve1/qemu-server/101"); !errors.Is(err, redoubt.ErrNotFound) {
		t.Errorf("a path as the VMID: %v", err)
	}
	must(t, os.RemoveAll(n.root+"/etc/pve"))
	expect("while pmxcfs is down", redoubt.ErrUnavailable)
	if _, err := n.Guests(); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("the list of guests while pmxcfs is down: %v", err)
	}
}

func TestGuestsAndNodes(t *testing.T) {
	n := newNode(t)
	n.write(webThere, webConfig)
	n.write("etc/pve/nodes/pve1/qemu-server/1000.conf", "template: 1\n")
	n.write("etc/pve/nodes/pve1/qemu-server/1000.conf.tmp.77", "")
	n.write("etc/pve/nodes/pve1/lxc/200.conf", "hostname: dns\n")
	n.write("etc/pve/user.cfg", "user:root@pam:1:0::::::\n\npool:prod/eu:a%3Ab:101,200:local:\n")
	guests, err := n.Guests()
	must(t, err)
	local, all, err := n.Nodes()
	must(t, err)
	want := fmt.Sprintf("[{101 web pve2 prod/eu [dr shop] false false %s} {200 dns pve1 prod/eu [] true false %s} {1000  pve1  [] false true %s}] pve1 [pve1 pve2]\n",
		webID, uuid.Nil, Identity("1000", ""))
	if got := fmt.Sprintln(guests, local, all); got != want {
		t.Error(got)
	}
}

func TestPathsAreCachedUntilTheStorageChanges(t *testing.T) {
	n := newNode(t)
	n.program("pvesm", `case $2 in a:*) echo /srv/disk ;; ceph:*) echo rbd:pool/disk ;; *) echo no such volume >&2; exit 255 ;; esac`)
	for i, step := range []struct {
		storage, volume, path string
		runs, fails           bool
	}{
		{"", "a:disk", "/srv/disk", true, false},
		{"", "a:disk", "/srv/disk", false, false},
		{"", "ceph:disk", "", true, false},
		{"", "b:disk", "", true, false},
		{"dir: b\n\tpath /b\n", "b:disk", "", true, true},
		{"dir: b\n\tpath /b\n", "a:disk", "/srv/disk", true, false},
	} {
		n.write("etc/pve/storage.cfg", step.storage)
		path, err := n.PathOf(t.Context(), source(step.volume))
		if ran := n.ran(); path != step.path || (err != nil) != step.fails || (ran != "") != step.runs {
			t.Errorf("step %d: got %q and %v after %q", i, path, err, ran)
		}
	}
}

func TestProgramsLeaveTheSandbox(t *testing.T) {
	n := newNode(t)
	n.program("systemd-run", "")
	n.write("run/systemd/system/unit", "")
	t.Setenv("INVOCATION_ID", "1")
	must(t, n.qm(t.Context(), "set", "$HOME"))
	if ran := n.ran(); !strings.HasPrefix(ran, "systemd-run ") || !strings.HasSuffix(ran, " -- "+n.root+"/bin/qm set $$HOME") {
		t.Error(ran)
	}
}
