package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
	"github.com/redoubt-dr/redoubt/ship"
)

// agentBed is a node, t1, and a simulated server, srv, with real daemons in simulated time.
type agentBed struct {
	*testing.T
	*servertest.Computer
	dir       string
	net       *memnet.Network
	devices   map[string]string // by the name of the disk in the group
	stopAgent func()
	stopNode  func()
	prepare   func(*daemon.Machine) // may be nil
}

// agentBedVariable names the bed's folder in the process that runs a test.
const agentBedVariable = "REDOUBT_AGENT_BED"

// withAgentBed runs a test with a server that is protected.
func withAgentBed(t *testing.T, test func(*agentBed)) {
	withEmptyAgentBed(t, func(string) {}, func(b *agentBed) {
		b.must(pki.InitCA(b.path("ca"), "test", 1000*24*time.Hour))
		b.configure("t1", pki.RoleTarget, `target: {cache: 16MiB, bootstrap: [{name: t1, address: "t1:7700"}]}`)
		b.configure("srv", pki.RoleSource, `source: {targets: ["t1:7700"]}`)
		b.stopNode = b.start("t1")
		b.stopAgent = b.start("srv")
		b.must((&server.Record{Group: "srv", Hardware: b.HardwareID, Claim: true}).Write(b.path("srv/data")))
		b.protect(b.Attach("sda"))
		b.checkLatest()
		test(b)
	})
}

// withEmptyAgentBed calls prepare with the bed's folder. It then runs a test in a process of its own,
// because libraries keep channels in global variables.
func withEmptyAgentBed(t *testing.T, prepare func(dir string), test func(*agentBed)) {
	dir := os.Getenv(agentBedVariable)
	if dir == "" {
		dir, err := os.MkdirTemp("", "agent") // short enough for sockets
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		prepare(dir)
		runAgentTest(t, os.Args[0], t.Name(), dir)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		code := 1
		t.Cleanup(func() { os.Exit(code) }) // without stopping the daemons
		if test(&agentBed{T: t, Computer: servertest.New(), dir: dir, net: memnet.New(), devices: map[string]string{}}); !t.Failed() {
			code = 0
		}
	})
}

func runAgentTest(t *testing.T, program, name, dir string) {
	child := exec.Command(program, "-test.v", "-test.timeout=5m", "-test.run=^"+name+"$")
	child.Env = append(os.Environ(), agentBedVariable+"="+dir)
	if out, err := child.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func (b *agentBed) must(err error) {
	if b.Helper(); err != nil {
		b.Fatal(err)
	}
}

func (b *agentBed) path(elem ...string) string { return filepath.Join(b.dir, filepath.Join(elem...)) }

func (b *agentBed) configure(name string, role pki.Role, text string) {
	b.must(pki.Issue(b.path("ca"), b.path(name, "identity"), pki.Identity{Role: role, Name: name}, nil, 300*24*time.Hour))
	b.must(os.WriteFile(b.path(name, "redoubtd.yaml"), fmt.Appendf(nil,
		"name: %s\ndata_dir: %[2]s/data\nrun_dir: %[2]s/run\nidentity: %[2]s/identity\nlisten: %[1]s:7700\nmetrics: {listen: '%[1]s:9770'}\n%[3]s\n", name, b.path(name), text), 0o600))
}

func (b *agentBed) start(name string) (stop func()) {
	cfg, err := config.Load(b.path(name, "redoubtd.yaml"))
	b.must(err)
	port, booted := b.net.Attach(name), time.Now()
	m := daemon.Machine{Dial: port.Dial, ListenTCP: port.Listen, ListenNBD: port.Listen,
		ListenAdmin: func(path string) (net.Listener, error) {
			l, err := port.Listen(path)
			return simulator.AdminListener{Listener: l}, err
		},
		Now: time.Now, Uptime: func() time.Duration { return time.Since(booted) }, StateDir: b.path(name, "data/state"), ShardFileSize: 4 << 20,
		Server: func(string) agent.Computer { return b.Computer }}
	if b.prepare != nil {
		b.prepare(&m)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- daemon.Run(ctx, m, cfg, slog.New(slog.NewTextHandler(os.Stdout, nil)).With("host", name))
	}()
	time.Sleep(6 * time.Second)
	return func() {
		cancel()
		b.must(<-done)
		port.Close()
	}
}

// reboot calls whileOff between the shutdown and the boot.
func (b *agentBed) reboot(whileOff func()) {
	b.stopAgent()
	b.must(os.RemoveAll(b.path("srv/run")))
	whileOff()
	b.Boot()
	b.stopAgent = b.start("srv")
}

func (b *agentBed) try(host, command string) (out string, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	var text bytes.Buffer
	code := runInSimulator(ctx, b.net.Attach(host).Dial, append([]string{"--socket", b.path(host, "run/admin.sock")}, strings.Fields(command)...), &text)
	b.Logf("%s# redoubt %s\n%s", host, command, &text)
	return text.String(), code == 0
}

func (b *agentBed) run(host, command string) {
	if _, ok := b.try(host, command); !ok {
		b.FailNow()
	}
}

func (b *agentBed) expectStatus(host, text string) {
	b.Helper()
	if out, _ := b.try(host, "status"); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		b.Fatalf("the status lacks %q", text)
	}
}

func (b *agentBed) changeRecord(change func(*server.Record)) {
	r, err := server.ReadRecord(b.path("srv/data"))
	b.must(err)
	change(r)
	b.must(r.Write(b.path("srv/data")))
}

// callAsServer returns a way to call the site with the server's certificate, as a rescue system does.
func (b *agentBed) callAsServer() rpc.CallFunc {
	cred, err := pki.Load(b.path("srv/identity"))
	b.must(err)
	site := rpc.Any{Addrs: func() []string { return []string{"t1:7700"} }, Patience: time.Minute,
		Pool: rpc.NewPool(func(ctx context.Context, addr string) (net.Conn, error) {
			return netmux.Way(b.net.Attach("srv").Dial).Dial(ctx, addr, netmux.ProtoSite, cred, pki.RoleTarget)
		})}
	return site.Call
}

func (b *agentBed) protect(d server.Disk) {
	b.changeRecord(func(r *server.Record) { r.Disks = append(r.Disks, d) })
	c, err := admin.Dial("unix:"+b.path("srv/run/admin.sock"), nil)
	b.must(err)
	c.UseDialer(b.net.Attach("srv").Dial)
	_, err = c.CreateGroup(b.Context(), &adminv1.CreateGroupRequest{Group: "srv", OrChange: true, Disks: []*adminv1.ConfiguredDisk{{Name: d.Name, CapturedSize: d.Size}},
		Settings: map[string]string{config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureServer: "true"}})
	b.must(err)
	b.devices[d.Name] = d.Device
}

// judge returns how many writes a recovery point has. It must be a state that the disks have had.
func (b *agentBed) judge(at string) int {
	b.Helper()
	images := map[string][]byte{}
	for name, device := range b.devices {
		b.run("t1", "export srv/"+name+" --at "+at+" --to "+b.path("image"))
		image, err := os.ReadFile(b.path("image"))
		b.must(err)
		b.must(os.Remove(b.path("image")))
		images[device] = image
	}
	writes, err := b.Judge(images)
	b.must(err)
	return writes
}

// checkLatest waits for a recovery point with a new write.
func (b *agentBed) checkLatest() {
	b.Helper()
	b.Write(b.devices["sda"], 100)
	want := b.Writes()
	time.Sleep(20 * time.Second)
	if got := b.judge("latest"); got < want {
		b.try("srv", "status")
		b.Fatalf("the latest point has %d of %d writes", got, want)
	}
}

func TestServerAgentUnderLoad(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		stop := b.Load("sda", 64, 3*time.Millisecond)
		b.checkLatest()
		b.run("srv", "verify srv")
		before := b.Writes()
		b.run("srv", "bookmark srv frozen --app")
		time.Sleep(time.Second) // until it is replicated
		if b.judge("bookmark:frozen") < before || b.Freezes.Load() != 1 || b.Pauses.Load() != 0 {
			b.Errorf("the bookmark lacks writes, or there were %d freezes and %d pauses", b.Freezes.Load(), b.Pauses.Load())
		}
		stop()

		b.run("srv", "group set srv capture.hold=0s")
		before = b.Writes()
		defer b.Load("sda", 1, 0)()
		if time.Sleep(15 * time.Second); b.judge("latest") > before {
			b.Error("there is a point of a block that never rested")
		}
		b.run("srv", "group set srv capture.hold=1s")
		b.checkLatest()
	})
}

func TestServerAgentRestartAndReboot(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.run("srv", "verify srv")
		b.stopAgent()
		b.BytesRead.Store(0)
		b.Write("sda", 1)
		b.stopAgent = b.start("srv")
		if b.checkLatest(); b.BytesRead.Load() != 2*server.BlockSize {
			b.Errorf("read %d bytes for two blocks", b.BytesRead.Load())
		}
		for block := range uint64(2) {
			b.reboot(func() { b.Write("sda", block) })
			b.checkLatest()
		}
		b.expectStatus("t1", "Protected")

		b.run("srv", "group pause srv")
		b.reboot(func() { b.Write("sda", 3) })
		b.run("t1", "group resume srv")
		b.checkLatest()
	})
}

func TestServerAgentReportsANewDisk(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		d := b.Attach("sdb")
		b.Write("sdb", 5)
		time.Sleep(15 * time.Second)
		b.expectStatus("t1", "disk sdb is not protected")
		if out, ok := b.try("t1", "failover planned srv --no-machine"); ok || !strings.Contains(out, "sdb") || b.ServicesStopped() {
			b.Fatal("the server was stopped for a failover without its new disk")
		}
		b.changeRecord(func(r *server.Record) { r.Excluded = []server.Disk{d} })
		b.checkLatest()
		probes := b.Probes("sdb")
		if time.Sleep(70 * time.Second); b.Probes("sdb") != probes {
			b.Error("the excluded disk is still being read")
		}
		b.changeRecord(func(r *server.Record) { r.Excluded = nil })
		b.protect(d)
		b.checkLatest()
		b.reboot(func() { b.Write("sdb", 6) })
		b.checkLatest()
	})
}

func TestServerAgentPlannedFailover(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.run("srv", "verify srv")
		defer b.Load("sda", 8, 50*time.Millisecond)()
		time.Sleep(ship.MaxProof / 2 * 5 * time.Second) // the proof reads the last records, which must not be the first copy
		b.BytesRead.Store(0)
		b.run("t1", "failover planned srv --no-machine")
		if b.judge("latest") != b.Writes() || b.BytesRead.Load() > servertest.DiskBlocks*server.BlockSize/2 {
			b.Errorf("the failover has lost writes, or read %d bytes", b.BytesRead.Load())
		}
		b.run("t1", "failover cancel srv")
		if b.checkLatest(); b.ServicesStopped() || b.Off() {
			b.Fatal("the server is down after a failover that was cancelled at once")
		}

		b.run("t1", "failover planned srv --no-machine")
		time.Sleep(10 * time.Second)
		if r, _ := server.ReadRecord(b.path("srv/data")); !b.Off() || !r.Fenced {
			b.Fatal("the server is not fenced")
		}
		b.reboot(func() { b.run("t1", "failover cancel srv") })
		b.checkLatest()
		if r, _ := server.ReadRecord(b.path("srv/data")); b.Off() || r.Fenced {
			b.Fatal("the server is still fenced")
		}
	})
}

func TestServerAgentPowersOffAfterAFailover(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.net.Cut("srv", "t1")
		b.run("t1", "failover unplanned srv --no-machine --yes")
		b.net.Heal()
		for range 2 {
			if time.Sleep(30 * time.Second); !b.Off() {
				b.Fatal("the server runs on")
			}
			b.reboot(func() {})
		}
		b.reboot(func() { b.run("t1", "failover cancel srv") })
		b.checkLatest()
	})
}

func TestServerHintsAfterAFailover(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		expect := func(command string, succeeds bool, text string) {
			if out, ok := b.try("t1", command); ok != succeeds || !strings.Contains(out, text) {
				b.Errorf("%s: success is %v, want %v and %q", command, ok, succeeds, text)
			}
		}
		b.reboot(func() {
			b.run("t1", "failover unplanned srv --no-machine --yes")
			expect("failover cancel srv", true, "power the server on")
		})
		b.checkLatest()
		b.run("t1", "failover unplanned srv --no-machine --yes")
		expect("failover commit srv", true, "--role rescue --name srv")
		b.expectStatus("t1", "--role rescue --name srv")
		expect("reverse srv --wait", false, "no rescue system responds")
	})
}

// The restored record still names the old disk, which is present and out of date.
func TestServerAgentFollowsAFailbackToAnotherDisk(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.reboot(func() {
			b.run("t1", "failover unplanned srv --no-machine --yes")
			d := b.Attach("sdb")
			d.Name, b.devices["sda"] = "sda", d.Device
			b.must(server.Description{Group: "srv", Hardware: server.Hardware{ID: b.HardwareID}, Disks: []server.Disk{d}, Restored: true}.Send(b.Context(), b.callAsServer()))
			b.run("t1", "failover cancel srv") // like a failback, it gives the server a new epoch
		})
		b.checkLatest()
	})
}

func TestServerAgentIsPassiveOnOtherHardware(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		stored := b.Writes()
		b.Write("sda", 9)
		for text, isCopy := range map[string]bool{"this is a recovered copy": true, "it may be a clone": false} {
			b.reboot(func() { b.HardwareID, b.Copy = "second", isCopy })
			b.Write("sda", 9)
			time.Sleep(20 * time.Second)
			b.expectStatus("srv", text)
			if isCopy {
				time.Sleep(20 * time.Minute) // a host would now report that it cannot reach the site
				b.expectStatus("srv", "Copy Normal")
				b.run("srv", "status --check")
			}
			if out, _ := b.try("t1", "status"); strings.Contains(out, "hardware") || strings.Contains(out, "recovered") || b.judge("latest") > stored+1 || b.Off() {
				b.Fatal("the site has heard of it, or it was powered off")
			}
		}
		b.reboot(func() { b.Copy = false })
		b.changeRecord(func(r *server.Record) { r.Hardware, r.Claim = "second", true })
		b.checkLatest()

		b.reboot(func() {
			b.HardwareID = "first"
			b.changeRecord(func(r *server.Record) { r.Hardware = "first" })
		})
		if !b.Off() {
			b.Fatal("the hardware that was replaced runs on")
		}
	})
}

func TestServerAgentContinuesAReleasedGroup(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		disks, _ := b.DisksWithoutReading(nil)
		b.run("srv", "group remove srv")
		b.reboot(func() { b.Write("sda", 4) })
		b.run("t1", "group protect srv")
		b.must((&server.Record{Group: "srv", Hardware: b.HardwareID, Claim: true, BootProblem: "no drivers"}).Write(b.path("srv/data")))
		b.protect(disks[0])
		b.checkLatest()
		b.expectStatus("t1", "a failover may not work: no drivers")
	})
}
