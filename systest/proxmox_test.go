package systest

import (
	"bytes"
	"errors"
	"fmt"
	"image/png"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// Each scenario runs on a simulated node, and with "make test-proxmox" on a real one.

func TestProxmoxPlanned(t *testing.T)   { proxmoxPlanned(t, virt.NewProxmox(t)) }
func TestProxmoxUnplanned(t *testing.T) { proxmoxUnplanned(t, virt.NewProxmox(t)) }

func TestRealProxmoxPlanned(t *testing.T)   { proxmoxPlanned(t, virt.RealProxmox(t)) }
func TestRealProxmoxUnplanned(t *testing.T) { proxmoxUnplanned(t, virt.RealProxmox(t)) }

// proxmoxPlanned takes a VM with UEFI and a TPM through a test, a planned failover and a failback.
// The guest counts each boot and each shutdown, both on its disk and in a firmware variable.
func proxmoxPlanned(t *testing.T, p *virt.Proxmox) {
	b, guest := newProxmoxBed(t, p), virt.BuildCounter(t)
	b.create("--virtio0", p.Import(guest.UEFI, "qcow2"), "--bios", "ovmf", "--efidisk0", p.Storage+":1,efitype=4m,format=raw",
		"--tpmstate0", p.Storage+":1,version=v2.0", "--net0", "virtio=02:00:00:00:00:91,bridge=vmbr0,link_down=1", "--tags", "web")
	guest.Install(t, p.Volume("efidisk0"))
	if p.Real {
		p.QM("set", b.id, "--ide2", p.Storage+":cloudinit", "--ciuser", "alice")
	}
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
	if p.Real {
		p.Run("sh", "-c", `grep -q "user: alice" "$(pvesm path "$(qm config $0 | sed -n 's/^ide2: \([^,]*\).*/\1/p')")"`, b.testID)
	}
	b.on(b.node, "failover", "cleanup", vmName)
	b.awaitNoCopies()

	t.Log(b.on(b.node, "failover", "planned", vmName))
	b.wantFenced()
	b.awaitDisk("of the copy", guest.DiskAt(true, 3))
	if copied := p.Config(b.copyID); !strings.Contains(copied, "bridge=vmbr0") || !strings.Contains(copied, "02:00:00:00:00:91") {
		t.Errorf("the copy lacks the network card:\n%s", copied)
	}
	b.commitAndFailBack()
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
	b.startDaemon(b.at)
	b.wantFenced()
	b.commitAndFailBack()
	b.awaitDisk("after the failback", guest.DiskAt(false, 4))

	p.QM("stop", b.id)
	t.Log(b.on(b.node, "rollback", vmName, "--at", "bookmark:first", "--yes"))
	p.Until("the end of the fence", func() error {
		_, err := p.TryQM("start", b.id)
		return err
	})
	b.awaitDisk("after the rollback and a boot", guest.DiskAt(false, 2))

	if p.Real { // the copy loses its disks before it is stopped, so qm stop hangs
		b.on(b.node, "failover", "planned", vmName)
		b.awaitDisk("of the second copy", guest.DiskAt(false, 4))
		b.on(b.node, "failover", "cancel", vmName, "--yes")
		b.awaitNoCopies()
		b.awaitStatus("running")
	}
}

// TestRealProxmoxHA fails over and back a VM that has a hook script and that the HA manager keeps running.
func TestRealProxmoxHA(t *testing.T) {
	p := virt.RealProxmox(t)
	if _, err := os.Stat("/run/pve-ha-lrm.pid"); err != nil {
		t.Skip("not applicable: the HA manager does not run")
	}
	b, guest := newProxmoxBed(t, p), virt.BuildCounter(t)
	p.Run("pvesm", "add", "dir", "redoubt-test", "--path", p.Dir, "--content", "snippets", "--nodes", p.Name)
	defer p.Run("pvesm", "remove", "redoubt-test")
	p.Run("sh", "-ec", `mkdir -p "$0"; cd "$0"; printf '#!/bin/sh\necho $2 >>$0.log\n' >hook; chmod +x hook`, p.Dir+"/snippets")
	b.create("--virtio0", p.Import(guest.BIOS, "raw"), "--hookscript", "redoubt-test:snippets/hook")
	p.QM("start", b.id)
	p.Run("ha-manager", "add", "vm:"+b.id, "--state", "started", "--comment", "the shop")
	// qm stop is only a request while the VM is an HA resource, and it needs the hook script.
	defer p.Run("sh", "-ec", "ha-manager remove vm:$0; qm stop $0 --skiplock 1", b.id)
	resources := p.Run("ha-manager", "config")
	awaitHA := func(state string) {
		t.Helper()
		p.Until("the HA state "+state, func() error {
			if status := p.Run("ha-manager", "status"); !strings.Contains(status, fmt.Sprintf("vm:%s (%s, %s)", b.id, p.Name, state)) {
				return errors.New(status)
			}
			return nil
		})
	}
	awaitHA("started")
	b.protectVM()
	b.awaitDisk("after the first boot", guest.DiskAt(false, 1))

	t.Log(b.on(b.node, "failover", "planned", vmName))
	b.wantFenced()
	p.Run("ha-manager", "set", "vm:"+b.id, "--state", "started")
	awaitHA("ignored")
	b.commitAndFailBack()
	b.awaitDisk("after the failback", guest.DiskAt(false, 5))
	awaitHA("started")
	if now := p.Run("ha-manager", "config"); now != resources {
		t.Errorf("the HA resources were\n%s\nand are now\n%s", resources, now)
	}
	const want = "pre-start post-start pre-stop post-stop pre-start post-start"
	if got := strings.Join(strings.Fields(p.Run("cat", p.Dir+"/snippets/hook.log")), " "); got != want {
		t.Errorf("the hook script ran for %q, want %q", got, want)
	}
}
