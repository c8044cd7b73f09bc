package systest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

func TestProxmoxPoints(t *testing.T)     { proxmoxPoints(t, virt.NewProxmox(t), 3) }
func TestRealProxmoxPoints(t *testing.T) { proxmoxPoints(t, virt.RealProxmox(t), *capturePoints) }

// proxmoxPoints checks that points are exact prefixes of a guest's writes to two disks, while an
// administrator works with the VM. None of the administrator's commands may fail.
func proxmoxPoints(t *testing.T, p *virt.Proxmox, points int) {
	b := newProxmoxBed(t, p)
	b.protectLedgerGuest()
	step := func(what string, do func()) {
		t.Helper()
		do()
		b.runsOn(b.at)
		b.awaitPoint()
		if b.hasCompared() {
			t.Fatalf("after %s the changes were not known", what)
		}
		t.Logf("after %s: %d points are right; longest stall %s", what, b.checked, b.longestStall())
	}

	step("a lock", func() {
		p.QM("set", b.id, "--lock", "backup")
		p.Until("the reason for the pause", func() error {
			_, g, err := b.site.Status(b.ctx, b.at.daemon)
			if c := g.GetCapture(); !c.GetPostponed() || !strings.Contains(c.GetProblem(), "backup") {
				return fmt.Errorf("%v, %v", c, err)
			}
			return nil
		})
		p.QM("unlock", b.id)
	})
	step("kill -9 of the daemon", func() {
		b.at.daemon.Kill()
		p.QM("set", b.id, "--tags", "b")
		b.startDaemon(b.at)
	})
	if p.Real {
		b.administer(step)
	}
	step("qm status and qm set", func() { b.whileAdministering(func() { b.checkMorePoints(points) }) })

	p.QM("stop", b.id)
	stopped := time.Now()
	p.Until("a point of the VM that is off", func() error {
		if b.awaitPoint(); b.newest.Time.AsTime().Before(stopped) {
			return errors.New("there is none")
		}
		return nil
	})
	p.QM("start", b.id)
	b.runsAt(b.at)
	b.checkMorePoints(1)
	if !b.hasCompared() {
		t.Fatal("no comparison was logged after a restart")
	}
	if strings.Contains(p.Config(b.id), "[first]") { // its saved state has old bitmaps
		p.QM("rollback", b.id, "first")
		b.rewind()
		b.runsAt(b.at)
		b.checkMorePoints(10)
	}
	b.onlyCutsOpen()
	t.Log(b.checked, "points are right")
}

// protectLedgerGuest starts and protects a VM that writes a ledger to two disks, and checks its first points.
func (b *proxmoxBed) protectLedgerGuest() {
	b.Helper()
	p := b.pve
	options := []string{"--agent", "1", "--args", p.LedgerGuest()}
	for i, format := range []string{"qcow2", "raw"} {
		content := make([]byte, capturedSize)
		rand.Read(content[ledger.Size:])
		b.ballast = append(b.ballast, content[ledger.Size:])
		options = append(options, "--"+b.diskNames[i], p.Import(content, format)+",iothread=1,discard=on")
	}
	b.create(options...)
	p.QM("start", b.id)
	b.runsAt(b.at)
	b.protectVM()
	b.awaitPoint()
}

// hasCompared reports whether a host has had to compare a disk at any time.
func (b *proxmoxBed) hasCompared() bool {
	return slices.ContainsFunc(b.hosts, func(h captureHost) bool {
		return strings.Contains(h.daemon.LogTail(1<<20), "the disk is compared with the secondary site")
	})
}

// whileAdministering queries and changes the VM all the while that f runs.
func (b *proxmoxBed) whileAdministering(f func()) {
	ctx, cancel := context.WithCancel(b.ctx)
	done := make(chan struct{})
	defer func() { cancel(); <-done }()
	go func() {
		defer close(done)
		for round := 1; ctx.Err() == nil; round++ {
			status, statusErr := b.pve.TryQM("status", b.id, "--verbose", "1")
			_, setErr := b.pve.TryQM("set", b.id, "--tags", fmt.Sprint("a", round))
			if err := errors.Join(statusErr, setErr); err != nil || !strings.Contains(status, "qmpstatus: running") {
				b.Errorf("round %d: %v\n%s", round, err, status)
				return
			}
			time.Sleep(time.Second)
		}
	}()
	f()
}

// administer runs the operations that only the real qm has.
func (b *proxmoxBed) administer(step func(string, func())) {
	p := b.pve
	skip := func(name, reason string) {
		b.Run(name, func(t *testing.T) { t.Skip("not applicable:", reason) })
	}
	step("a resize", func() {
		b.changeBallast(0, capturedSize, make([]byte, 4<<20))
		p.QM("disk", "resize", b.id, "virtio0", "+4M")
	})
	if p.Peer == nil {
		skip("migration", "REDOUBT_PROXMOX_PEER names no second node")
	} else {
		for _, way := range [][2]*virt.Proxmox{{p, p.Peer}, {p.Peer, p}} {
			step("a migration to "+way[1].Name, func() {
				way[0].QM("migrate", b.id, way[1].Name, "--online", "1", "--with-local-disks", "1")
				b.at = b.otherHost()
			})
			b.capturedBy(b.at)
		}
	}
	if !strings.Contains(p.Run("kvm", "--version"), "pve-qemu") {
		skip("snapshot and backup", "QEMU lacks Proxmox's patches")
		return
	}
	step("vzdump", func() { p.Run("vzdump", b.id, "--dumpdir", b.TempDir(), "--mode", "snapshot") })
	step("a clone", func() { p.QM("clone", b.id, b.copyID) }) // it waits only a second for the lock
	if strings.Contains(p.Config(b.id), ".raw,") {            // a raw file has no snapshots
		step("a disk move", func() { p.QM("disk", "move", b.id, "virtio1", p.Storage, "--format", "qcow2", "--delete", "1") })
	}
	step("a snapshot with memory", func() { p.QM("snapshot", b.id, "first", "--vmstate", "1") })
	step("a snapshot", func() { p.QM("snapshot", b.id, "second") })
	step("its deletion", func() { p.QM("delsnapshot", b.id, "second") })
}
