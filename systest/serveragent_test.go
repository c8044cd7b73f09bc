package systest

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// Ways to interrupt the daemon on the server.
const (
	stopDaemon    = "systemctl stop redoubtd"
	killDaemon    = "systemctl kill -s KILL redoubtd; " + stopDaemon
	unloadTracker = stopDaemon + " && find /run/redoubt/bpf -type f ! -name '*.debug' -delete"
)

// Each step whose name begins with "control" provokes what another one rules out, and requires that its check notices.
func TestServerStaysProtected(t *testing.T) {
	useGuestKernel(t)
	b := newServerBed(t, "6.1", false)
	b.step("protect", func() {
		b.writeBeneathKernel(serverbed.SwapOffset + serverbed.SwapSize/2) // no point may have it
		b.protect("--no-fix --interval 2s")
	})
	b.step("restart", func() { b.continuesAfter(stopDaemon) })
	b.step("kill", func() { b.continuesAfter(killDaemon) })
	b.stopLoad()
	b.step("control without pins", func() {
		if !b.comparesAfter(unloadTracker) {
			b.Fatal("the daemon has lost its maps, and no comparison was seen")
		}
	})
	b.step("overload", b.overload)
	b.step("idle", func() { b.must(b.fallsSilent()) })
	b.step("control with journal files on the disk", func() {
		b.sh(stopDaemon + " && cd /run/redoubt/server/journal && for f in facts-*; do cp $f /root && mount --bind /root/$f $f; done && systemctl start redoubtd")
		b.mustNotice(b.fallsSilent())
	})
	b.step("control without a comparison", func() {
		b.writeBeneathKernel(serverbed.RawOffset)
		b.mustNotice(b.comparePoint())
	})
	b.step("reboot", b.rebootWithOfflineChange)
	b.step("new disks", b.plugDisks)
	b.computer.Kill()
	b.step("files", func() {
		to := filepath.Join(b.TempDir(), "hostname")
		b.atSite("files", "get", serverName, "/sda:3/root/etc/hostname", "--to", to)
		if text, err := os.ReadFile(to); string(text) != serverName+"\n" {
			b.Fatalf("the restored file has %q: %v", text, err)
		}
	})
	b.step("control without the boot fixes", func() {
		b.atSite("vm", "map", "ready=serial:/dev/mapper/vg-root does not exist")
		b.atSite("failover", "test", serverName, "--screenshot", filepath.Join(b.TempDir(), "screen.png"))
	})
}

func (b *serverBed) mustNotice(verdict error) {
	b.Helper()
	if verdict == nil {
		b.Fatal("the control has passed the check")
	}
	b.Log("the control fails, as it must:", verdict)
}

// writeBeneathKernel changes one block of the disk's image.
func (b *serverBed) writeBeneathKernel(offset int64) {
	f, err := os.OpenFile(b.computer.Disk, os.O_WRONLY, 0)
	b.must(err)
	_, err = f.WriteAt([]byte(rand.Text()), offset)
	b.must(errors.Join(err, f.Close()))
}

// comparesAfter writes while the daemon is down, and reports whether the next point needs a comparison.
// That point must be right either way.
func (b *serverBed) comparesAfter(stop string) bool {
	b.sh("redoubt group set srv1 verify.every=0s") // or the first verification would be reading the disk
	return b.readsWholeDisk(func() {
		b.sh(stop + " && dd if=/dev/urandom of=/root/unseen bs=64k count=4 conv=fsync && systemctl start redoubtd")
		b.must(b.comparePoint())
	})
}

func (b *serverBed) continuesAfter(stop string) {
	if b.comparesAfter(stop) {
		b.Fatal("the disk was compared")
	}
}

func (b *serverBed) rebootWithOfflineChange() {
	b.powerOff()
	b.writeBeneathKernel(serverbed.RawOffset + serverbed.RawSize/2)
	before, _ := b.computer.Traffic()
	b.boot()
	b.must(b.comparePoint())
	sent, _ := b.computer.Traffic()
	if b.Logf("the server has sent %d KiB", (sent-before)>>10); sent-before > 32<<20 {
		b.Fatal("that is more than the differences")
	}
}

// fallsSilent requires five points in a row without a changed block, among the next thirty.
func (b *serverBed) fallsSilent() error {
	b.sh("sync")
	var sent []int64
	last := b.awaitPoint()
	for empty := 0; empty < 5; {
		if len(sent) == 30 {
			return fmt.Errorf("the idle server keeps sending changes; bytes for each point: %v", sent)
		}
		before, _ := b.computer.Traffic()
		p := b.awaitPoint()
		after, _ := b.computer.Traffic()
		sent = append(sent, after-before)
		// A point without changes is one record.
		if empty++; p.Position.Lsn-last.Position.Lsn > uint64(len(b.pointsBetween(last, p))) {
			empty = 0
		}
		last = p
	}
	b.Log("bytes sent for each point:", sent)
	return nil
}

// overload lets the server write faster than its disk can be read. A ledger shows whether the points are right.
func (b *serverBed) overload() {
	b.sh(fmt.Sprintf("dmsetup create ledger --table '0 %[2]d linear /dev/%[1]s 0' && dmsetup create flood --table '0 %[3]d linear /dev/%[1]s %[2]d'",
		serverbed.RawVolume, ledger.Size/512, 16<<20/512))
	b.sh("systemd-run -u ledger -p StandardOutput=file:/run/acks scribe mapper/ledger; until [ -s /run/acks ]; do sleep 1; done")
	first := b.awaitPoint()
	b.mustNotice(b.copyLedgerUnchecked())

	acked := map[time.Time]int64{}
	b.must(b.computer.LimitReads(1 << 20))
	b.sh("systemd-run -u flood scribe load -disk mapper/flood -block 65536 -pause 5ms -for 1h")
	b.await("a lag of 45 s", func() error {
		n := b.number("grep -c ^ack /run/acks")
		acked[b.serverTime()] = n
		if lag := b.groupAtSite().GetLagSeconds(); lag < 45 {
			return fmt.Errorf("it is %.0f s", lag)
		}
		return nil
	})
	b.Log(b.atSite("status", serverName))
	b.must(b.computer.LimitReads(0))
	b.sh("systemctl stop flood")
	last := b.awaitPoint()
	b.sh("systemctl is-active ledger && systemctl stop ledger")
	for _, p := range b.pointsBetween(first, last) {
		entries, err := ledger.Read(bytes.NewReader(b.readPoint(p, "sda")[serverbed.RawOffset:]))
		b.Logf("point %s of %s has %d entries", pointPosition(p), p.Time.AsTime().Format(time.TimeOnly), len(entries))
		b.must(err)
		for by, n := range acked {
			if by.Before(p.Time.AsTime()) && int64(len(entries)) < n {
				b.Fatalf("entry %d was acknowledged before that", n)
			}
		}
	}
	b.must(b.comparePoint())
}

// copyLedgerUnchecked judges a copy whose halves were read at different times.
func (b *serverBed) copyLedgerUnchecked() error {
	f, err := os.Open(b.computer.Disk)
	b.must(err)
	defer f.Close()
	content := make([]byte, ledger.Size)
	for _, off := range []int64{0, ledger.Size / 2} {
		b.sh("tail -n 0 -f /run/acks | head -n 10")
		_, err := f.ReadAt(content[off:][:ledger.Size/2], serverbed.RawOffset+off)
		b.must(err)
	}
	_, err = ledger.Read(bytes.NewReader(content))
	return err
}

// plugDisks adds two disks, which the site must report until one is excluded and the other protected.
func (b *serverBed) plugDisks() {
	b.installCommands()
	content := make([]byte, 2<<20)
	rand.Read(content)
	for _, d := range []struct{ device, flags string }{{"sdb", "--exclude sdb"}, {"sdc", "--wait"}} {
		b.must(b.computer.Plug(d.device, content))
		b.awaitHealth(d.device, true)
		b.Log(b.sh("redoubt server protect --no-fix " + d.flags))
		b.awaitHealth(d.device, false)
	}
	if !bytes.Equal(b.readPoint(b.awaitPoint(), "sdc"), content) {
		b.Error("the point has wrong data on the added disk")
	}
	for _, d := range b.groupAtSite().Disks {
		if d.Name == "sdb" {
			b.Error("the group has the excluded disk")
		}
	}
}
