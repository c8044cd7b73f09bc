package source

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func identityFor(t *testing.T, ca string, role pki.Role, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), name)
	if err := pki.Issue(ca, dir, pki.Identity{Role: role, Name: name}, []string{"127.0.0.1"}, time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := pki.LinkForNBD(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestNBDClients asks a whole source host for its disk, as the holders of
// several certificates.
func TestNBDClients(t *testing.T) {
	if _, err := exec.LookPath("nbdinfo"); err != nil {
		t.Skip("nbdinfo is missing: apt-get install libnbd-bin")
	}
	ca := filepath.Join(t.TempDir(), "ca")
	if err := pki.InitCA(ca, "test", time.Hour); err != nil {
		t.Fatal(err)
	}
	cfg := nbdConfig(t, "127.0.0.1:0", "vm1", "vm3")
	cred, err := pki.Load(identityFor(t, ca, pki.RoleSource, "host1"))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Credentials = cred
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}()
	addr := h.Groups()[0].exports.remote().Addr.String()
	for _, c := range []struct {
		role pki.Role
		name string
		may  bool
	}{
		{pki.RoleClient, "vm1", true}, {pki.RoleClient, "vm3", true}, {pki.RoleClient, "vm2", false},
		{pki.RoleOperator, "vm1", false}, {pki.RoleTarget, "vm1", false}, {pki.RoleSource, "host1", false},
	} {
		out, err := exec.Command("nbdinfo", "--size", "nbds://"+addr+"/d1?tls-certificates="+identityFor(t, ca, c.role, c.name)).CombinedOutput()
		if got := err == nil && strings.TrimSpace(string(out)) == "1048576"; got != c.may {
			t.Errorf("%s/%s: %v %s", c.role, c.name, err, out)
		}
	}
	if out, err := exec.Command("nbdinfo", "--size", "nbd://"+addr+"/d1").CombinedOutput(); err == nil {
		t.Errorf("without TLS: %s", out)
	}
	if out, err := exec.Command("nbdinfo", "--size", "nbd+unix:///d1?socket="+filepath.Join(cfg.RunDir, "g.sock")).CombinedOutput(); err != nil {
		t.Errorf("over the unix socket: %v %s", err, out)
	}

	// A client that is taken off the list loses its connection; the other one keeps its own.
	g := h.Groups()[0]
	clients := func(n int) func() bool { return func() bool { return g.exports.server.Clients("d1") == n } }
	eventually(t, "no client", clients(0))
	finish := map[string]func() error{}
	for _, name := range cfg.Groups[0].Clients {
		cmd := exec.CommandContext(t.Context(), "nbdcopy", "--connections=1", "-", "nbds://"+addr+"/d1?tls-certificates="+identityFor(t, ca, pki.RoleClient, name))
		in, err := cmd.StdinPipe()
		if err := errors.Join(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		finish[name] = func() error {
			_, err := in.Write(make([]byte, 4096))
			return errors.Join(err, in.Close(), cmd.Wait())
		}
	}
	eventually(t, "two clients", clients(2))
	fewer := cfg.Groups[0]
	fewer.Clients = []string{"vm3"}
	g.Reconfigure(fewer)
	eventually(t, "one client", clients(1))
	if off, on := finish["vm1"](), finish["vm3"](); off == nil || on != nil {
		t.Errorf("off the list: %v; on it: %v", off, on)
	}
}

func TestNBDAddressesRefused(t *testing.T) {
	for _, c := range []struct {
		listen  string
		clients []string
	}{
		{"0.0.0.0:0", nil},
		{"localhost:0", nil},
		{"0.0.0.0:0", []string{"vm1"}}, // without credentials
		{"", []string{"vm1"}},
	} {
		h, err := Open(nbdConfig(t, c.listen, c.clients...))
		if err == nil {
			h.Close()
			t.Errorf("%+v was accepted", c)
		} else if redoubt.Hint(err) == "" {
			t.Errorf("%+v: no hint: %v", c, err)
		}
	}
}
