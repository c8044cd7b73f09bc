package systest

import (
	"errors"
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A machine is not shut down if it could not be started again, or if its memory would be lost.
func TestChecksBeforeAMachineLeaves(t *testing.T) {
	b := homeBed{hypervisorBed: newHypervisorBed(t)}
	at, t1 := runnerBed{b.hypervisorBed}, b.site.Targets[0]
	b.home.AddNetwork("lan")
	b.home.Define(virt.Domain{Name: vmName, Network: "lan", Disks: []virt.Disk{b.home.NewDisk("a", "raw", 16<<20)}})
	b.on(b.home, "vm", "protect", vmName)
	b.on(b.away, "vm", "map", "ready=running")
	b.powerOn()
	process := b.home.Virsh("domid", vmName)

	t.Log("the runner lacks the network")
	b.dryRun(t1, "runner failed", "failover", "planned", vmName)
	b.dryRun(t1, "", "failover", "planned", vmName, "--no-machine")
	b.dryRun(t1, "runner warning", "failover", "unplanned", vmName)
	b.refuses(b.away, "no active network lan", "failover", "planned", vmName)
	b.must(os.WriteFile(b.dir+"/plan", []byte("{version: 1, name: p, stages: [{name: a, groups: [{name: vm1}]}]}"), 0o600))
	b.on(b.away, "plan", "put", b.dir+"/plan")
	b.refuses(b.away, "no runner can start the VM", "plan", "run", "p", "--kind", "planned")
	b.on(b.away, "plan", "cancel", "p/1")
	if now := b.home.Virsh("domid", vmName); now != process {
		t.Fatalf("the machine was stopped: its ID was %s, and is %s", process, now)
	}
	b.away.AddNetwork("lan")

	t.Log("the guest sleeps")
	b.home.Until("sleep", func() error {
		// This is how a guest enters S3, once the firmware has enabled the ACPI ports.
		b.home.Virsh("qemu-monitor-command", vmName, "--hmp", "o /h 0x604 0x2400")
		if state := b.home.Virsh("domstate", vmName); state != "pmsuspended" {
			return errors.New(state)
		}
		return nil
	})
	b.shows(t1, "paused", "")
	b.refuses(b.away, "virsh dompmwakeup 'vm1'", "failover", "planned", vmName)
	b.home.Virsh("dompmwakeup", vmName)
	b.dryRun(t1, "", "failover", "planned", vmName)

	t.Log("the machine is saved at its runner")
	b.home.Virsh("destroy", vmName) // No guest obeys the power button.
	b.on(b.away, "failover", "planned", vmName)
	b.on(b.away, "failover", "commit", vmName)
	at.placed(t1.Name, "ready", "")
	b.away.Virsh("managedsave", vmName)
	at.placed(t1.Name, "off", "")
	b.dryRun(t1, "machine failed", "failback", vmName)
	b.dryRun(t1, "", "failback", vmName, "--no-machine")
	b.refuses(b.away, "redoubt vm start vm1", "failback", vmName)
	b.on(b.away, "vm", "start", vmName)
	b.dryRun(t1, "", "failback", vmName)
}
