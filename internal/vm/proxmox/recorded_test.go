package proxmox

import (
	"fmt"
	"os"
	"testing"
)

// The files are those of a real node: see testdata/recorded/README.md.
func TestRecordedFiles(t *testing.T) {
	n := newNode(t)
	install := func(name, path string) {
		text, err := os.ReadFile("testdata/recorded/" + name)
		must(t, err)
		n.write(path, string(text))
	}
	install("101.conf", webHere)
	install("members.json", "etc/pve/.members")
	install("user.cfg", "etc/pve/user.cfg")
	guests, err := n.Guests()
	must(t, err)
	local, nodes, err := n.Nodes()
	must(t, err)
	d := n.inspect()
	got := fmt.Sprintln(local, nodes, guests[0].Name, guests[0].Pool, guests[0].Tags, len(d.Config.Devices.TPMs), d.Config.Devices.Interfaces[0].Source.Bridge.Bridge)
	for _, k := range d.Config.Devices.Disks {
		got += fmt.Sprintln(k.Target.Dev, k.Device, k.Driver.Type)
	}
	if got != "pve1 [pve1 pve2] web production [db web] 1 vmbr0\nide2 cdrom raw\nscsi0 disk qcow2\nvirtio1 disk raw\nefidisk0 disk raw\n" {
		t.Error(got)
	}

	install("101-fenced.conf", webHere)
	install("resources.cfg", "etc/pve/ha/resources.cfg")
	must(t, n.Fence(t.Context(), guests[0].UUID, true))
	if ran := n.ran(); ran != "" || n.inspect().XML != d.XML {
		t.Errorf("for a VM that is already fenced, %q ran, and the definition is\n%s", ran, n.inspect().XML)
	}
	must(t, n.Fence(t.Context(), guests[0].UUID, false))
	if ran := n.ran(); ran != "qm set 101 --skiplock 1 --tags db;web --delete lock && ha-manager set vm:101 --state started --comment two words" {
		t.Error(ran)
	}
}
