package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/reboot"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
)

// shutDown stops the daemon as a shutdown does, and returns what the shutdown saves.
func (b *agentBed) shutDown() (s reboot.State) {
	b.must(os.WriteFile(b.path("srv/run/shutdown.json"), nil, 0o600))
	b.stopAgent()
	b.Write("sda", 7)
	s, err := reboot.ReadState(b.path("srv/run"))
	b.must(err)
	tracker, _ := b.OpenTracker()
	disks, _ := b.DisksWithoutReading(nil)
	b.must(s.AddTracked(tracker, disks))
	return s
}

// bootWith starts the server from a saved state, as if the evidence had left only these ranges unknown.
func (b *agentBed) bootWith(s reboot.State, unknown ...redoubt.Extent) {
	b.must(os.RemoveAll(b.path("srv/run")))
	b.must(os.Mkdir(b.path("srv/run"), 0o700))
	b.Boot()
	tracker, _ := b.OpenTracker()
	disks, _ := b.DisksWithoutReading(nil)
	b.must(s.Continue(tracker, disks))
	d := s.Backlog.Disks["sda"]
	d.Unknown = append(d.Unknown, unknown...)
	s.Backlog.Disks["sda"] = d
	b.must(s.Write(b.path("srv/run")))
	b.Write("sda", 8)
	b.stopAgent = b.start("srv")
}

// expectDamage waits for the verification.
func (b *agentBed) expectDamage(want bool) {
	b.Helper()
	time.Sleep(time.Minute)
	if out, _ := b.try("t1", "status"); strings.Contains(strings.Join(strings.Fields(out), " "), "while the server was off") != want {
		b.Fatalf("want a warning of damage: %t", want)
	}
}

func TestServerSendsALastPoint(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		b.run("srv", "group set srv capture.interval=10m")
		b.Write("sda", 1)
		want := b.Writes()
		state := b.shutDown()
		if got := b.judge("latest"); got != want {
			b.Fatalf("the last point has %d of %d writes", got, want)
		}
		b.bootWith(state)
		b.net.Cut("srv", "t1")
		began := time.Now() // of the simulation
		if b.shutDown(); time.Since(began) > 12*time.Second {
			b.Fatalf("the shutdown has waited %s for the site", time.Since(began))
		}
	})
}

// After a reboot, only the ranges without evidence are compared. If another range was changed while the server
// was off, the background verification finds that, and marks the new recovery points as possibly damaged.
func TestServerContinuesAfterAnOrderlyReboot(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		const secondHalf = servertest.DiskBlocks / 2
		state := b.shutDown()
		b.Write("sda", secondHalf+1)
		b.bootWith(state, redoubt.Extent{Off: secondHalf * server.BlockSize, Len: 2 * server.BlockSize})
		b.checkLatest()

		b.net.Cut("srv", "t1") // some writes stay in the journal, and then the site misses a whole boot
		for block := range uint64(2) {
			b.Write("sda", 20+block)
			time.Sleep(20 * time.Second)
			b.bootWith(b.shutDown())
		}
		b.net.Heal()
		time.Sleep(time.Minute)
		b.checkLatest()
		b.expectDamage(false)

		state = b.shutDown()
		b.Write("sda", 30)
		b.bootWith(state)
		b.expectDamage(true)
	})
}

func TestServerObeysAResyncThatWasOrderedWhileItWasOff(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		state := b.shutDown()
		b.Write("sda", 30)
		b.run("t1", "resync srv")
		b.bootWith(state)
		b.checkLatest()
	})
}

// So it is on a virtual machine that was reverted to a snapshot.
func TestServerIgnoresTheBacklogOfAnEarlierBoot(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		old := b.shutDown()
		b.bootWith(old)
		b.checkLatest()
		for i, presentEpoch := range []bool{false, true} { // with it, only the positions show the backlog's age
			if last := b.shutDown(); presentEpoch {
				old.SiteEpoch = last.SiteEpoch
			}
			b.Write("sda", 30+uint64(i))
			b.bootWith(old)
			b.checkLatest()
			b.expectDamage(false)
		}
	})
}

// The copy's shutdown counts only together with the rescue system's proof.
func TestServerContinuesAfterAFailback(t *testing.T) {
	withAgentBed(t, func(b *agentBed) {
		for _, proven := range []bool{false, true} {
			state := b.shutDown()
			b.run("t1", "failover unplanned srv --no-machine --yes")
			disks, _ := b.DisksWithoutReading(nil)
			d := server.Description{Group: "srv", Hardware: server.Hardware{ID: b.HardwareID}, Disks: disks, Restored: true}
			if proven {
				d.Proven = state.Backlog.Last
			}
			b.must(d.Send(b.Context(), b.callAsServer()))
			b.run("t1", "failover cancel srv") // like a failback, it gives the server a new epoch
			b.Write("sda", 30)
			b.bootWith(reboot.State{FromCopy: true, Backlog: capture.Backlog{Disks: state.Backlog.Disks}})
			b.expectDamage(proven)
		}
	})
}
