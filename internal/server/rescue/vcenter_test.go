package rescue_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/server/rescue"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

const (
	allStepsAsking = "failback srv1 --all-steps"
	allSteps       = allStepsAsking + " --yes"
)

func TestVMFailbackRefusesAndCleansUp(t *testing.T) {
	v := newVMware(t, 1)
	v.run(true, "any writes that an unplanned failover lost", allSteps+" --dry-run")
	v.run(false, "the only copy of the writes", allStepsAsking)
	v.run(false, "add --all-steps", "failback srv1 --dry-run")
	v.run(false, "192.0.2.9/24", allSteps+" --rescue-address 192.0.2.9")
	for cause, faults := range map[string]vcentertest.Faults{
		"certificate":                     {OtherCertificate: true},
		"VirtualMachine.Interact.PowerOn": {Deny: []string{"VirtualMachine.Interact.PowerOn"}},
		"host":                            {Disconnected: true},
	} {
		v.sim.SetFaults(faults)
		v.run(false, cause, allSteps+" --create-vm")
	}
	v.sim.SetFaults(vcentertest.Faults{})
	check(os.Rename(v.kernel+"/boot", v.kernel+"/hidden"))
	v.run(false, "target.rescue_root", allSteps)
	check(os.Rename(v.kernel+"/hidden", v.kernel+"/boot"))
	if v.checkClean(vcenter.PoweredOff); v.group().State != states.FailoverCommitPending {
		t.Fatal("a refused failback has committed the failover")
	}

	v.sim.SetFaults(vcentertest.Faults{FullDuringUpload: true})
	v.run(false, "datastore", allSteps)
	v.checkClean(vcenter.PoweredOff)
	v.run(true, "did not complete: datastore", "status")
	v.sim.SetFaults(vcentertest.Faults{})

	v.noNetwork.Store(true)
	command := v.command(strings.Fields(allSteps)...)
	check(command.Start())
	v.awaitStep("rescue")
	v.run(true, "waiting for the rescue system", "status srv1")
	v.run(true, "cancelled", "job cancel srv1")
	if command.Wait() == nil {
		t.Error("a cancelled failback has succeeded")
	}
	v.checkClean(vcenter.PoweredOff)

	v.noNetwork.Store(false)
	v.run(true, "srv1 runs again", allSteps+" --rescue-address 192.0.2.9/24,192.0.2.1")
	if v.checkHome(); v.options.Load().Networks[0].Gateway.String() != "192.0.2.1" {
		t.Error("the image has the networks", v.options.Load().Networks)
	}
	if log, _ := v.try("events", "--json"); strings.Contains(log, v.options.Load().Token) || !strings.Contains(log, string(vcenter.ChangeDeleteImage)) {
		t.Error("the events must have the VM's changes, and no token")
	}
}

func TestVMFailbackSurvivesKills(t *testing.T) {
	v := newVMware(t, 1)
	v.sim.DeleteVM(v.before[0].Ref)
	v.run(false, "--create-vm", allSteps)
	v.sim.SetFaults(vcentertest.Faults{NoHost: true})
	v.run(false, "no host can run the VM", allSteps+" --create-vm --dry-run")
	v.sim.SetFaults(vcentertest.Faults{})
	v.run(true, "default storage policy", allSteps+" --create-vm --dry-run")
	if out, err := v.onTerminal(allStepsAsking, "no").Output(); err == nil || !strings.Contains(string(out), "create VM /DC0/vm/srv1 again only if") || len(v.sim.VMs()) != 1 {
		t.Fatalf("the command must ask before it creates the VM: %v\n%s", err, out)
	}
	n := v.nodes[0]
	for i, step := range []string{"create", "boot", "rescue", "replicate", "failback", "restore", "start", "confirm"} {
		check(os.WriteFile(n.dir+"/crash", []byte("vmfailback."+step), 0o600))
		if i > 0 {
			v.startNode(n)
		} else {
			command := v.onTerminal(allStepsAsking, "yes")
			check(command.Start())
			defer func() { _, _ = command.Process.Kill(), command.Wait() }()
		}
		select {
		case <-n.exited:
		case <-time.After(100 * time.Second):
			t.Fatalf("the node has not finished the step %s: %v", step, v.group().GetVmFailback())
		}
	}
	v.startNode(n)
	v.awaitStep("finished")
	v.checkHome()
	if matches, _ := v.try("vcenter", "status", "--json"); !strings.Contains(matches, v.vm().InstanceUUID) {
		t.Error("the new VM is not the group's match")
	}
}

func TestVMFailbackIsTakenOver(t *testing.T) {
	v := newVMware(t, 3)
	v.until("the standby", func() bool { return v.group().GetProduction().GetStandby() != "" })
	interrupted := v.command(strings.Fields(allSteps)...)
	check(interrupted.Start())
	v.awaitStep("boot")
	check(interrupted.Process.Signal(os.Interrupt))
	if interrupted.Wait() == nil {
		t.Error("an interrupted command has succeeded")
	}
	v.awaitStep("rescue")
	v.nodes[0].kill()
	v.use(v.nodes[1])
	v.until("the takeover", func() bool { return v.group().GetVmFailback().GetNode() != "t1" })
	v.run(true, "srv1 runs again", allSteps)
	v.checkHome()
}

func TestVMFailbackInAPlan(t *testing.T) {
	v := newVMware(t, 1)
	v.commit()
	v.sim.DeleteVM(v.before[0].Ref)
	put := func(options string) {
		file := filepath.Join(t.TempDir(), "plan.yaml")
		check(os.WriteFile(file, []byte("version: 1\nname: p\nstages: [{name: s, groups: [{name: srv1"+options+"}]}]\n"), 0o600))
		v.run(true, "", "plan put "+file)
	}
	const failBack = "plan run p --kind planned --direction failback"
	put("")
	v.run(false, "(in a plan: create_vm)", "plan dry-run p --kind planned --direction failback")
	put(", create_vm: true, rescue_address: 192.0.2.9/24")

	v.noNetwork.Store(true)
	v.run(true, "", failBack+" --no-wait")
	v.awaitStep("rescue")
	_, _ = v.try("plan", "cancel", "p/1") // A cancelled run is no success.
	v.awaitStep("finished")
	v.checkClean(vcenter.PoweredOff)

	v.noNetwork.Store(false)
	v.run(true, "", failBack+" --yes") // The VM exists now, so its disks are overwritten.
	if v.checkHome(); v.options.Load().Networks[0].String() != "192.0.2.9/24" {
		t.Error("the image has the networks", v.options.Load().Networks)
	}
}

func TestVMFailbackLeavesAManualRescueAlone(t *testing.T) {
	v := newVMware(t, 1)
	y := v.boot(v.newComputer("other", make([]byte, mib), make([]byte, mib)), rescue.Options{Token: v.token("rescue"), Yes: true})
	y.expect("has no committed failover")
	if r := must(v.node.StartVMFailback(accepting(t), &adminv1.StartVMFailbackRequest{Group: group})); r.Failback != nil {
		t.Fatal("a job was started")
	}
	v.commit()
	y.expect("Ready.")
	v.run(true, "accepts writes again", allSteps)
	y.expect("Restarting from the server's disks")
	if vm := v.vm(); vm.PowerOns != v.before[0].PowerOns {
		t.Error("the VM was booted")
	}
}
