package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
)

// vcenterBed is a site in simulated time, with the real redoubt-vcenter and VMware's simulator.
// Simulated time stands still while that program runs.
type vcenterBed struct {
	*agentBed
	sim      *vcentertest.Simulator
	stopNode map[string]func()
	// delay is the simulated time that passes before a power-off reaches vCenter.
	delay atomic.Int64
}

// slowVCenter applies vcenterBed.delay.
type slowVCenter struct {
	vcenter.Client
	delay *atomic.Int64
}

func (s slowVCenter) PowerOff(ctx context.Context, vm vcenter.Ref) ([]vcenter.Change, error) {
	select {
	case <-time.After(time.Duration(s.delay.Load())):
	case <-ctx.Done():
	}
	return s.Client.PowerOff(ctx, vm)
}

func withVCenterBed(t *testing.T, test func(*vcenterBed)) { withVCenterSite(t, []string{"t1"}, test) }

// withVCenterSite runs a test with the given nodes. Its commands go to t1.
func withVCenterSite(t *testing.T, nodes []string, test func(*vcenterBed)) {
	withEmptyAgentBed(t, func(string) { vcentertest.Programs(t) }, func(agents *agentBed) {
		b := &vcenterBed{agentBed: agents, sim: vcentertest.Start(agents.T), stopNode: map[string]func(){}}
		b.Setenv("PATH", vcentertest.Programs(b.T)+":"+os.Getenv("PATH"))
		b.prepare = func(m *daemon.Machine) {
			m.VCenter = func(c vcenter.Client) guests.API { return slowVCenter{c, &b.delay} }
		}
		b.must(pki.InitCA(b.path("ca"), "test", 1000*24*time.Hour))
		var founders []string
		for _, name := range nodes {
			founders = append(founders, fmt.Sprintf(`{name: %s, address: "%[1]s:7700"}`, name))
		}
		for _, name := range nodes {
			b.configure(name, pki.RoleTarget, "target: {cache: 16MiB, bootstrap: ["+strings.Join(founders, ", ")+"]}")
			b.stopNode[name] = b.start(name)
		}
		b.run("t1", "key init --no-encrypt")
		test(b)
	})
}

// guestSpec describes the running VM number n.
func guestSpec(name string, n int) vcentertest.Spec {
	return vcentertest.Spec{Name: name, Folder: "Prod", BIOSUUID: fmt.Sprintf("42%06x-aabb-ccdd-0011-223344556677", n),
		MACs: []string{fmt.Sprintf("00:50:56:00:%02x:%02x", n>>8, n&255)}, DiskBytes: []int64{1 << 20}, On: true}
}

// protectGuest protects a simulated server with the identity of a VM, as the host and group name. It
// returns a function that stops the server's agent.
func (b *vcenterBed) protectGuest(name string, vm vcentertest.Spec) (stop func()) {
	host := *b.agentBed
	host.Computer = servertest.New()
	host.HardwareID, host.NICs = "uuid:"+vcenter.UUIDForms(vm.BIOSUUID)[1], []server.NIC{{Name: "ens192", MAC: vm.MACs[0]}}
	host.configure(name, pki.RoleSource, `source: {targets: ["t1:7700"]}`)
	stop = host.start(name)
	d := host.Attach("sda")
	c, err := admin.Dial("unix:"+b.path(name, "run/admin.sock"), nil)
	b.must(err)
	c.UseDialer(b.net.Attach(name).Dial)
	b.must((&server.Record{Group: redoubt.GroupID(name), Hardware: host.HardwareID, Claim: true, Disks: []server.Disk{d}}).Write(b.path(name, "data")))
	_, err = c.CreateGroup(b.Context(), &adminv1.CreateGroupRequest{Group: name, Disks: []*adminv1.ConfiguredDisk{{Name: d.Name, CapturedSize: d.Size}},
		Settings: map[string]string{config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureServer: "true"}})
	b.must(err)
	time.Sleep(30 * time.Second)
	return stop
}

func (b *vcenterBed) file(name, content string) string {
	b.must(os.WriteFile(b.path(name), []byte(content), 0o700))
	return b.path(name)
}

// connectCommand lacks a flag for the certificate.
func (b *vcenterBed) connectCommand(password string) string {
	return "vcenter connect https://" + b.sim.Connection.Address + "/ui/ --user " + vcentertest.User + " --password-file " + b.file("password", password+"\r\n")
}

func (b *vcenterBed) connect() {
	b.Helper()
	b.succeeds(b.connectCommand(vcentertest.Password) + " --fingerprint " + b.sim.Connection.Fingerprint)
}

// succeeds runs a command on the node, whose output must have the texts. A text that begins with "!"
// must be absent. Runs of white space count as one space.
func (b *vcenterBed) succeeds(command string, texts ...string) string {
	b.Helper()
	return b.expect(true, command, texts)
}

func (b *vcenterBed) fails(command string, texts ...string) string {
	b.Helper()
	return b.expect(false, command, texts)
}

func (b *vcenterBed) expect(success bool, command string, texts []string) string {
	b.Helper()
	out, ok := b.try("t1", command)
	if ok != success {
		b.Fatalf("%s: success is %v", command, ok)
	}
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(strings.Join(strings.Fields(out), " "), text) == absent {
			b.Fatalf("%s: the presence of %q is %v", command, text, absent)
		}
	}
	return out
}

// expectRunning checks which VMs are on, in the order of their names.
func (b *vcenterBed) expectRunning(want string) {
	b.Helper()
	var on []string
	for _, vm := range b.sim.VMs() {
		if vm.Power == vcenter.PoweredOn {
			on = append(on, vm.Name)
		}
	}
	if got := strings.Join(on, " "); got != want {
		b.Fatalf("the running VMs are %q, want %q", got, want)
	}
}

// timed returns how much simulated time f takes.
func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}
