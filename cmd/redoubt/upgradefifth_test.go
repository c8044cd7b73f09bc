package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/internal/testkit/released"
	"github.com/redoubt-dr/redoubt/internal/testkit/vcentertest"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// buildFifthRelease returns a program that runs the daemons of version 0.5.0 on simulated servers.
func buildFifthRelease(t *testing.T) string {
	return released.BuildTests(t, "7c408ce0", "testdata/released-0.5.0/store_test.go")
}

// The released version shuts a server down, and this one continues at the boot without comparing the disks.
// So a change that left no evidence is found only by the verification, which reports it as damage.
func TestUpgradeFifthReleaseContinuesAfterAReboot(t *testing.T) {
	var program string
	if os.Getenv(agentBedVariable) == "" { // Otherwise this is the process of one subtest.
		program = buildFifthRelease(t)
	}
	for name, changedWhileOff := range map[string]bool{"untouched": false, "changed": true} {
		t.Run(name, func(t *testing.T) {
			withEmptyAgentBed(t, func(dir string) { runAgentTest(t, program, "TestStoreShutdown", dir) }, func(b *agentBed) {
				time.Sleep(time.Hour) // Each process starts its simulated clock at the same time.
				b.devices["sda"] = b.Attach("sda").Device
				b.Write("sda", 100) // The simulated disk is in memory, so it gets the same writes again.
				b.Write("sda", 7)
				if changedWhileOff {
					b.Write("sda", 30)
				}
				b.start("t1")
				if out, _ := b.try("t1", "vm check srv"); !strings.Contains(strings.Join(strings.Fields(out), " "), "10.0.0.7/24 10.1.0.7/24") {
					b.Error("the site has lost the server's address, or its rule")
				}
				state, err := reboot.ReadState(b.dir)
				b.must(err)
				b.bootWith(state)
				if !changedWhileOff {
					b.checkLatest()
				}
				b.expectDamage(changedWhileOff)
			})
		})
	}
}

// The stored password still works, and the records still tell a protected VM from one that has replaced it.
func TestUpgradeFifthReleaseKeepsVCenter(t *testing.T) {
	var sim *vcentertest.Simulator
	withEmptyAgentBed(t, func(dir string) {
		program, path := buildFifthRelease(t), os.Getenv("PATH")
		tree := filepath.Dir(program)
		build := exec.Command("go", "build", "-buildvcs=false", "-trimpath", "-ldflags=-w", "./cmd/"+vcenter.ProgramName)
		build.Dir, build.Env = tree, append(os.Environ(), "GOFLAGS=-mod=readonly", "GOWORK=off")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("cannot build the released %s: %v\n%s", vcenter.ProgramName, err, out)
		}
		sim = vcentertest.Start(t)
		sim.AddVM(guestSpec("web", 1))
		db := sim.AddVM(guestSpec("db", 2))
		description, err := json.Marshal(sim)
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("SIMULATOR", string(description))
		t.Setenv("PATH", tree+":"+path)
		runAgentTest(t, program, "TestStoreVCenter", dir)

		sim.DeleteVM(db)
		sim.AddVM(guestSpec("restored", 2))
		t.Setenv("PATH", vcentertest.Programs(t)+":"+path)
	}, func(agents *agentBed) {
		time.Sleep(time.Hour) // Each process starts its simulated clock at the same time.
		b := &vcenterBed{agentBed: agents}
		b.start("t1")
		time.Sleep(15 * time.Second)
		b.succeeds("vcenter status", "web /DC0/vm/Prod/web yes", "is not the VM that was recorded")
		b.succeeds("failover unplanned db --no-machine --yes", "was not powered off")
		b.succeeds("failover unplanned web --no-machine --yes", "/DC0/vm/Prod/web was powered off")
	})
	(&vcenterBed{agentBed: &agentBed{T: t}, sim: sim}).expectRunning("restored")
}
