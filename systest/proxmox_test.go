package systest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"image/png"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

// Each scenario runs on a simulated node, and with "make test-proxmox" on a real one.

func TestProxmoxPoints(t *testing.T)    { proxmoxPoints(t, virt.NewProxmox(t), 3) }
func TestProxmoxPlanned(t *testing.T)   { proxmoxPlanned(t, virt.NewProxmox(t)) }
func TestProxmoxUnplanned(t *testing.T) { proxmoxUnplanned(t, virt.NewProxmox(t)) }
func TestProxmoxServer(t *testing.T)    { proxmoxServer(t, virt.NewProxmox(t)) }

func TestRealProxmoxPoints(t *testing.T)    { proxmoxPoints(t, virt.RealProxmox(t), *capturePoints) }
func TestRealProxmoxPlanned(t *testing.T)   { proxmoxPlanned(t, virt.RealProxmox(t)) }
func TestRealProxmoxUnplanned(t *testing.T) { proxmoxUnplanned(t, virt.RealProxmox(t)) }
func TestRealProxmoxServer(t *testing.T)    { proxmoxServer(t, virt.RealProxmox(t)) }

// proxmoxPoints checks that points are exact prefixes of a guest's writes to two disks, while an
// administrator works with the VM. None of the administrator's commands may fail.
func proxmoxPoints(t *testing.T, p *virt.Proxmox, points int) {
	b := newProxmoxBed(t, p)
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
	step := func(what string, do func()) {
		t.Helper()
		do()
		b.runsOn(b.at)
		b.awaitPoint()
		t.Logf("after %s: %d points are right; longest stall %s", what, b.checked, b.longestStall())
	}

	step("qm status and qm set", func() { b.whileAdministering(func() { b.checkMorePoints(points) }) })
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
		b.startHost(b.at)
	})
	if p.Real {
		b.administer(step)
	}
	step("a restart", func() {
		p.QM("stop", b.id)
		p.QM("start", b.id)
		b.runsAt(b.at)
	})
	b.onlyCutsOpen()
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
	if strings.Contains(p.Config(b.id), ".raw,") { // a raw file has no snapshots
		step("a disk move", func() { p.QM("disk", "move", b.id, "virtio1", p.Storage, "--format", "qcow2", "--delete", "1") })
	}
	step("a snapshot", func() { p.QM("snapshot", b.id, "first") })
	step("its deletion", func() { p.QM("delsnapshot", b.id, "first") })
}

// proxmoxPlanned takes a VM with UEFI and a TPM through a test, a planned failover and a failback.
// The guest counts each boot and each shutdown, both on its disk and in a firmware variable.
func proxmoxPlanned(t *testing.T, p *virt.Proxmox) {
	b, guest := newProxmoxBed(t, p), virt.BuildCounter(t)
	b.create("--virtio0", p.Import(guest.UEFI, "qcow2"), "--bios", "ovmf", "--efidisk0", p.Storage+":1,efitype=4m,format=raw",
		"--tpmstate0", p.Storage+":1,version=v2.0", "--net0", "virtio=02:00:00:00:00:91,bridge=vmbr0,link_down=1", "--tags", "web")
	guest.Install(t, p.Volume("efidisk0"))
	p.QM("start", b.id)
	b.protectVM()
	b.awaitDisk("after the first boot", guest.DiskAt(true, 1))
	config, tpm := p.Config(b.id), p.TPM()

	screenshot := filepath.Join(t.TempDir(), "screen.png")
	t.Log(b.on(b.node, "failover", "test", vmName, "--screenshot", screenshot))
	picture, err := os.ReadFile(screenshot)
	b.must(err)
	_, err = png.Decode(bytes.NewReader(picture))
	b.must(err)
	if test := p.Config(b.testID); !strings.Contains(test, "bridge=") || strings.Contains(test, "bridge=vmbr0") {
		t.Errorf("the test is not isolated:\n%s", test)
	}
	b.on(b.node, "failover", "cleanup", vmName)
	b.awaitNoCopies()

	t.Log(b.on(b.node, "failover", "planned", vmName))
	b.isFenced()
	b.awaitDisk("of the copy", guest.DiskAt(true, 3))
	if copied := p.Config(b.copyID); !strings.Contains(copied, "bridge=vmbr0") || !strings.Contains(copied, "02:00:00:00:00:91") {
		t.Errorf("the copy lacks the network card:\n%s", copied)
	}
	b.returnHome()
	b.awaitDisk("after the failback", guest.DiskAt(true, 5))
	if now := p.TPM(); now.Key != tpm.Key || now.Resets != tpm.Resets+2 {
		t.Errorf("the TPM was %+v, and is %+v after a boot at each site", tpm, now)
	}
	generation := regexp.MustCompile(`vmgenid: .*`)
	if now := p.Config(b.id); generation.ReplaceAllString(now, "") != generation.ReplaceAllString(config, "") {
		t.Errorf("the configuration was\n%s\nand is now\n%s", config, now)
	}
}

// proxmoxUnplanned fails over while the original runs on without its daemon, fails back, and then rolls the VM back.
func proxmoxUnplanned(t *testing.T, p *virt.Proxmox) {
	b, guest := newProxmoxBed(t, p), virt.BuildCounter(t)
	b.create("--virtio0", p.Import(guest.BIOS, "raw"))
	p.QM("start", b.id)
	b.protectVM()
	b.awaitDisk("after the first boot", guest.DiskAt(false, 1))
	b.on(b.at, "bookmark", vmName, "first")

	b.at.daemon.Kill()
	t.Log(b.on(b.node, "failover", "unplanned", vmName))
	b.awaitDisk("of the copy", guest.DiskAt(false, 2))
	b.startHost(b.at)
	b.isFenced()
	b.returnHome()
	b.awaitDisk("after the failback", guest.DiskAt(false, 4))

	p.QM("stop", b.id)
	t.Log(b.on(b.node, "rollback", vmName, "--at", "bookmark:first", "--yes"))
	p.QM("start", b.id)
	b.awaitDisk("after the rollback and a boot", guest.DiskAt(false, 2))
}

// proxmoxServer boots the copy of a protected Debian server, which must report that it is ready.
func proxmoxServer(t *testing.T, p *virt.Proxmox) {
	b := &serverBed{bed: &bed{T: t, ctx: t.Context()}, host: p.Host}
	p.Run("ip", "link", "add", serverbed.Bridge, "up", "type", "bridge")
	t.Cleanup(func() { b.must(p.Command(context.Background(), "ip", "link", "delete", serverbed.Bridge).Run()) })
	p.Run("ip", "address", "add", serverbed.SiteAddr+"/24", "dev", serverbed.Bridge)
	b.lan, b.computer = serverbed.Network{Host: p.Host, Bridge: serverbed.Bridge}, serverbed.NewComputer(p.Host, 1, false)
	t.Cleanup(func() {
		b.computer.Kill()
		b.must(p.Command(context.Background(), "ip", "link", "delete", "tap1").Run())
	})
	_, err := b.computer.Install(b.ctx, "6.1")
	b.must(err)
	b.startSite()
	b.atSite("vm", "map", "test.vmid="+p.ID(0))
	b.boot()
	b.installPrograms()
	b.sh("systemd-sysusers redoubt.conf && redoubt join " + b.token(b.node, "--role", "source", "--approved"))
	t.Log(b.sh("redoubt server protect --yes"))
	b.awaitPoint()
	b.computer.Kill()
	out := b.atSite("failover", "test", serverName, "--screenshot", filepath.Join(t.TempDir(), "screen.png"))
	if t.Log(out); !strings.Contains(out, "has reached its default target") {
		t.Error("the copy has not reported its boot")
	}
	b.atSite("failover", "cleanup", serverName)
}
