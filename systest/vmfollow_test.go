package systest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// followBed has a failed-over guest that writes a ledger with FUA, and checks it at each boot.
type followBed struct {
	runnerBed
	last ledger.Entry // the newest that the guest is known to have written
}

// keepsWriting checks that the guest writes more entries, and has not been restarted.
func (b *followBed) keepsWriting(h *virt.Host) {
	b.Helper()
	now := h.Acknowledged(vmName, h.Acknowledged(vmName, 0).N+5)
	if now.Boot != b.last.Boot {
		b.Fatal("the guest was restarted")
	}
	if state := h.Virsh("domstate", vmName, "--reason"); state != "running (booted)" {
		b.Fatalf("the guest is %s, so QEMU has seen a disk error", state)
	}
	b.last = now
}

// bootsAgain waits for a new guest on h, and checks that it has found every acknowledged entry.
func (b *followBed) bootsAgain(h *virt.Host) {
	b.Helper()
	now := h.Acknowledged(vmName, 0)
	var first ledger.Entry
	_, err := fmt.Sscanf(h.Shell(vmName, "head -n 1 /tmp/record"), ledger.Ack, &first.N, &first.Boot)
	if err != nil || first.Boot == b.last.Boot || first.N <= b.last.N {
		b.Fatalf("the guest began with entry %+v, after %+v was acknowledged: %v", first, b.last, err)
	}
	b.last = now
}

// serveFrom moves the disks to a node unless they are there, and waits until they have a standby.
func (b *followBed) serveFrom(n *site.Node) {
	b.Helper()
	b.away.Until("production on "+n.Name, func() error {
		_, g, err := b.site.Status(b.ctx, n)
		p := g.GetProduction()
		if p.GetNode() != n.Name {
			err = b.site.Call(b.ctx, n, nil, "failover", "move", vmName, "--to", n.Name)
		} else if standby, _ := b.site.Node(p.GetStandby()); standby != nil && standby.Alive() && g.GetRedundancy().GetDegradedSegments() == 0 {
			return nil
		}
		return fmt.Errorf("%v, %v", p, err)
	})
}

func TestGuestFollowsItsProductionDisks(t *testing.T) {
	bed, kvm := enrolledWithRunner(t, 4)
	b := &followBed{runnerBed: bed}
	both, drained, killed, runner := b.site.Targets[0], b.site.Targets[1], b.site.Targets[2], b.site.Targets[4]
	b.home.Define(virt.Domain{Name: vmName, Guest: true, Ledger: "vda", Disks: []virt.Disk{b.home.NewDisk("a", "raw", ledger.Size)}})
	b.on(b.home, "vm", "protect", vmName)
	b.on(b.away, "vm", "map", "ready=agent")
	b.prints("vm check", "can start at "+runner.Name)
	b.on(b.away, "failover", "unplanned", vmName, "--node", drained.Name, "--no-machine")
	b.on(b.away, "vm", "start", vmName, "--runner", runner.Name)
	b.serveFrom(drained)
	b.bootsAgain(kvm)

	t.Log("the serving node is drained and stopped; longest stall so far:", kvm.Shell(vmName, "cat /tmp/stall"))
	b.on(b.away, "node", "drain", drained.Name)
	if _, g, err := b.site.Status(b.ctx, both); err != nil || g.GetProduction().GetNode() == drained.Name {
		t.Fatalf("after the drain: %v, %v", g.GetProduction(), err)
	}
	b.keepsWriting(kvm)
	t.Log("longest stall after the drain:", kvm.Shell(vmName, "cat /tmp/stall"))
	b.must(drained.Stop(time.Minute))
	b.keepsWriting(kvm)
	b.on(b.away, "node", "remove", drained.Name)
	b.serveFrom(killed)
	b.on(b.away, "vm", "start", vmName)
	b.on(b.away, "vm", "screenshot", vmName, "--to", b.dir+"/screen.png")
	b.keepsWriting(kvm)
	t.Log("longest stall after the moves:", kvm.Shell(vmName, "cat /tmp/stall"))

	t.Log("the serving node is killed")
	process := kvm.Virsh("domid", vmName)
	killed.Kill()
	kvm.Until("the power cut", func() error {
		if now, _ := kvm.Try("domid", vmName); now == process {
			return fmt.Errorf("QEMU %s is still running", now)
		}
		return nil
	})
	b.bootsAgain(kvm)
	b.must(killed.Start())

	t.Log("the runner's daemon is killed, and its guest lives on")
	b.serveFrom(killed)
	b.keepsWriting(kvm)
	held, err := os.ReadDir(runner.Dir + "/data-machines")
	b.must(err)
	runner.Kill()
	b.placed(both.Name, "ready", "")
	b.bootsAgain(b.away)
	b.prints("status --json", "runner-lost")
	if b.getsDisks(runner, killed, held[0].Name()) {
		t.Error("the old runner still gets the disks")
	}
	b.must(runner.Start())
	b.clean(kvm, runner)

	t.Log("a daemon that is both serving node and runner is stopped for longer than a failed one may be silent")
	b.serveFrom(both)
	b.must(both.Stop(time.Minute))
	b.placed(both.Name, "unreachable", "")
	time.Sleep(10 * time.Second)
	b.must(both.Start())
	b.placed(both.Name, "ready", "")
	b.keepsWriting(b.away)

	t.Log("that daemon is killed")
	b.serveFrom(both)
	b.keepsWriting(b.away)
	both.Kill()
	b.bootsAgain(kvm)
	b.must(both.Start())
	b.clean(b.away, both)

	t.Log("the VM fails back")
	b.keepsWriting(kvm)
	b.on(b.away, "failover", "commit", vmName)
	b.on(b.away, "reverse", vmName, "--wait")
	b.on(b.away, "failback", vmName)
	b.clean(kvm, runner)
	b.bootsAgain(b.home)
}
