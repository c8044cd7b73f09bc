package systest

import (
	"bytes"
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
