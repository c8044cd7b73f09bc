package systest

import (
	"bytes"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// The last release protects a Proxmox VM, which during the upgrade either runs at home or is failed over.
func TestUpgradeKeepsAProxmoxVM(t *testing.T) {
	t.Run("running", upgradeRunningProxmoxVM)
	t.Run("fenced", upgradeFencedProxmoxVM)
}

// The new version continues with the release's record of changed blocks, so it compares no disk.
func upgradeRunningProxmoxVM(t *testing.T) {
	bin := installRelease(t, lastRelease(t))
	b := newProxmoxBedWith(t, bin, virt.NewProxmox(t))
	b.protectLedgerGuest()
	b.runsOn(b.at)
	b.awaitPoint() // This one has only the changed blocks.
	old, entries := b.newest, len(b.entries)

	b.upgradeDaemons(bin, func(h captureHost) {
		b.runsOn(b.at)
		b.awaitPoint()
		if b.hasCompared() {
			t.Fatalf("after the upgrade of %s, the changed blocks were not known", h.daemon.Name)
		}
	})
	now := b.checkDisks("the release's point", b.readPoint(old, b.diskNames[0]), b.readPoint(old, b.diskNames[1]))
	if len(now) != entries {
		t.Fatalf("the release's point had %d entries, and now has %d", entries, len(now))
	}
}

// The new version keeps the release's fence and its copy until the failback, and then removes both.
// The guest counts each boot and each shutdown on its disk.
func upgradeFencedProxmoxVM(t *testing.T) {
	bin, p := installRelease(t, lastRelease(t)), virt.NewProxmox(t)
	b, guest := newProxmoxBedWith(t, bin, p), virt.BuildCounter(t)
	b.create("--virtio0", p.Import(guest.BIOS, "raw"), "--tags", "web")
	p.QM("start", b.id)
	b.protectVM()
	b.awaitDisk("after the first boot", guest.DiskAt(false, 1))
	config, points := p.Config(b.id), b.points()
	b.on(b.node, "failover", "planned", vmName)
	b.wantFenced()
	b.awaitDisk("of the copy", guest.DiskAt(false, 3))

	b.upgradeDaemons(bin, func(captureHost) { b.wantFenced() })
	b.commitAndFailBack()
	b.awaitDisk("after the failback", guest.DiskAt(false, 5))
	generation := regexp.MustCompile(`vmgenid: .*`)
	if now := p.Config(b.id); generation.ReplaceAllString(now, "") != generation.ReplaceAllString(config, "") {
		t.Errorf("the configuration was\n%s\nand is now\n%s", config, now)
	}
	if !bytes.Equal(b.readPoint(points[len(points)-1], "virtio0"), guest.DiskAt(false, 1)) {
		t.Error("the release's point has changed")
	}
}

// upgradeDaemons installs the new programs in bin. It reloads the node and then the host, and calls check after each.
func (b *proxmoxBed) upgradeDaemons(bin string, check func(captureHost)) {
	b.Helper()
	for _, program := range []string{"redoubt", "redoubtd"} {
		b.must(installProgram(b.ctx, filepath.Join(binDir, program), bin))
	}
	u := &upgrade{b.bed, bin}
	for _, h := range []captureHost{b.node, b.at} {
		u.reload(h.daemon)
		check(h)
	}
}
