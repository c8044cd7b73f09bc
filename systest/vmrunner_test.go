package systest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// runnerBed is a hypervisorBed whose failovers are looked at.
type runnerBed struct{ *hypervisorBed }

// enrolledWithRunner founds a site by tokens. The host after its nodes, on kvm, is a runner and no node.
func enrolledWithRunner(t *testing.T, nodes int) (b runnerBed, kvm *virt.Host) {
	b = runnerBed{&hypervisorBed{bed: &bed{T: t, ctx: accepting(t)}, home: virt.NewHost(t), away: virt.NewHost(t)}}
	kvm = virt.NewHost(t)
	b.dir = filepath.Join(kvm.Dir, "st")
	b.must(os.Mkdir(b.dir, 0o755))
	var err error
	b.site, err = site.New(b.ctx, site.Options{BinDir: binDir, Dir: b.dir, Group: vmName, Targets: nodes + 1,
		Hosts: slices.Concat([]site.Host{{In: b.home.In()}, {In: b.away.In()}}, make([]site.Host, nodes-1), []site.Host{{In: kvm.In()}})})
	b.must(err)
	t.Cleanup(b.end)
	for _, n := range b.site.Nodes() {
		b.must(errors.Join(os.RemoveAll(filepath.Join(n.Dir, "id")), os.Remove(n.Config()), os.Chmod(n.Dir, 0o755)))
	}
	hosts := append(slices.Clone(b.site.Targets[1:]), b.site.Source)
	b.enrol(b.site.Targets[0], "site", "init")
	for i, role := range append(slices.Repeat([]string{"target"}, nodes-1), "runner", "source") {
		b.enrol(hosts[i], "join", b.token(b.site.Targets[0], "--role", role, "--approved"))
	}
	return b, kvm
}

// prints waits until a command at the secondary, whether it fails or not, prints all of texts.
func (b runnerBed) prints(line string, texts ...string) {
	b.Helper()
	b.away.Until(line, func() error {
		out, _ := b.typed(b.away, strings.Fields(line)...).CombinedOutput()
		for _, text := range texts {
			if !strings.Contains(string(out), text) {
				return fmt.Errorf("no %q in: %s", text, out)
			}
		}
		return nil
	})
}

// placed waits for the state of the one machine of vmName at the secondary.
func (b runnerBed) placed(runner, state, problem string) (p *adminv1.Placement) {
	b.Helper()
	b.away.Until("a machine that is "+state, func() error {
		_, g, err := b.site.Status(b.ctx, b.site.Targets[max(0, slices.IndexFunc(b.site.Targets, (*site.Node).Alive))])
		for _, p = range g.GetPlacements() {
			if p.Runner == runner && p.State == state && strings.Contains(p.Problem, problem) {
				return nil
			}
		}
		return fmt.Errorf("%v, %v", g.GetPlacements(), err)
	})
	return p
}

// clean waits until a runner has nothing left of any machine.
func (b runnerBed) clean(h *virt.Host, n *site.Node) {
	b.Helper()
	h.Until("a clean runner", func() error {
		files, _ := filepath.Glob(n.Dir + "/data-machines/*")
		sockets, _ := filepath.Glob(n.Dir + "/run/vm@*")
		if left := h.Virsh("list", "--all", "--name") + h.Virsh("net-list", "--transient", "--name") + strings.Join(append(files, sockets...), " "); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

// startedAgain waits for the QEMU that follows the one which end ends.
func startedAgain(h *virt.Host, end func()) {
	process := h.Virsh("domid", vmName)
	end()
	h.Until("another QEMU", func() error {
		if now := h.Virsh("domid", vmName); now == process || now == "-" {
			return errors.New(now)
		}
		return nil
	})
}

// getsDisks reports whether a daemon is served the disks of a placement by a node.
func (b runnerBed) getsDisks(as, at *site.Node, id string) bool {
	cred, err := pki.Load(as.Dir + "/id")
	b.must(err)
	c, err := netmux.Dial(b.ctx, at.Addr, netmux.ProtoTunnel, cred)
	b.must(err)
	defer c.Close()
	fmt.Fprint(c, "N"+id)
	greeting, _ := io.ReadAll(io.LimitReader(c, 8))
	return string(greeting) == "NBDMAGIC"
}

// A machine without a guest goes through what can happen to it at the secondary.
func TestMachineAtRunners(t *testing.T) {
	b, kvm := enrolledWithRunner(t, 3)
	b.withoutTakeovers(b.site.Targets[0])
	t1, t2, t4 := b.site.Targets[0], b.site.Targets[1], b.site.Targets[3]
	// The hook copies the variables that the VM starts with, before its firmware can change them.
	hook, homeVars := b.home.Path("/etc/libvirt/hooks/qemu"), filepath.Join(b.home.Dir, vmName+".vars")
	script := fmt.Appendf(nil, "#!/bin/sh\n[ \"$2\" != prepare ] || cp '%[1]s' '%[1]s.start'\n", homeVars)
	b.must(errors.Join(os.MkdirAll(filepath.Dir(hook), 0o755), os.WriteFile(hook, script, 0o755)))
	b.home.KillLibvirtd()
	b.home.StartLibvirtd()
	b.home.AddNetwork("lan")
	b.home.Define(virt.Domain{Name: vmName, UEFI: true, Network: "lan", Disks: []virt.Disk{b.home.NewDisk("a", "raw", 16<<20)}})
	b.on(b.home, "vm", "protect", vmName)
	write := func(h *virt.Host, mib int) {
		for _, request := range []string{fmt.Sprintf("write -P %d %dM 4k", mib, mib), "flush"} {
			h.Virsh("qemu-monitor-command", vmName, "--hmp", `qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "`+request+`"`)
		}
	}

	t.Log("what is lacking is said before the disaster, and can be mended after it")
	b.prints("vm check", "cannot start at t1", "cannot start at t4", "redoubt vm map 'network.lan=NETWORK'", "no runner could start vm1")
	b.prints("status --json", "machine-unfit")
	b.home.Virsh("attach-disk", vmName, b.home.NewDisk("b", "raw", 1<<20).Path, "vdb", "--config")
	b.prints("status --json", "vdb is not protected")
	b.prints("failover test vm1 --no-machine", "may lack data", "vdb is not protected")
	b.on(b.away, "failover", "cleanup", vmName)
	b.prints("failover unplanned vm1 --node t2", "may lack data", "vdb is not protected")
	b.home.Virsh("detach-disk", vmName, "vdb", "--config")
	b.placed("", "failed", "no active network lan")
	kvm.AddNetwork("dr")
	b.on(b.away, "vm", "map", "network.lan=dr", "ready=running")
	b.placed(t4.Name, "ready", "")
	if here, home := kvm.Virsh("domuuid", vmName), b.home.Virsh("domuuid", vmName); here != home {
		t.Errorf("production has the UUID %s, at home %s", here, home)
	}
	write(kvm, 1)

	t.Log("another point, first without the machine")
	b.on(b.away, "failover", "change", vmName, "--no-machine")
	b.clean(kvm, t4)
	b.prints("vm screenshot vm1 --to "+b.dir+"/none.png", "no such VM is running")
	b.on(b.away, "vm", "start", vmName)
	b.placed(t4.Name, "ready", "")

	kvm.Virsh("destroy", vmName)
	b.prints("status --json", "is powered off on runner t4")
	b.on(b.away, "vm", "start", vmName)
	b.placed(t4.Name, "ready", "")

	t.Log("it outlives the daemons at both ends of the tunnel")
	process := kvm.Virsh("domid", vmName)
	for i, n := range []*site.Node{t4, t2} {
		n.Kill()
		b.must(n.Start())
		write(kvm, 2+i)
	}
	if kvm.Virsh("domid", vmName) != process {
		t.Error("the machine was restarted")
	}
	startedAgain(kvm, func() { kvm.KillQEMU(vmName) })

	t.Log("it is not given up for a runner that cannot start it")
	b.prints("vm start vm1 --runner t1", "no active network dr", "stays on runner t4")

	t.Log("its runner is lost, and comes back")
	held, err := os.ReadDir(t4.Dir + "/data-machines")
	b.must(err)
	if id := held[0].Name(); !b.getsDisks(t4, t2, id) || b.getsDisks(t1, t2, id) {
		t.Error("the disks are not served to the machine's runner alone")
	}
	b.placed(t4.Name, "ready", "")
	t4.Kill()
	b.away.AddNetwork("dr")
	b.prints("vm start vm1 --runner t1", "ready after")
	if b.getsDisks(t4, t2, held[0].Name()) {
		t.Error("two runners get the disks")
	}
	b.must(t4.Start())
	b.clean(kvm, t4)
	write(b.away, 4)

	t.Log("a failback that is called off starts it again, also if the guest obeys late")
	b.on(b.away, "failover", "commit", vmName)
	b.on(b.away, "reverse", vmName, "--wait")
	failback := func(args ...string) func() error {
		cmd := b.typed(b.away, append(args, "--timeout", "0")...)
		b.must(cmd.Start())
		b.prints("status --json", `"stopping"`)
		return cmd.Wait
	}
	wait := failback("failback", vmName)
	b.away.Virsh("qemu-monitor-event", vmName, "--event", "POWERDOWN")
	b.on(b.away, "job", "cancel", vmName)
	if wait() == nil {
		t.Fatal("it was failed back while it ran")
	}
	startedAgain(b.away, func() { b.away.Virsh("destroy", vmName) })

	t.Log("it does not leave a runner at which writes would stay behind")
	b.away.Virsh("attach-disk", vmName, b.away.NewDisk("b", "raw", 1<<20).Path, "vdb", "--config")
	b.prints("failback vm1", "virsh detach-disk 'vm1' vdb --config")
	b.away.Virsh("detach-disk", vmName, "vdb", "--config")
	b.placed(t1.Name, "ready", "")
	b.away.Virsh("snapshot-create-as", vmName, "--disk-only", "--diskspec", "vda,file="+b.away.Dir+"/overlay")
	write(b.away, 5)
	for _, line := range []string{"failback vm1", "vm start vm1 --runner t4", "status --json"} {
		b.prints(line, "is a snapshot overlay", "virsh blockcommit")
	}
	b.away.Virsh("blockcommit", vmName, "vda", "--active", "--pivot")

	t.Log("disks and firmware variables go home")
	b.placed(t1.Name, "ready", "")
	b.must(os.WriteFile(b.dir+"/plan", []byte("{version: 1, name: p, stages: [{name: a, groups: [{name: vm1}]}]}"), 0o600))
	b.on(b.away, "plan", "put", b.dir+"/plan")
	wait = failback("plan", "run", "p", "--kind", "planned", "--direction", "failback")
	b.away.Virsh("suspend", vmName)
	files, _ := filepath.Glob(t1.Dir + "/data-machines/*/nvram")
	vars, err := os.ReadFile(files[0])
	b.must(err)
	const mark = "set at the secondary"
	copy(vars[200<<10:], mark)
	b.must(os.WriteFile(files[0], vars, 0))
	b.away.Virsh("destroy", vmName)
	b.clean(b.away, t1)
	if b.must(wait()); len(b.home.Running()) != 1 {
		t.Error("the plan is done before the machine runs at home")
	}
	if got, err := os.ReadFile(homeVars + ".start"); !bytes.Equal(got, vars) {
		t.Errorf("the VM did not start with the variables from the secondary site: %v", err)
	}
	for mib, pattern := range []int{0, 0, 2, 3, 4, 5} {
		tool(b.bed, "qemu-io", "-r", "-f", "raw", "-c", fmt.Sprintf("read -P %d %dM 4k", pattern, mib), "nbd+unix:///vda?socket="+b.site.Source.Dir+"/run/vm1.sock")
	}
}

// A rollback is refused while the VM runs at either site, and starts it at neither.
func TestMachineIsRolledBack(t *testing.T) {
	b, kvm := enrolledWithRunner(t, 3)
	t4 := b.site.Targets[3]
	b.home.AddNetwork("lan")
	kvm.AddNetwork("lan")
	b.home.Define(virt.Domain{Name: vmName, Network: "lan", Disks: []virt.Disk{b.home.NewDisk("a", "raw", 16<<20)}})
	b.home.DefineXML(strings.Replace(b.home.Virsh("dumpxml", vmName), "</uuid>", "</uuid><genid/>", 1))
	b.on(b.home, "vm", "protect", vmName)
	b.on(b.away, "vm", "map", "ready=running")
	b.on(b.home, "bookmark", vmName, "clean")
	b.home.Virsh("start", vmName)
	b.prints("rollback vm1 --at bookmark:clean --dry-run", "does not report that the machine is off")
	b.home.Virsh("destroy", vmName)

	b.on(b.away, "failover", "unplanned", vmName)
	b.on(b.away, "failover", "commit", vmName)
	b.placed(t4.Name, "ready", "")
	startedAgain(kvm, func() { b.on(b.away, "failover", "change", vmName, "--at", "bookmark:clean") })
	b.prints("rollback vm1 --at bookmark:clean --dry-run", "the VM runs at the secondary site")
	kvm.Virsh("destroy", vmName)
	b.prints("rollback vm1 --at bookmark:clean --dry-run", "no check has failed")
	generationID := func() string {
		_, rest, _ := strings.Cut(b.home.Virsh("dumpxml", "--inactive", vmName), "<genid>")
		id, _, _ := strings.Cut(rest, "<")
		return id
	}
	for range 2 { // while failed over, and then from the host
		before := generationID()
		b.on(b.away, "rollback", vmName, "--at", "bookmark:clean")
		b.until(func() bool { return generationID() != before })
		b.clean(kvm, t4)
	}
	b.home.Virsh("start", vmName) // This fails if it runs already.
}
