package rescue_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/loopback"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

const group = "srv1"

// site is a secondary site of one node.
type site struct {
	*testing.T
	node   *admin.Client
	server *config.Config
	rescue atomic.Pointer[rescue.Daemon] // the one that started last
	disks  diskMeter                     // of all rescue systems
	sent   atomic.Int64                  // bytes, on the connections that the node has made
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(fmt.Sprint(err, "; ", redoubt.Hint(err)))
	}
}

func address() string { return fmt.Sprint("127.0.0.1:", must(loopback.LocalhostPort())) }

func (s *site) log(name string) *slog.Logger {
	return slog.New(slog.NewTextHandler(s.Output(), nil)).With("daemon", name)
}

func (s *site) until(what string, ok func() bool) {
	s.Helper()
	for end := time.Now().Add(90 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("timed out waiting for %s", what)
		}
	}
}

// background runs fn until stop is called or the test ends.
func (s *site) background(fn func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { fn(ctx) })
	stop = func() { cancel(); wg.Wait() }
	s.Cleanup(stop)
	return stop
}

func (s *site) member(name string, role pki.Role, token enrol.Token) *setup.Member {
	dir := s.TempDir()
	m := &setup.Member{Name: name, Role: role, Listen: address(), RunDir: dir, DataDir: dir + "/data", Identity: dir + "/identity", ConfigPath: dir + "/config"}
	check(m.Prepare(token))
	return m
}

type countedConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.n.Add(int64(len(p)))
	return c.Conn.Write(p)
}

func newSite(t *testing.T) *site {
	s := &site{T: t}
	m := s.member("t1", pki.RoleTarget, enrol.Token{})
	check(m.CreateSite(""))
	cfg := must(m.WriteConfig())
	machine := daemon.Machine{ListenTCP: netmux.ListenTCP, ListenAdmin: admin.ListenUnix, ListenNBD: blockdev.ListenUnix,
		Now: time.Now, Uptime: uptime.Now, StateDir: filepath.Join(m.RunDir, "state"), ShardFileSize: 4 << 20,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := netmux.Direct(ctx, addr)
			if err != nil || addr == cfg.Advertise {
				return c, err
			}
			return countedConn{c, &s.sent}, nil
		}}
	s.background(func(ctx context.Context) { check(daemon.Run(ctx, machine, cfg, s.log("t1"))) })
	s.node = must(admin.Dial("unix:"+cfg.AdminSocket(), nil))
	t.Cleanup(func() { s.node.Close() })

	token := must(enrol.ParseToken(s.token("source")))
	m = s.member(group, pki.RoleSource, token)
	check(m.Join(t.Context(), token, false, nil))
	s.server = must(m.WriteConfig())
	return s
}

func (s *site) token(role string) (token string) {
	s.until("a token", func() bool {
		r, _ := s.node.CreateToken(s.Context(), &adminv1.CreateTokenRequest{Role: role, Name: group})
		token = r.GetToken()
		return token != ""
	})
	return token
}

func (s *site) group() *adminv1.Group {
	r, _ := s.node.GetStatus(s.Context(), &adminv1.GetStatusRequest{Group: group})
	return append(r.GetGroups(), nil)[0]
}

// fakeServer stands for the agent of a running server.
type fakeServer struct {
	*capturetest.Machine
	freeze.Guest
}

func (fakeServer) Answers() bool              { return false }
func (fakeServer) Run(context.Context)        {}
func (fakeServer) Changed()                   {}
func (fakeServer) Stay()                      {}
func (fakeServer) Leave(uint64) (bool, error) { return true, nil }

// asServer runs a daemon with the server's own key and no groups.
func (s *site) asServer(m *capturetest.Machine) (_ rescue.Daemon, stop func()) {
	cfg, ready := *s.server, make(chan rescue.Daemon)
	cfg.DataDir, cfg.RunDir = s.TempDir(), s.TempDir()
	stop = s.background(func(ctx context.Context) {
		tenant := func(redoubt.GroupID, source.Premises) source.Tenant { return fakeServer{Machine: m} }
		check(daemon.RunRescue(ctx, &cfg, s.log(group), tenant, func(ctx context.Context, d rescue.Daemon) error {
			ready <- d
			<-ctx.Done()
			return nil
		}))
	})
	return <-ready, stop
}

// protect replicates the computer's disks. All but the first are added later, and so get numbers that a new group would not give them.
func (s *site) protect(c *computer) {
	m := capturetest.New()
	for _, d := range c.disks {
		m.Resize(d.Name, d.Size)
		m.Write(d.Name, c.read(d.Device), 0)
	}
	d, stop := s.asServer(m)
	defer stop()
	registry := d.Groups.(*groups.Registry)
	must(registry.Create(s.Context(), groups.Adoption{}, groups.Spec{Name: group, Disks: []groups.Disk{{Name: c.disks[0].Name, CapturedSize: config.Size(c.disks[0].Size)}},
		Settings: map[string]string{config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureServer: "true", config.KeyCaptureInterval: "1s"}}))
	s.until("the first copy", func() bool { return s.group().GetState() == states.Protected })
	for _, disk := range c.disks[1:] {
		check(registry.AddCapturedDisk(group, disk.Name, disk.Size))
	}
	description := server.Description{Group: group, Hardware: c.hardware, Disks: c.disks}
	check(description.Send(s.Context(), d.Call))
	g := source.Premises{Group: must(registry.Host().Group(group))}
	v, _ := g.Volume(vm.DefinitionDisk)
	check(vm.Write(vm.OnVolume(v), must(hardware.Definition(description))))
	s.until("all disks", func() bool { return len(g.Status().Joining) == 0 })
	now := time.Now()
	s.until("a recovery point", func() bool { return g.Status().Capture.NewestStored.After(now) })
}
