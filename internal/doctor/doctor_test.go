package doctor

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, found Findings, check, level, text string) {
	t.Helper()
	for _, f := range found {
		if f.Check == check && f.Level == level && strings.Contains(f.Text, text) && f.Fix != "" {
			return
		}
	}
	t.Errorf("no %s of %s with %q and a fix: %v", level, check, text, found)
}

func TestProblemsOfAComputer(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	must(t, pki.InitCA(dir+"/ca", "test", 1000*24*time.Hour))
	issue := func(role pki.Role, name string) *pki.Credentials {
		must(t, pki.Issue(dir+"/ca", filepath.Join(dir, name), pki.Identity{Role: role, Name: name}, nil, 72*time.Hour))
		cred, err := pki.Load(filepath.Join(dir, name))
		must(t, err)
		return cred
	}
	node, err := netmux.Listen("127.0.0.1:0", issue(pki.RoleTarget, "t1"), log)
	must(t, err)
	defer node.Close()
	hosts := rpc.NewServer(log)
	defer hosts.Close()
	ServeHello(hosts, "t1", func() time.Time { return time.Now().Add(time.Hour) })
	l := node.Listener(netmux.ProtoSite)
	go func() { _ = hosts.Serve(l) }()

	must(t, os.WriteFile(dir+"/fstab", []byte("/dev/sdz "+dir+"/data ext4 defaults 0 0\n"), 0o600))
	cred := issue(pki.RoleSource, "s1")
	c := &Computer{Fstab: dir + "/fstab", Now: time.Now, Nodes: []Node{{Addr: node.Addr().String()}},
		Config: &config.Config{Name: "s1", Identity: dir + "/s1", DataDir: dir + "/data", Source: &config.Source{}, Libvirt: config.Libvirt{Socket: dir + "/libvirt"}},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Dial(ctx, addr, netmux.ProtoSite, cred)
		}}
	found := new(Runner).Run(t.Context(), c.Checks()...)
	expect(t, found, Clocks, Problem, "behind the clock of node t1")
	expect(t, found, Certificates, Problem, "source/s1 expires")
	expect(t, found, Mounts, Problem, "is not mounted")
	expect(t, found, Libvirt, Problem, "not responding")
}

func TestACheckThatHangsIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		found := new(Runner).Run(t.Context(), Check{Name: Space, Subject: "/nfs", Run: func(context.Context) Findings { <-release; return nil }})
		expect(t, found, Space, Problem, "/nfs did not finish")
	})
}
