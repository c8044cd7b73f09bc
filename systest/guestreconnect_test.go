package systest

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

// The kernel's own client outlives the daemon: a planned restart hands its
// connection over, and after kill -9 it gets a new one. Whoever writes to the
// device waits and sees no error.
func TestKernelClientReconnects(t *testing.T) {
	b := newGuestBed(t)
	at := func(disk string) string {
		return fmt.Sprintf("redoubt disk attach nbd://%s:%s/%s --device /dev/nbd1", guest.Host, b.port, disk)
	}
	attach := at("b")
	b.guest(attach)
	b.queue("nbd1", "io_timeout", func(v string) bool { return v == "2100" })
	b.guest("/sbin/mke2fs -q -t ext4 /dev/nbd1")
	b.mount("b", "nbd1")
	b.guest(b.numbers("b", "early"))
	b.guest(`(n=0; while [ ! -e /tmp/stop ]; do n=$((n+1)); seq $n $((n+2000)) | dd of=/mnt/b/f$((n%8)) conv=fsync 2>/dev/null || echo $n >>/tmp/failed; echo $n >/tmp/n.new; mv /tmp/n.new /tmp/n; done; touch /tmp/stopped) </dev/null >/dev/null 2>&1 &`)
	b.progress()

	b.must(b.site.Source.Signal(syscall.SIGHUP))
	b.progress()
	b.guest(attach + " --reconnect") // nothing is lost: nothing changes
	b.progress()
	b.must(b.site.Source.Signal(syscall.SIGSTOP))
	b.awaitStuckRequest(6)
	b.must(b.site.Source.Signal(syscall.SIGCONT))
	b.progress()
	for range 2 {
		b.site.Source.Kill()
		b.guest("sleep 2") // the writer runs into it
		b.must(b.site.Source.Start())
		b.serving()
		b.refuses(at("a")+" --reconnect", "another disk")
		b.guest(attach + " --reconnect")
		b.progress()
	}

	b.guest("touch /tmp/stop")
	for b.guest("ls /tmp | grep -c stopped || true") != "1\n" {
		b.guest("sleep 1")
	}
	b.guest(b.numbers("b", "late"))
	if failed := b.guest("cat /tmp/failed 2>/dev/null || true"); failed != "" {
		b.Errorf("writes failed: %s", strings.Fields(failed))
	}
	b.guest("umount /mnt/b && redoubt disk detach /dev/nbd1")
	b.powerCut()
	b.judgeDisk("b")
}

// A request that was lost in a crash of the daemon is sent again soon after the reconnect. One that
// only waits, for longer than the kernel's default timer, is sent once and keeps its connection.
func TestKernelClientResendsOnlyLostRequests(t *testing.T) {
	t.Run("stable", func(t *testing.T) {
		t.Parallel() // Each spends most of its time waiting.
		bootGuest(t).resendsOnlyLostRequests()
	})
	t.Run("backports", func(t *testing.T) {
		t.Parallel()
		kernel, err := exec.CommandContext(t.Context(), "bash", "../scripts/backports.sh", "linux-image-cloud-amd64").Output()
		if err != nil {
			t.Fatalf("cannot download the kernel: %v", err)
		}
		bootGuestKernel(t, strings.TrimSpace(string(kernel))).resendsOnlyLostRequests()
	})
}

func (b *guestBed) resendsOnlyLostRequests() {
	const (
		redoubt = "redoubt --server unix:/tmp/d/run/admin.sock "
		attach  = redoubt + "disk attach db root --device /dev/nbd7"
		detach  = "redoubt disk detach /dev/nbd7"
		reads   = 100 // far more than the server has workers, so it has to send most replies before it reads on
	)
	// The shell that runs a line ends with it, so each dd leaves its exit status in a file.
	dd := func(name, args string) {
		b.guest(fmt.Sprintf("(dd %s count=1; echo $? >/tmp/%s) </dev/null >/dev/null 2>&1 &", args, name))
	}
	await := func(name string) {
		b.Helper()
		b.guest(fmt.Sprintf("until [ -s /tmp/%[1]s ]; do sleep 0.1; done; grep -x 0 /tmp/%[1]s", name))
	}
	head := func() uint64 {
		var status adminv1.GetStatusResponse
		b.must(protojson.Unmarshal([]byte(b.guest(redoubt+"--json status 2>/dev/null || true")), &status))
		return status.Groups[0].GetHead().GetLsn()
	}
	b.installDaemon()
	// The daemon has no privileges, as on a node with packaging/target.conf.
	b.guest("mkdir -p /etc; echo redoubt:x:999:999::/:/bin/sh >>/etc/passwd; chown -R 999:999 /tmp/d")
	b.startDaemon("su redoubt")
	b.awaitDaemon(1)
	// An NBD timeout is kept, and does not outlast its attachment.
	b.guest(attach + " --io-timeout 90s")
	b.queue("nbd7", "io_timeout", func(v string) bool { return v == "90000" })
	b.guest(detach)
	b.guest(attach)
	b.queue("nbd7", "io_timeout", func(v string) bool { return v == "2100" })

	b.guest("dd if=/dev/nbd7 of=/dev/null count=1") // The first user waits for a scan of the partitions.

	// The replies to the reads and the write are each too large for an ordinary socket buffer.
	b.guest("echo 1024 >/sys/block/nbd7/queue/max_sectors_kb; dd if=/dev/urandom of=/tmp/data bs=1M count=1")
	before := head()
	b.guest("kill -STOP $(cat /tmp/pid)")
	b.guest(fmt.Sprintf("(seq %d | xargs -P 0 -I N dd if=/dev/nbd7 of=/dev/null bs=512k skip=4 count=1 iflag=direct; echo $? >/tmp/reads) </dev/null >/dev/null 2>&1 &", reads))
	b.guest(fmt.Sprintf("until [ $(awk '{print $1}' /sys/block/nbd7/inflight) = %d ]; do sleep 0.5; done", reads))
	dd("write", "if=/tmp/data of=/dev/nbd7 bs=1M oflag=direct")
	b.guest(fmt.Sprintf("sleep %d; kill -CONT $(cat /tmp/pid)", sized(200, 35)))
	await("write")
	await("reads")
	if records := head() - before; records != 1<<20/(256<<10) {
		b.Errorf("one write of 1 MiB became %d records", records)
	}
	if log := b.guest("dmesg"); strings.Contains(log, "timed out") || strings.Contains(log, "control failed") {
		b.Errorf("the kernel gave up the connection:\n%s", log)
	}

	b.guest("dmesg -c >/dev/null; kill -STOP $(cat /tmp/pid)")
	dd("lost", "if=/tmp/data of=/dev/nbd7 bs=4k seek=256 oflag=direct")
	b.awaitStuckRequest(2)
	b.guest("kill -9 $(cat /tmp/pid)")
	dd("late", "if=/tmp/data of=/dev/nbd7 bs=4k skip=1 seek=257 oflag=direct")
	b.awaitStuckRequest(6) // The timer also expires while the daemon is down.
	b.startDaemon("su redoubt")
	b.awaitDaemon(2)
	b.guest(attach + " --reconnect")
	back := time.Now()
	await("lost")
	b.Logf("the lost write ended %v after the reconnect", time.Since(back).Round(100*time.Millisecond))
	await("late")
	b.guest("(cat /tmp/data; head -c 8192 /tmp/data) | cmp -n 1056768 - /dev/nbd7")

	// With several connections, the short timer would end them.
	b.guest(detach)
	b.queue("nbd7", "io_timeout", func(v string) bool { return v == "30000" })
	b.guest("echo 2100 >/sys/block/nbd7/queue/io_timeout; " + attach + " --connections 2")
	b.queue("nbd7", "io_timeout", func(v string) bool { return v == "30000" })
	b.powerCut()
}

// awaitStuckRequest waits until the kernel reports a request that has waited for so many seconds.
func (b *guestBed) awaitStuckRequest(seconds int) {
	b.Helper()
	b.guest(fmt.Sprintf("until dmesg | grep -q 'Possible stuck request.*Runtime %d seconds'; do sleep 0.5; done", seconds))
}

// progress waits until the guest's writer has synced two more files.
func (b *guestBed) progress() {
	b.Helper()
	at := func() int {
		n, _ := strconv.Atoi(strings.TrimSpace(b.guest("cat /tmp/n 2>/dev/null || true")))
		return n
	}
	begun := time.Now()
	for first := at(); at() < first+2; b.guest("sleep 1") {
		if time.Since(begun) > 2*time.Minute {
			b.Fatalf("the guest's writer stands still at %d\n%s", at(), b.vm.Console())
		}
	}
	b.Logf("the writer goes on after %s", time.Since(begun).Round(time.Second))
}
