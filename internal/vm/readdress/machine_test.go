package readdress

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, m Machine, files map[string]string) {
	t.Helper()
	for name, text := range files {
		must(t, errors.Join(os.MkdirAll(filepath.Dir(m.path(name)), 0o755), os.WriteFile(m.path(name), []byte(text), 0o600)))
	}
}

func TestFacts(t *testing.T) {
	m := Machine{t.TempDir()}
	write(t, m, map[string]string{
		"/etc/network/interfaces":                   "source parts/*.cfg\nsource-directory /etc/network/more\niface eth9 inet dhcp\n",
		"/etc/network/parts/a.cfg":                  "source ../interfaces\niface eth0 inet static\n address 10.0.0.1\n netmask 255.255.255.0\n gateway 10.0.0.254\n",
		"/etc/network/more/b":                       "iface lo inet static\n address 127.0.0.2/8\n up ip addr add dev eth0 10.0.1.1/24\n up ifconfig eth0:1 10.0.3.1 netmask 255.255.255.0 up\n",
		"/etc/network/more/b.disabled":              "iface eth0 inet static\n address 10.9.9.1/24\n",
		"/etc/NetworkManager/system-connections/a":  "autoconnect=false\naddress1=10.9.9.2/24\n",
		"/etc/NetworkManager/system-connections/b~": "address1=10.9.9.3/24\n",
		"/etc/systemd/network/a.network.d/b.conf":   "[Network]\nAddress=2001:db8::7/64\nDNS=10.0.0.53\n[Neighbor]\nAddress=10.9.9.5\n",
		"/etc/netplan/50-cloud-init.yaml":           "# To disable cloud-init's network configuration\naddresses: [10.0.2.1/24]\ndhcp4: false\n",
		"/etc/cloud/cloud.cfg":                      "",
		"/etc/sysconfig/network/ifcfg-eth5":         "IPADDR='10.0.5.1/24'\n",
		"/run/resolv.conf":                          "nameserver 10.9.9.4\n",
		"/etc/hosts":                                "10.0.0.1 db\n10.0.1.10 other\n# 10.0.2.1 old\n",
		"/etc/app/listen":                           "url=http://10.0.1.1:80/ tcp:10.0.2.1:5432 [2001:DB8:0::7]:443\n",
		"/etc/redoubt/redoubtd.yaml":                "advertise: 10.0.0.1\n",
		"/etc/app/binary":                           "\x00 10.0.0.1",
	})
	must(t, errors.Join(os.Symlink("../run/resolv.conf", m.path("/etc/resolv.conf")), unix.Mkfifo(m.path("/etc/app/pipe"), 0o600)))
	s, now := Surveyor{Machine: m}, time.Now()
	f := s.Facts(now)
	if got := fmt.Sprint(f.Origin, f.Unit, f.Addresses, f.Gateways, f.NameServers); got != "filesfalse [10.0.0.1/24 10.0.1.1/24 10.0.3.1/24 2001:db8::7/64 10.0.2.1/24] [10.0.0.254] [10.0.0.53]" {
		t.Error(got)
	}
	a := netip.MustParseAddr
	want := []Fixed{{Kind: Dynamic, Where: "/etc/network/interfaces"}, {Kind: CloudInit, Where: "/etc/netplan/50-cloud-init.yaml"},
		{Unsupported, "/etc/sysconfig/network/ifcfg-eth5", a("10.0.5.1")}, {OtherFile, "/etc/app/listen", a("10.0.1.1")},
		{OtherFile, "/etc/app/listen", a("2001:db8::7")}, {OtherFile, "/etc/app/listen", a("10.0.2.1")}, {OtherFile, "/etc/hosts", a("10.0.0.1")}}
	if !reflect.DeepEqual(f.Fixed, want) {
		t.Errorf("got\n%v\nwant\n%v", f.Fixed, want)
	}

	must(t, os.Remove(m.path("/etc/hosts")))
	if !reflect.DeepEqual(s.Facts(now.Add(time.Minute)), f) {
		t.Error("/etc was searched again at once")
	}
	write(t, m, map[string]string{"/etc/systemd/system/sysinit.target.wants/" + Unit: "[Unit]", "/etc/cloud/cloud.cfg.d/99.cfg": "network: {config: disabled}"})
	if f = s.Facts(now.Add(searchEvery)); !f.Unit || len(f.Fixed) != len(want)-2 {
		t.Error("an hour later:", f)
	}
}

func TestFactsOfAnotherComputerAreBounded(t *testing.T) {
	f := Facts{Gateways: []netip.Addr{{}, netip.MustParseAddr("fe80::1%\x1b")}, Mentions: []Mention{{Where: "\x1b"}}}
	for range 1000 {
		f.Fixed = append(f.Fixed, Fixed{"\x1b", strings.Repeat("\n", 1000), f.Gateways[1]})
	}
	if text := fmt.Sprint(f.Bounded()); len(text) > 8<<10 || strings.ContainsAny(text, "\n\x1b") || !strings.Contains(text, Fixed{Kind: More}.String()) {
		t.Errorf("%q", text)
	}
}

func TestNothingHappensWithoutRules(t *testing.T) {
	m := Machine{t.TempDir()}
	write(t, m, map[string]string{firmwareTable: firmware("another program's"), "/etc/resolv.conf": "nameserver 10.0.0.2\n"})
	if err := m.Apply(t.Context()); err != nil || m.Problem() != "" || m.glob("/run") != nil {
		t.Error(err, m.Problem(), m.glob("/run/*"))
	}
}

func TestFailuresAreKeptForTheBootReport(t *testing.T) {
	m := Machine{t.TempDir()}
	write(t, m, map[string]string{firmwareTable: firmware(mustParse(t, testRules).OEMStrings()...), "/etc/systemd/network/a.network": "[Network]\nAddress=10.9.0.20/24\n[Route]\nDestination=10.9.0.21\n",
		"/etc/NetworkManager/system-connections/unused": "autoconnect=false\naddress1=10.9.0.22/24\n"})
	if !strings.Contains(m.Problem(), "has not run") {
		t.Errorf("before the unit: %q", m.Problem())
	}
	if err := m.Apply(t.Context()); !errors.Is(err, ErrNoRoom) || !strings.Contains(m.Problem(), "10.9.0.20") || strings.Count(m.Problem(), "10.9.0.") != 1 {
		t.Errorf("%v; the report has %q", err, m.Problem())
	}
}

func TestCopiesCoverTheNetworkFiles(t *testing.T) {
	const rootVariable = "READDRESS_TEST_ROOT"
	const keyfile, old = "/etc/NetworkManager/system-connections/a", "address1=10.0.0.7/24\n"
	m := Machine{os.Getenv(rootVariable)}
	if m.Root == "" {
		if out, err := exec.Command("unshare", "--mount", "true").CombinedOutput(); err != nil {
			t.Skipf("cannot create a mount namespace: %v %s", err, out)
		}
		m.Root = t.TempDir()
		child := exec.Command("unshare", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), rootVariable+"="+m.Root)
		if out, err := child.CombinedOutput(); err != nil || m.text(keyfile) != old {
			t.Fatalf("%v; the disk has %q\n%s", err, m.text(keyfile), out)
		}
		return
	}
	// A second pass with these rules would undo the first.
	rules := mustParse(t, "subnet.10.0.0.0/24=10.1.0.0/24 subnet.10.1.0.0/24=10.0.0.0/24")
	write(t, m, map[string]string{firmwareTable: firmware(rules.OEMStrings()...), keyfile: old, "/etc/netplan/a.yaml": "addresses: [10.0.0.8/24]",
		"/etc/resolv.conf": "nameserver 192.0.2.53\n", "/usr/libexec/netplan/generate": "#!/bin/sh\ncd $" + rootVariable + "; cat etc/netplan/a.yaml >run/generated\n"})
	must(t, errors.Join(os.Chmod(m.path("/usr/libexec/netplan/generate"), 0o755), os.Chmod(m.path(keyfile), 0o640), os.Chown(m.path(keyfile), 12, 34)))
	write(t, m, map[string]string{"/etc/systemd/resolved.conf": "DNS=10.0.0.53\n", "/run/systemd/resolve/resolv.conf": "", "/bin/systemctl": "#!/bin/sh\necho $1 >$" + rootVariable + "/run/resolved\n"})
	must(t, os.Chmod(m.path("/bin/systemctl"), 0o755))
	t.Setenv("PATH", m.path("/bin")+":"+os.Getenv("PATH"))
	const label = "system_u:object_r:NetworkManager_etc_rw_t:s0\x00"
	labelErr := unix.Setxattr(m.path(keyfile), "security.selinux", []byte(label), 0)
	for range 2 {
		must(t, m.Apply(t.Context()))
		if got := m.text(keyfile) + m.text("/run/resolved") + m.text("/run/generated") + m.Problem(); got != "address1=10.1.0.7/24\ntry-restart\naddresses: [10.1.0.8/24]" {
			t.Fatal(got)
		}
	}
	var st unix.Stat_t
	if must(t, unix.Stat(m.path(keyfile), &st)); st.Mode&0o777 != 0o640 || st.Uid != 12 || st.Gid != 34 {
		t.Errorf("the copy has the mode %o and the owner %d:%d", st.Mode, st.Uid, st.Gid)
	}
	got := make([]byte, len(label))
	if _, err := unix.Getxattr(m.path(keyfile), "security.selinux", got); labelErr == nil && string(got) != label {
		t.Errorf("the copy has the label %q: %v", got, err)
	}
	if err := os.WriteFile(m.path(keyfile), nil, 0); !errors.Is(err, unix.EROFS) {
		t.Error("writing to a covered file:", err)
	}
	must(t, os.WriteFile(m.path("/etc/resolv.conf"), nil, 0)) // no rule has changed it

	// With these rules the addresses on the disk count as new, so they show which file is read.
	if got := fmt.Sprint(m.WatchFiles().NewAddressFiles()[0].Addresses); got != "[10.0.0.7/32]" {
		t.Error("beneath the covered file:", got)
	}
	// The guide's way to change a setting in a copy, here with netplan 1.2.
	write(t, m, map[string]string{netplanConfigure: m.text("/usr/libexec/netplan/generate"), "/usr/libexec/netplan/generate": "#!/bin/sh\nexit 134\n", "/run/generated": ""})
	must(t, errors.Join(os.Chmod(m.path(netplanConfigure), 0o755), unix.Unmount(m.path("/etc/netplan/a.yaml"), 0)))
	write(t, m, map[string]string{"/etc/netplan/a.yaml": m.text("/etc/netplan/a.yaml") + "\nmtu: 9000"})
	if must(t, m.Apply(t.Context())); m.text("/run/generated") != "addresses: [10.1.0.8/24]\nmtu: 9000" {
		t.Error("netplan has read", m.text("/run/generated"))
	}
	if must(t, unix.Unmount(m.path("/etc/netplan/a.yaml"), 0)); m.text("/etc/netplan/a.yaml") != "addresses: [10.0.0.8/24]\nmtu: 9000" {
		t.Error("the disk has", m.text("/etc/netplan/a.yaml"))
	}
}
