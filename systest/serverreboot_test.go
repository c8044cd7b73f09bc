package systest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
)

var serverData = flag.Int64("server.data", 2, "the size in GiB of the second disk in TestServerReboots")

const slowService = `printf '%s\n' [Service] Type=oneshot RemainAfterExit=yes ExecStart=/bin/true ` +
	`"ExecStop=/bin/sh -c 'seq 20 | while read n; do echo \$\$n >>/srv/records; sync /srv/records; sleep 1; done'" >/run/systemd/system/slow.service`

// The server has initramfs-tools, and a second disk with ext4.
func TestServerReboots(t *testing.T) {
	b := newServerBed(t, "6.1", false)
	data := filepath.Join(b.computer.Dir, "data")
	b.step("protect", func() {
		b.sh("sed -i 's/ rw / ro /' /boot/grub/grub.cfg && echo 'LABEL=data /srv ext4 defaults 0 0' >>/etc/fstab && cp /dev/shm/redoubt /root")
		b.powerOff()
		b.host.Run("mkfs.ext4", "-q", "-L", "data", "-T", "largefile4", "-J", "size=16", "-E", "lazy_itable_init=0", data, fmt.Sprint(*serverData, "G"))
		b.computer.Data = data
		b.boot()
		b.sh("mv /root/redoubt /usr/bin/redoubt.real && ln -sf redoubt.real /usr/bin/redoubt && seq 9999 >/srv/file")
		b.protect("--no-fix --wait")
	})
	// bootAndJudge returns how much the server has read until its first point.
	bootAndJudge := func() int64 {
		b.stopLoad()
		last := b.newestPoint()
		b.computer.Kill()
		b.must(b.computer.Start(""))
		b.await("the first point", func() error {
			if b.newestPoint().Position.Epoch == last.Position.Epoch {
				return errors.New("there is none")
			}
			return nil
		})
		read := b.computer.BytesRead()
		b.awaitBoot(b.lan)
		b.Logf("the server has read %d MiB; %s", read>>20, b.sh("journalctl -b -o short-monotonic -u redoubt-server-resume -u redoubtd"))
		b.must(b.comparePoint())
		b.must(b.compareDataDisk())
		return read
	}
	size := *serverData<<30 + serverbed.DiskSize
	continues := func() {
		if bootAndJudge() > min(size/2, 1<<30) {
			b.Error("the disks were compared")
		}
	}
	b.step("last point", func() {
		b.sh(slowService + " && systemctl start slow")
		b.powerOff()
		to := filepath.Join(b.TempDir(), "records")
		b.atSite("files", "get", serverName, "/sdb/records", "--to", to)
		if text, err := os.ReadFile(to); len(strings.Fields(string(text))) != 20 {
			b.Fatalf("the last point has the records %q: %v", text, err)
		}
	})
	b.step("reboot", continues)
	b.step("without the site", func() {
		b.startLoad()
		_, port, _ := strings.Cut(b.node.Addr, ":")
		b.sh("ip rule add ipproto tcp dport " + port + " blackhole && seq 5 >/srv/unsent")
		b.powerOff()
		continues()
	})
	b.step("edit", func() {
		b.powerOff()
		b.host.Run("cp", b.computer.Disk, b.computer.Disk+".old")
		b.host.Run("cp", data, data+".old")
		b.host.Run("unshare", "--mount", "sh", "-ec", "mount -o loop $0 /mnt; echo edited | dd of=/mnt/file conv=notrunc; umount /mnt", data)
		bootAndJudge()
	})
	b.step("reverted snapshot", func() {
		b.computer.Kill()
		b.must(errors.Join(os.Rename(b.computer.Disk+".old", b.computer.Disk), os.Rename(data+".old", data)))
		bootAndJudge()
	})
	b.step("power cut", func() {
		_, _ = b.try(b.lan, "systemctl poweroff")
		for b.computer.On() && !strings.Contains(b.computer.Console(), "Stopped redoubtd") {
			time.Sleep(10 * time.Millisecond)
		}
		bootAndJudge()
	})
	b.step("debugfs", func() {
		b.powerOff()
		b.host.Run("debugfs", "-w", "-R", "zap_block -f /file -p 65 0", data)
		b.boot()
		b.awaitHealth("while the server was off", true)
		b.Log(b.atSite("status", serverName), b.atSite("points", serverName, "-n", "3"))
	})
	b.step("release", func() {
		if left := b.sh("redoubt server release --yes >/dev/null 2>&1; find /etc/systemd /usr/lib/systemd /.redoubt-reboot -name '*redoubt-[rs]e[br]*' 2>/dev/null || true"); left != "" {
			b.Error("these files are left:", left)
		}
	})
}

func (b *serverBed) powerOff() {
	began := time.Now()
	_, _ = b.try(b.lan, "systemctl poweroff") // the answer may not come
	b.awaitOff()
	b.Logf("the shutdown took %.0f s", time.Since(began).Seconds())
}

// compareDataDisk compares a new point with the second disk, which must be idle.
func (b *serverBed) compareDataDisk() error {
	b.sh("sync")
	image := filepath.Join(b.dir, "image")
	b.atSite("export", serverName+"/sdb", "--at", pointPosition(b.awaitPoint()).String(), "--hash", "none", "--force", "--to", image)
	if out, err := b.host.Command(b.ctx, "qemu-img", "compare", "-U", "-f", "raw", "-F", "raw", image, b.computer.Data).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
