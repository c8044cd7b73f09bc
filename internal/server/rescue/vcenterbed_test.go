package rescue_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/daemon"
	"github.com/redoubt-dr/redoubt/internal/disk/capture/capturetest"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/source"
)

const (
	guestUUID = "42010203-0405-0607-0809-0a0b0c0d0e0f"
	guestMAC  = "00:50:56:00:00:01"
	// oldInstance is set because the simulator would derive it from the name, which a new VM also has.
	oldInstance = "50010203-0405-0607-0809-0a0b0c0d0e0f"
)

// vmware is a site of real processes, a simulated vCenter, and a server that has failed over. When its
// VM boots from an image that a node has built, a rescue session runs with the options in that image.
type vmware struct {
	*site
	programs, kernel string
	sim              *vcentertest.Simulator
	nodes            []*nodeProcess
	before           []vcentertest.State // the server's VM and an unrelated one
	want             [][]byte            // the production disks

	guest     atomic.Pointer[computer]
	options   atomic.Pointer[rescue.Options] // of the last image that booted
	noNetwork atomic.Bool                    // images boot, and then nothing happens

	serverHangs atomic.Bool // the VM boots from its disks, and then nothing happens
}

type nodeProcess struct {
	name, dir, address string
	process            *os.Process
	exited             chan struct{}
}

func newVMware(t *testing.T, nodes int) *vmware {
	t.Parallel()
	v := &vmware{site: &site{T: t}, programs: os.Getenv("REDOUBT_TEST_PROGRAMS"), kernel: t.TempDir(), sim: vcentertest.Start(t)}
	if _, err := os.Stat(v.programs + "/redoubt"); err != nil { // The runner builds them only for tests in systest.
		v.programs = t.TempDir()
		must(exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", v.programs, "../../../cmd/redoubt", "../../../cmd/redoubtd").Output())
	}
	for _, file := range []string{"boot/vmlinuz-1", "lib/modules/1/modules.dep"} {
		check(os.MkdirAll(filepath.Join(v.kernel, filepath.Dir(file)), 0o755))
		check(os.WriteFile(filepath.Join(v.kernel, file), nil, 0o644))
	}
	v.addNode("site", "init")
	v.use(v.nodes[0])
	for len(v.nodes) < nodes {
		v.addNode("join", must(v.node.CreateToken(t.Context(), &adminv1.CreateTokenRequest{Role: "target", Approved: true})).Token)
	}
	token := must(enrol.ParseToken(v.token("source")))
	m := v.member(group, pki.RoleSource, token)
	check(m.Join(t.Context(), token, false, nil))
	v.server = must(m.WriteConfig())

	v.want = [][]byte{random(mib), random(mib)}
	v.guest.Store(v.newGuest(v.want...))
	v.protect(v.guest.Load())
	v.sim.AddVM(vcentertest.Spec{Name: "srv1", InstanceUUID: oldInstance, BIOSUUID: guestUUID, MACs: []string{guestMAC}, DiskBytes: []int64{mib, mib}, Drive: true, BootOrder: []string{"disk", "cdrom"}, On: true})
	v.sim.AddVM(vcentertest.Spec{Name: "unrelated", On: true})
	v.before = v.sim.VMs()
	c, password := v.sim.Connection, filepath.Join(t.TempDir(), "password")
	check(os.WriteFile(password, []byte(c.Password), 0o600))
	v.until("the connection", func() bool {
		_, err := v.try("vcenter", "connect", c.Address, "--user", c.User, "--password-file", password, "--fingerprint", c.Fingerprint)
		return err == nil
	})

	production := v.failOver()
	copy(v.want[0][8192:], random(4096))
	check(production.WriteAt(v.want[0][8192:][:4096], 8192))
	check(production.Sync())
	production.Close()
	v.background(v.followVM)
	return v
}

func (v *vmware) newGuest(disks ...[]byte) *computer {
	c := v.newComputer("vm", disks...)
	c.hardware.ID, c.hardware.NICs = "uuid:"+guestUUID, []server.NIC{{Name: "ens192", MAC: guestMAC}}
	for i, data := range disks { // By default, VMware's disks have no serial numbers.
		if c.disks[i].Serial = ""; bytes.Count(data, []byte{0}) < len(data) {
			c.disks[i].ContentID = fmt.Sprint("table", i)
		}
	}
	return c
}

func (v *vmware) addNode(setup ...string) {
	n := &nodeProcess{name: fmt.Sprint("t", len(v.nodes)+1), dir: must(os.MkdirTemp("", "node")), address: address()}
	v.Cleanup(func() {
		if n.kill(); v.Failed() {
			log, _ := os.ReadFile(n.dir + "/log")
			v.Logf("---- %s\n%s", n.name, log[max(0, len(log)-6000):])
		}
		os.RemoveAll(n.dir)
	})
	v.nodes = append(v.nodes, n)
	setup = append(setup, "--name", n.name, "--listen", n.address, "--config", n.dir+"/config", "--identity", n.dir+"/id", "--data-dir", n.dir+"/data", "--run-dir", n.dir)
	if out, err := exec.Command(v.programs+"/redoubt", setup...).CombinedOutput(); err != nil {
		v.Fatalf("%v\n%s", err, out)
	}
	text := strings.Replace(string(must(os.ReadFile(n.dir+"/config"))), "\ntarget:\n", "\ntarget:\n  rescue_root: "+v.kernel+"\n", 1)
	check(os.WriteFile(n.dir+"/config", []byte(text+"metrics: {listen: off}\n"), 0o600))
	v.startNode(n)
}

func (v *vmware) startNode(n *nodeProcess) {
	log := must(os.OpenFile(n.dir+"/log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer log.Close()
	cmd := exec.Command(v.programs+"/redoubtd", "--config", n.dir+"/config")
	cmd.Env = append(os.Environ(), "PATH="+vcentertest.Programs(v.T)+":"+os.Getenv("PATH"), "REDOUBT_DEMO_STATE="+n.dir+"/state", crashpoint.EnvFile+"="+n.dir+"/crash")
	cmd.Stdout, cmd.Stderr = log, log
	check(cmd.Start())
	exited := make(chan struct{})
	n.process, n.exited = cmd.Process, exited
	go func() {
		defer close(exited)
		_ = cmd.Wait() // It is always killed.
	}()
}

func (n *nodeProcess) kill() {
	if n.process != nil {
		_ = n.process.Signal(syscall.SIGKILL) // It may have crashed already.
		<-n.exited
	}
}

// use makes n the node that the test's calls and commands go to.
func (v *vmware) use(n *nodeProcess) {
	i := slices.Index(v.nodes, n)
	v.nodes[0], v.nodes[i] = n, v.nodes[0]
	c := must(admin.Dial("unix:"+n.dir+"/admin.sock", nil))
	v.node = c
	v.Cleanup(func() { c.Close() })
	v.until("the node", func() bool {
		_, err := c.ListTokens(v.Context(), &adminv1.ListTokensRequest{})
		return err == nil
	})
}

func (v *vmware) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(v.Context(), 100*time.Second)
	v.Cleanup(cancel)
	return exec.CommandContext(ctx, v.programs+"/redoubt", append(args, "--socket", v.nodes[0].dir+"/admin.sock")...)
}

// onTerminal returns a command that gets a line of input from a pseudo-terminal.
func (v *vmware) onTerminal(command, answer string) *exec.Cmd {
	line := strings.Join(v.command(strings.Fields(command)...).Args, " ")
	cmd := exec.CommandContext(v.Context(), "script", "--quiet", "--return", "--command", line, os.DevNull)
	cmd.Stdin = strings.NewReader(answer + "\n")
	return cmd
}

func (v *vmware) try(args ...string) (string, error) {
	out, err := v.command(args...).CombinedOutput()
	v.Logf("redoubt %s\n%s", strings.Join(args, " "), out)
	return strings.Join(strings.Fields(string(out)), " "), err
}

// run requires that a command has the outcome, and prints the text.
func (v *vmware) run(succeeds bool, text, command string) {
	v.Helper()
	if out, err := v.try(strings.Fields(command)...); (err == nil) != succeeds || !strings.Contains(out, text) {
		v.Fatalf("redoubt %s: %v; want %q", command, err, text)
	}
}

func (v *vmware) vm() vcentertest.State {
	vm, _ := v.sim.VM(guestUUID)
	return vm
}

func (v *vmware) awaitStep(step string) {
	v.Helper()
	v.until("the step "+step, func() bool { return v.group().GetVmFailback().GetStep() == step })
}

// followVM runs what the VM boots, until ctx is done.
func (v *vmware) followVM(ctx context.Context) {
	var running sync.WaitGroup
	last, stop := v.before[0], func() {}
	powerOff := func() { stop(); running.Wait() }
	defer powerOff()
	for range uptime.Every(ctx, 200*time.Millisecond) {
		vm := v.vm()
		if vm.Power != vcenter.PoweredOn {
			powerOff()
			continue
		}
		if vm.Ref == last.Ref && vm.PowerOns == last.PowerOns {
			continue
		}
		if powerOff(); vm.Ref != last.Ref {
			v.guest.Store(v.newGuest(make([]byte, vm.DiskBytes[0]), make([]byte, vm.DiskBytes[1])))
		}
		on, cancel := context.WithCancel(ctx)
		last, stop = vm, cancel
		running.Go(func() {
			if len(vm.BootOrder) > 0 && vm.BootOrder[0] == "cdrom" {
				v.runImage(on, vm)
			} else if !v.serverHangs.Load() {
				v.runServer(on)
			}
		})
	}
}

func (v *vmware) runImage(ctx context.Context, vm vcentertest.State) {
	dir, err := os.MkdirTemp("", "rescue")
	check(err)
	defer os.RemoveAll(dir)
	if err := exec.Command("xorriso", "-osirrox", "on", "-indev", vm.Image, "-extract", "/boot/initrd", dir+"/initrd").Run(); err != nil {
		v.Logf("the image has gone: %v", err)
		return
	}
	initrd := must(gzip.NewReader(bytes.NewReader(must(os.ReadFile(dir + "/initrd")))))
	_, options, _ := bytes.Cut(must(io.ReadAll(io.LimitReader(initrd, 64<<10))), []byte(rescue.OptionsFile[1:]))
	session := rescue.Session{Computer: v.guest.Load(), RunDaemon: daemon.RunRescue, Log: v.log("rescue"), Dir: dir, Listen: address()}
	check(json.NewDecoder(bytes.NewReader(bytes.TrimLeft(options, "\x00"))).Decode(&session.Options))
	if v.options.Store(&session.Options); v.noNetwork.Load() {
		return
	}
	failures := 1 // The network is not up at the first attempt.
	session.Connect = func(context.Context, rescue.Network, []string) error {
		if failures--; failures == 0 {
			return redoubt.ErrUnavailable
		}
		return nil
	}
	session.Console = rescue.NewConsole(&system{Reader: strings.NewReader(""), site: v.site})
	if restart, err := session.Run(ctx); ctx.Err() == nil {
		if restart || err != nil {
			v.Errorf("the rescue system must power off: %v", err)
		}
		v.sim.SetPower(vm.Ref, false)
	}
}

// runningServer is a fakeServer that reports that it runs.
type runningServer struct {
	fakeServer
	*home.Reporter
}

func (runningServer) Probe(context.Context) home.Readiness { return home.Readiness{} }

func (s runningServer) Run(ctx context.Context) {
	s.Show(&adminv1.Machine{Name: group, Host: group, State: states.VMRunning, Server: true})
	s.Report(ctx)
}

func (v *vmware) runServer(ctx context.Context) {
	cfg, machine := *v.server, capturetest.New()
	cfg.DataDir = must(os.MkdirTemp("", "server"))
	cfg.RunDir = cfg.DataDir
	defer os.RemoveAll(cfg.DataDir)
	var disks []redoubt.Disk
	for _, d := range v.guest.Load().disks {
		machine.Resize(d.Name, d.Size)
		machine.Write(d.Name, v.guest.Load().read(d.Device), 0)
		disks = append(disks, redoubt.Disk{Name: d.Name, Size: d.Size})
	}
	host := &home.Host{Logger: v.log(group), Now: time.Now}
	tenant := func(id redoubt.GroupID, g source.Premises) source.Tenant {
		return runningServer{fakeServer{Machine: machine}, host.Reporter(id, g)}
	}
	_ = daemon.RunRescue(ctx, &cfg, v.log(group), tenant, func(ctx context.Context, d rescue.Daemon) error { // It ends with the power.
		host.Call = d.Call
		for range uptime.NowAndEvery(ctx, 200*time.Millisecond) {
			if d.Groups.Sync(ctx) == nil && d.Groups.AdoptCaptured(ctx, group, disks, map[string]string{config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureServer: "true"}) == nil {
				break
			}
		}
		<-ctx.Done()
		return nil
	})
}

// checkClean requires that no image or token is left, and that the other VM is untouched.
func (v *vmware) checkClean(power vcenter.Power) {
	v.Helper()
	vms, was := v.sim.VMs(), v.before[0]
	if len(vms) != 2 || vms[1].Config != v.before[1].Config || vms[1].Power != vcenter.PoweredOn || vms[1].PowerOns != v.before[1].PowerOns {
		v.Fatalf("the VMs are %+v", vms)
	}
	vm := vms[0]
	restored := vm.Ref != was.Ref && vm.Image == "" || vm.Image == was.Image && slices.Equal(vm.BootOrder, was.BootOrder)
	if vm.Power != power || !restored || strings.Contains(strings.Join(vm.Files, " "), vcenter.ImageName(vm.Ref)) {
		v.Errorf("the VM is %s, with the boot order %v, the CD %q and the files %v", vm.Power, vm.BootOrder, vm.Image, vm.Files)
	}
	for _, token := range must(v.node.ListTokens(v.Context(), &adminv1.ListTokensRequest{})).Tokens {
		if token.Role == "rescue" {
			v.Error("a token is left:", token)
		}
	}
	if files := must(filepath.Glob(v.nodes[0].dir + "/data/rescue-images/*")); files != nil {
		v.Error("the node has kept", files)
	}
}

// checkHome requires that the server runs from disks that equal production.
func (v *vmware) checkHome() {
	v.Helper()
	v.checkClean(vcenter.PoweredOn)
	if c := v.guest.Load(); !bytes.Equal(c.read("sda"), v.want[0]) || !bytes.Equal(c.read("sdb"), v.want[1]) {
		v.Error("the disks differ from production")
	}
	if g := v.group(); g.Writer != "source/"+group || g.VmFailback.GetStep() != "finished" || g.VmFailback.Error != "" {
		v.Errorf("the writer is %s, and the job %v", g.Writer, g.VmFailback)
	}
}
