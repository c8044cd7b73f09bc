package setup

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

// A second run takes its settings from the first run's files, and refuses flags that contradict them.
func TestCreateSiteCanBeRepeated(t *testing.T) {
	dir := t.TempDir()
	run := func(m Member) (Member, error) {
		m.Role, m.ConfigPath, m.Identity = pki.RoleTarget, filepath.Join(dir, "redoubtd.yaml"), filepath.Join(dir, "identity")
		m.UsageError = func(_, format string, v ...any) error { return fmt.Errorf(format, v...) }
		if err := m.Prepare(enrol.Token{}); err != nil {
			return m, err
		}
		created := m.CreateSite("")
		_, err := m.WriteConfig()
		return m, errors.Join(created, err)
	}
	if _, err := run(Member{Name: "t1", Advertise: "127.0.0.1", DataDir: filepath.Join(dir, "data")}); err != nil {
		t.Fatal(err)
	}
	for _, flags := range []Member{{}, {Name: "t1", Advertise: "127.0.0.1"}} {
		if m, err := run(flags); err != nil || m.Name != "t1" || m.Advertise != "127.0.0.1:7700" {
			t.Errorf("with %+v: got %s at %s, %v", flags, m.Name, m.Advertise, err)
		}
	}
	for _, flags := range []Member{{Advertise: "127.0.0.2:7701"}, {Advertise: "two words"}, {Advertise: "127.0.0.2", SiteName: "other"}} {
		if _, err := run(flags); err == nil {
			t.Errorf("%+v was accepted", flags)
		}
	}
	for _, flags := range []Member{{Advertise: "::1"}, {Advertise: "::1"}, {SiteName: "t1"}} {
		if m, err := run(flags); err != nil || m.Advertise != "[::1]:7700" {
			t.Errorf("correcting the address with %+v: got %s, %v", flags, m.Advertise, err)
		}
	}
	if _, err := run(Member{Name: "t2"}); err == nil || !strings.Contains(err.Error(), "--name differs from the value t1") {
		t.Errorf("with another name: %v", err)
	}
}

func TestOwnAddressFollowsTheDefaultRoute(t *testing.T) {
	if want := os.Getenv("WANT_ADDRESS"); want != "" {
		if got := ownAddress(nil); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
		return
	}
	if err := exec.Command("unshare", "-rn", "ip", "link", "add", "br0", "type", "bridge").Run(); err != nil {
		t.Skipf("cannot create a bridge in a network namespace: %v", err)
	}
	const bridges = `for n in 1 2 3; do ip link add br$n up type bridge; ip address add 10.$n.0.1/16 dev br$n; done; `
	for want, routes := range map[string]string{
		"10.1.0.1": "ip route add 0.0.0.0/1 dev br2",
		"10.3.0.1": "ip route add default dev br2 metric 20; ip route add default dev br3 metric 10",
	} {
		c := exec.Command("unshare", "-rn", "sh", "-ec", bridges+routes+`; exec "$@"`, "sh", os.Args[0], "-test.run="+t.Name())
		c.Env = append(os.Environ(), "WANT_ADDRESS="+want)
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", routes, err, out)
		}
	}
}

// The flag allows disks and VMs in a new configuration, and never widens an existing one.
func TestAllowRemoteProtect(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "redoubtd.yaml")
	prepare := func(server bool) (*Member, error) {
		m := &Member{Name: "h", Advertise: "127.0.0.1", Role: pki.RoleSource, ConfigPath: path, Identity: filepath.Join(dir, "identity"), AllowRemoteProtect: true, AllowRemoteServer: server}
		m.UsageError = func(_, format string, v ...any) error { return fmt.Errorf(format, v...) }
		return m, m.Prepare(enrol.Token{Nodes: []string{"127.0.0.2:7700"}})
	}
	server := false
	join := func() (warnings []string, disks, vms bool) {
		m, err := prepare(server)
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := m.WriteConfig()
		if err != nil {
			t.Fatal(err)
		} else if cfg.Source.AllowRemoteServer != server {
			t.Errorf("allow_remote_server is %v", !server)
		}
		return m.Warnings, cfg.Source.AllowRemoteProtect, cfg.Libvirt.AllowRemoteProtect
	}
	if warnings, disks, vms := join(); len(warnings) > 0 || !disks || !vms {
		t.Errorf("a new host: disks %v, VMs %v, %q", disks, vms, warnings)
	}
	text, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, []byte(strings.Replace(string(text), "source:\n  allow_remote_protect: true\n", "source:\n", 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if warnings, disks, vms := join(); len(warnings) != 1 || disks || !vms {
		t.Errorf("a host that allows only its VMs: disks %v, VMs %v, %q", disks, vms, warnings)
	}
	if _, err := prepare(true); err == nil {
		t.Error("--allow-remote-server was accepted for a configuration that does not allow it")
	}
	server, path = true, path+".new"
	join()
}
