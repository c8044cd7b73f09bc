package systest

import (
	"encoding/json"
	"image/png"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
)

func TestServerCopyBoots(t *testing.T) {
	b := newServerBed(t, "6.1", false)
	b.step("protect", func() { b.protect("--yes") })
	b.step("restart", func() { b.continuesAfter(stopDaemon) })
	b.step("test failover", func() {
		least := b.awaitCommits()
		b.stopLoad()
		b.awaitPoint()
		b.testFailover("latest", least, "grep -x 10000 /sys/class/net/enp0s3/speed")
	})
	b.step("broken fstab", func() {
		// The boot waits for a missing device, here only briefly.
		b.sh("mkdir /srv/lost && echo '/dev/sdz1 /srv/lost ext4 x-systemd.device-timeout=5 0 0' >>/etc/fstab && sync")
		b.awaitPoint()
		out, err := b.tryAtSite("check", "run", serverName, "--boot", "--no-hash")
		if b.Log(out); err == nil || !strings.Contains(out, "emergency mode; failed mounts: /srv/lost") {
			b.Errorf("the boot check must fail and name the mount: %v", err)
		}
	})
}

// A database server with a BIOS loses power, and later returns to its hardware.
func TestServerUnplannedFailover(t *testing.T) {
	b := newServerBed(t, "6.1", false)
	b.step("protect", func() { b.protect("--yes") })
	b.step("failover", func() {
		least := b.awaitCommits()
		b.awaitPoint()
		b.awaitCommits()
		b.computer.Kill()
		b.stopLoad()
		b.Log(b.atSite("failover", "unplanned", serverName))
		b.awaitCopy(b.lan)
		b.commits.Cut(b.checkDatabase(b.lan, least))
	})
	b.step("old server", b.oldServerStaysOff)
	b.failBack(b.computer)
}

// A database server with UEFI moves to the secondary site, and from there to new hardware.
func TestServerPlannedFailover(t *testing.T) {
	b := newServerBed(t, "6.12", true)
	b.step("check before", func() { b.checkFinds("initramfs", "nic_name", "uefi_loader") })
	b.step("protect", func() { b.protect("--yes") })
	b.step("check after", func() { b.sh("redoubt server check") })
	b.step("verify", func() { b.Log(b.atSite("verify", serverName)) })
	b.step("bookmark", func() {
		least := b.awaitCommits()
		b.sh("echo unflushed >/root/note && redoubt bookmark srv1 frozen --app && rm /root/note")
		b.awaitCommits()
		b.stopLoad()
		b.awaitPoint()
		b.testFailover("latest-app", least, "grep unflushed /root/note")
	})
	b.step("failover", func() {
		b.startLoad()
		if b.readsWholeDisk(func() { b.Log(b.atSite("failover", "planned", serverName)); b.awaitOff() }) {
			b.Error("the failover has read more than the last changes")
		}
		b.stopLoad()
		b.awaitCopy(b.lan)
		b.checkDatabase(b.lan, b.commits.Answered())
	})
	b.failBack(serverbed.NewComputer(b.host, 2, true))
}

// protect starts the load, protects the server with one command, and checks a point.
func (b *serverBed) protect(flags string) {
	b.startLoad()
	b.Log(b.sh("redoubt server protect " + flags))
	b.must(b.comparePoint())
}

// checkFinds requires these kinds of problems of "server check", in alphabetical order.
func (b *serverBed) checkFinds(want ...string) {
	var plan struct{ Problems []struct{ Kind string } }
	b.must(json.NewDecoder(strings.NewReader(b.sh("redoubt server check --json 2>/dev/null; [ $? = 4 ]"))).Decode(&plan))
	var got []string
	for _, p := range plan.Problems {
		got = append(got, p.Kind)
	}
	if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
		b.Fatalf("server check finds %v; want %v", plan.Problems, want)
	}
}

// testFailover boots a point that must have the transactions up to least, and runs further checks in the copy.
func (b *serverBed) testFailover(at string, least int, checks ...string) {
	screenshot := filepath.Join(b.TempDir(), "screen.png")
	out := b.atSite("failover", "test", serverName, "--at", at, "--screenshot", screenshot)
	if b.Log(out); !strings.Contains(out, "has reached its default target") || !strings.Contains(out, "addresses: 192.0.2.7/24") {
		b.Error("the copy has not reported its boot and its address")
	}
	f, err := os.Open(screenshot)
	b.must(err)
	defer f.Close()
	_, err = png.Decode(f)
	b.must(err)
	_, bridge, _ := strings.Cut(b.host.Virsh("net-info", b.host.Virsh("net-list", "--name")), "Bridge:")
	isolated := serverbed.Network{Host: b.host, Bridge: strings.TrimSpace(bridge)}
	b.awaitCopy(isolated)
	b.checkDatabase(isolated, least)
	for _, line := range checks {
		_, err := b.try(isolated, line)
		b.must(err)
	}
	b.atSite("failover", "cleanup", serverName)
}

// countConnections prints how many TCP connections a guest has tried to open since it booted.
const countConnections = `awk '/^Tcp: [0-9]/ { print $6 }' /proc/net/snmp`

// awaitCopy waits for a copy at the server's address. It must run from virtio, with a passive daemon.
func (b *serverBed) awaitCopy(n serverbed.Network) {
	b.Helper()
	b.awaitBoot(n)
	opened, err := b.try(n, "ls /dev/vda3 >/dev/null && systemctl -q is-active redoubtd && "+countConnections)
	if b.must(err); opened != "0" {
		b.Errorf("the copy has opened %s connections", opened)
	}
}

// oldServerStaysOff boots the server after its failover.
func (b *serverBed) oldServerStaysOff() {
	const service = "Starting postgresql"
	if !strings.Contains(b.computer.Console(), service) {
		b.Error("the console of the ordinary boot does not show its services")
	}
	// Both have the same addresses, and here the two sites share one network.
	b.host.Virsh("suspend", serverName)
	defer b.host.Virsh("resume", serverName)
	b.must(b.computer.Start(""))
	b.awaitOff()
	if console := b.computer.Console(); strings.Contains(console, service) || !strings.Contains(console, "has failed over") {
		b.Fatal("the old server has started its services, or has not said why it powers off")
	}
}

// failBack moves the server under load from the runner to a computer, where it must be protected again.
func (b *serverBed) failBack(to *serverbed.Computer) {
	b.step("commit", func() {
		b.startLoad()
		if opened := b.number(countConnections); opened != 0 {
			b.Errorf("the copy has opened %d connections", opened)
		}
		b.atSite("failover", "commit", serverName)
	})
	b.step("rescue", func() {
		hasOldDisk := to == b.computer
		_, before := to.Traffic()
		b.failBackThroughRescue(to)
		_, after := to.Traffic()
		b.Logf("the rescue system has received %d MiB", (after-before)>>20)
		if onlyDifferences := after-before < 48<<20; onlyDifferences != hasOldDisk {
			b.Error("the old disk must get only the differences, and an empty one everything")
		}
	})
	b.step("boot", func() {
		b.must(idle(b.host))
		b.boot()
		b.startLoad()
		if to.UEFI {
			b.sh(`efibootmgr | grep "^Boot$(efibootmgr | sed -n 's/BootCurrent: //p'). debian"`)
		}
	})
	b.step("protected again", func() {
		b.must(b.comparePoint())
		if b.number(countConnections) == 0 {
			b.Error("the connections of an active daemon are not counted")
		}
		b.Log(b.atSite("status", serverName))
	})
}
