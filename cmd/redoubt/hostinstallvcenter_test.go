package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

func TestWhereSSHFindsAGuest(t *testing.T) {
	for _, c := range []struct{ addresses, name, want, wantByName string }{
		{"192.0.2.1 192.0.2.2", "web.example.org", "192.0.2.1", "web.example.org"},
		{"127.0.0.1 ::1 0.0.0.0 ::ffff:127.0.0.1 fe80::1 2001:db8::1%x 224.0.0.1 2001:db8::2", "", "2001:db8::2", "2001:db8::2"},
		{"", "web", "web", "web"},
		{"-v", "-v", "", ""},
		{"", "two words", "", ""},
		{"", "root@web", "", ""},
		{"", "web\n", "", ""},
		{"", "127.0.0.1", "", ""},
		{"", "0x7f000001", "", ""},
		{"", "localhost.localdomain", "", ""},
	} {
		m := &adminv1.VCenterMachine{Addresses: strings.Fields(c.addresses), HostName: c.name}
		if got, byName := (&guestSelection{}).host(m), (&guestSelection{useNames: true}).host(m); got != c.want || byName != c.wantByName {
			t.Errorf("%+v: got %q and %q", c, got, byName)
		}
	}
}

// scriptedSSH stands in for ssh, and connects nowhere. It answers the survey from the file that is named
// after the host, and appends the arguments of every other script to the file HOST.log.
const scriptedSSH = `#!/bin/sh
while [ "$1" != -- ]; do shift; done
host=$(dirname "$0")/$2
read -r line
script=$(echo "$line" | base64 -d)
echo redoubt-script-begins
[ ! -e "$host.down" ] || exit 255
case $script in
*os-release*) printf 'format=deb\narch=amd64\nsystemd=yes\n'; cat "$host" ;;
*) echo "$script" | grep '^set --' >>"$host.log"; cat >/dev/null ;;
esac
`

func TestHostInstallFromVCenter(t *testing.T) {
	withVCenterBed(t, func(b *vcenterBed) {
		b.must(os.Mkdir(b.path("ssh"), 0o700))
		b.file("ssh/ssh", scriptedSSH)
		b.file("redoubt_1.0.0-1_amd64.deb", "package")
		b.Setenv("PATH", b.path("ssh")+":"+os.Getenv("PATH"))
		number := 0
		add := func(name, address string, change func(*vcentertest.Spec)) vcentertest.Spec {
			number++
			spec := guestSpec(name, number)
			spec.Addresses = strings.Fields(address)
			if change != nil {
				change(&spec)
			}
			b.sim.AddVM(spec)
			b.file("ssh/admin@"+address, "uuid="+strings.ToUpper(vcenter.UUIDForms(spec.BIOSUUID)[1])+"\nmacs=00:00:00:00:00:00 "+spec.MACs[0]+"\n")
			return spec
		}
		risky := func(s *vcentertest.Spec) {
			s.Folder, s.Tags = "Risky", []vcenter.Tag{{Category: "dr", Name: "risky"}}
		}
		add("new", "192.0.2.1", nil)
		b.protectGuest("srv", add("old", "192.0.2.2", nil))() // If it ran on, it would renew its certificate outside the simulated network.
		add("ad", "192.0.2.3", func(s *vcentertest.Spec) { s.GuestID = "windows2019srv_64Guest" })
		add("off", "192.0.2.4", func(s *vcentertest.Spec) { s.On = false })
		add("silent", "", nil)
		twin := add("twin", "192.0.2.5", risky)
		add("clone", "192.0.2.6", func(s *vcentertest.Spec) { s.Folder, s.BIOSUUID = "Lab", twin.BIOSUUID })
		add("moved", "192.0.2.7", risky)
		add("neighbour", "192.0.2.7", func(s *vcentertest.Spec) { s.Folder = "Lab" })
		add("idle", "", func(s *vcentertest.Spec) { s.Folder = "Idle" })
		system := func(name, address, guestID, survey string) {
			add(name, address, func(s *vcentertest.Spec) { s.Folder, s.GuestID = "Mixed", guestID })
			identity, err := os.ReadFile(b.path("ssh/admin@" + address))
			b.must(err)
			b.file("ssh/admin@"+address, string(identity)+strings.ReplaceAll(survey, " ", "\n"))
		}
		system("upgraded", "192.0.2.11", "rhel7_64Guest", "kernel=5.14.0-503.el9")
		system("rhel8", "192.0.2.12", "rhel8_64Guest", "kernel=4.18.0-553.el8")
		system("mislabelled", "192.0.2.13", "otherLinux64Guest", "kernel=6.1.0 btf=no")
		system("bsd", "192.0.2.14", "freebsd14_64Guest", "system=FreeBSD format= uuid= macs=")
		system("appliance", "192.0.2.15", "vmwarePhoton64Guest", "")
		b.file("ssh/admin@192.0.2.15.down", "")
		add("db1", "192.0.2.16", func(s *vcentertest.Spec) { s.Folder = "Mixed" })
		add("manual", "192.0.2.17", func(s *vcentertest.Spec) { s.Folder, s.Tags = "Mixed", []vcenter.Tag{{Category: "dr", Name: "never"}} })

		b.must(pki.Delegate(b.path("ca"), b.path("site.key"), time.Now())) // Only a site with a CA creates tokens.
		b.succeeds("site rotate --authority " + b.path("site.key"))
		b.succeeds("site rotate --without srv")
		time.Sleep(time.Minute)
		install := "host install --ssh-user admin --packages " + b.dir
		b.fails(install+" --vcenter-folder Prod", "not connected")
		b.connect()
		b.succeeds("vcenter list --folder Mixed", "rhel8 running unsupported", "bsd running unsupported", "appliance running unsupported", "kernel is too old")
		mixed := install + " --vcenter-folder Mixed"
		b.succeeds(mixed+" --dry-run", "192.0.2.16 would install, join, protect (VM /DC0/vm/Mixed/db1)")
		named := "host install admin@192.0.2.12 --packages " + b.dir
		b.succeeds(named+" --dry-run --json", `"planned": [ "install", "join" ]`)
		b.fails(named+" --protect-server", "too old")
		b.fails(mixed+" --exclude dv*", "matches none")
		b.fails(mixed+" --exclude db1 --exclude manual --exclude Mixed/upgraded", "none of the selected VMs can")
		if logs, _ := filepath.Glob(b.path("ssh/*.log")); len(logs) > 0 {
			b.Fatalf("these hosts were changed: %v", logs)
		}
		b.succeeds(mixed+" --exclude DB* --exclude-tag never", "192.0.2.11 protected", "rhel8): the kernel 4.18.0-553.el8 is too old", "mislabelled): the kernel 6.1.0 has no BTF",
			"bsd): FreeBSD is not", "appliance): vCenter gives its system as", "db1: skipped: it is left out", "manual: skipped: it is left out")
		b.succeeds(install+" --vcenter-folder Prod", "admin@192.0.2.1 protected", "old: skipped: it is already protected", "ad: skipped: Redoubt does not protect Windows",
			"off: skipped: it is powered off", "silent: skipped: it reports no usable address")
		b.fails(install+" --vcenter-tag dr/risky --json", `"reason": "identity"`, "2 VMs have the same BIOS UUID", `"refused": true`)
		b.fails(install+" --vcenter-folder Lab --vcenter-tag risky", "none of the selected VMs")
		b.fails(install+" --vcenter-folder Idle", "none of the selected VMs")
		b.fails(install+" --vcenter-folder Prod --vcenter-folder Lab", "only once")
		b.fails(install+" --vcenter-folder Prod host1", "cannot be combined")

		if logs, _ := filepath.Glob(b.path("ssh/*.log")); len(logs) != 2 {
			b.Errorf("the changed hosts are %v", logs)
		}
		if log, err := os.ReadFile(b.path("ssh/admin@192.0.2.1.log")); !strings.Contains(strings.ReplaceAll(string(log), "'", ""), "server protect --yes") {
			b.Errorf("the VM was not protected as a server: %s %v", log, err)
		}
	})
}

func TestExclusionCoversSubfolders(t *testing.T) {
	for pattern, want := range map[string]bool{"test/*": true, "Prod/Test": true, "b": true, "d*": false, "Live/*": false} {
		if got := matchesEnd(pattern, "/DC/vm/Prod/Test/db/b"); got != want {
			t.Errorf("%s matches: %v", pattern, got)
		}
	}
}
