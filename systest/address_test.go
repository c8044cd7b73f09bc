package systest

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

// runOnFirstNode fails the group over and commits that.
func (b *bed) runOnFirstNode() {
	b.Helper()
	n := b.site.Targets[0]
	b.must(b.site.Call(b.ctx, n, nil, "failover", "planned", groupName, "--node", n.Name))
	b.must(b.site.Call(b.ctx, n, nil, "failover", "commit", groupName))
}

// addressOn returns a production disk as "disk attach" finds it on a node.
func (b *bed) addressOn(n *site.Node, name string) *adminv1.Disk {
	b.Helper()
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	var r *adminv1.ListExportsResponse
	b.until(func() bool {
		r, _ = c.ListExports(b.ctx, &adminv1.ListExportsRequest{Group: groupName, Forwarded: true})
		return len(r.GetExports()) > 0
	})
	d := disk(b.T, r.Exports[0].Disks, name)
	if len(r.Exports) != 1 || !strings.HasPrefix(d.Socket, n.Dir) {
		b.Fatalf("%s lists %v", n.Name, r.Exports)
	}
	return d
}

func (b *bed) moveDisksTo(n *site.Node) {
	b.Helper()
	r := &adminv1.MoveProductionResponse{}
	b.must(b.site.Call(b.ctx, n, r, "failover", "move", groupName, "--to", n.Name))
	b.Logf("moved to %s with a pause of %v ms", n.Name, r.PausedMs)
}

// Neither fio nor qemu-io reconnects. Both run on every node, and fio verifies what it has written.
func TestClientsFollowProduction(t *testing.T) {
	b := newBedOf(t, site.Options{SiteFlush: true, Shared: true})
	tool(b, "fio", "--version")
	b.runOnFirstNode()
	nodes := b.site.Targets
	var idle []*qemuIO
	var stop atomic.Bool
	var load sync.WaitGroup
	defer load.Wait()
	defer stop.Store(true)
	for i, n := range nodes {
		idle = append(idle, b.qemuIO(b.addressOn(n, "b")))
		// Without --device, the command fails after it has found the disk, and before it uses the kernel.
		if err := b.site.Call(b.ctx, n, nil, "disk", "attach", groupName, "a", "--export", "failover", "--reconnect"); err == nil || !strings.Contains(err.Error(), "specify the NBD device") {
			t.Errorf("disk attach on %s: %v", n.Name, err)
		}
		uri := b.addressOn(n, "a").Uri
		load.Go(func() {
			for seed := 1; !stop.Load() && !t.Failed(); seed++ {
				out, err := exec.CommandContext(b.ctx, "fio", "--name=load", "--ioengine=nbd", "--uri="+uri, "--rw=randwrite", "--iodepth=8", "--fsync=16", "--rate_iops=100",
					"--size=1M", fmt.Sprintf("--offset=%dM", i), "--verify=pattern", fmt.Sprintf("--verify_pattern=%d%%o", seed), "--verify_state_save=0").CombinedOutput()
				if err != nil {
					t.Errorf("fio on %s: %v\n%s", n.Name, err, out)
				}
			}
		})
	}
	at := nodes[0]
	for i := 1; i <= sized(20, 5); i++ {
		at = nodes[i%len(nodes)]
		b.moveDisksTo(at)
		for j, q := range idle {
			b.addressOn(nodes[j], "b")
			if !q.writes() {
				t.Fatalf("after move %d, qemu-io on %s cannot write", i, nodes[j].Name)
			}
		}
	}
	stop.Store(true)
	load.Wait()
	for _, n := range nodes { // The package reads this table before it reloads a node.
		out, err := b.site.Run(b.ctx, "--socket", n.AdminSocket(), "disk", "list")
		if b.must(err); !regexp.MustCompile(`  b  .*  failover +\S+ +[1-9]`).MatchString(out) {
			t.Errorf("node %s does not list its client of disk b:\n%s", n.Name, out)
		}
	}

	host, err := pki.Load(filepath.Join(b.site.Source.Dir, "id"))
	b.must(err)
	if c, err := netmux.Dial(b.ctx, at.Addr, netmux.ProtoNBD, host); err == nil {
		c.Close()
		t.Error("a host may forward NBD clients")
	}

	back := &adminv1.FailbackResponse{}
	b.must(b.site.Call(b.ctx, at, back, "failback", groupName))
	if warned := strings.Join(back.Warnings, "\n"); !strings.Contains(warned, ") on node "+nodes[0].Name) {
		t.Errorf("the failback does not warn of qemu-io on %s: %q", nodes[0].Name, warned)
	}
	for j, q := range idle {
		if q.writes() {
			t.Errorf("after the failback, qemu-io on %s still writes", nodes[j].Name)
		}
	}
}

func TestForwardedClientOutlivesARestart(t *testing.T) {
	b := newBed(t)
	b.runOnFirstNode()
	q := b.qemuIO(b.addressOn(b.site.Targets[1], "a"))
	b.site.Targets[0].Kill()
	b.must(b.site.Targets[0].Start())
	if !q.writes() {
		t.Error("qemu-io cannot write")
	}
}

func TestTakeoverDisconnectsClientsOnAllNodes(t *testing.T) {
	b := newBedOf(t, site.Options{SiteFlush: true, Shared: true})
	b.runOnFirstNode()
	frozen := b.site.Targets[0]
	var old []*qemuIO
	for _, n := range b.site.Targets {
		old = append(old, b.qemuIO(b.addressOn(n, "a")))
	}
	b.until(func() bool {
		_, g, _ := b.site.Status(b.ctx, frozen)
		return g.GetProduction().GetStandby() != "" && g.GetRedundancy().GetDegradedSegments() == 0
	})
	b.must(frozen.Signal(syscall.SIGSTOP))
	b.until(func() bool {
		_, g, _ := b.site.Status(b.ctx, b.site.Targets[1])
		return g.GetProduction().GetTakenOver()
	})
	for _, i := range []int{1, 2, 0} {
		n := b.site.Targets[i]
		if n == frozen {
			b.must(n.Signal(syscall.SIGCONT))
		}
		if old[i].writes() {
			t.Errorf("the old client on %s still writes", n.Name)
		}
		if n == frozen { // Until it has learned of the takeover, it disconnects new clients, or serves them read-only.
			b.until(func() bool {
				return exec.CommandContext(b.ctx, "qemu-io", "-f", "raw", "-c", "write -P 7 0 4096", b.addressOn(n, "a").Uri).Run() == nil
			})
		} else if !b.qemuIO(b.addressOn(n, "a")).writes() {
			t.Errorf("a new client on %s cannot write", n.Name)
		}
	}
}

// A guest has a file system on one node's socket, which it reaches through a TCP port.
func TestKernelClientFollowsProduction(t *testing.T) {
	b := bootGuest(t)
	b.bed = newBed(t)
	b.runOnFirstNode()
	nodes := b.site.Targets
	socket := b.addressOn(nodes[0], "a").Socket
	l, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			if disks, err := net.Dial("unix", socket); err == nil {
				go runner.Splice(c, disks)
			}
		}
	}()
	attach := fmt.Sprintf("redoubt disk attach nbd://%s:%d/a --device /dev/nbd1", guest.Host, l.Addr().(*net.TCPAddr).Port)
	b.guest(attach + " && /sbin/mke2fs -F -q -t ext4 /dev/nbd1")
	b.mount("a", "nbd1")
	b.guest(`(n=0; until [ -e /tmp/stop ]; do n=$((n+1)); echo $n >>/mnt/a/count; sync; echo $n >/tmp/n.new; mv /tmp/n.new /tmp/n; done; touch /tmp/stopped) </dev/null >/dev/null 2>&1 &`)
	for i := 1; i <= sized(20, 5); i++ {
		b.moveDisksTo(nodes[i%len(nodes)])
		b.guest("echo >/mnt/a/moved && sync")
	}
	b.guest("touch /tmp/stop; until [ -e /tmp/stopped ]; do sleep 1; done")

	// The device is recognised by a node that now forwards it.
	nodes[0].Kill()
	b.must(nodes[0].Start())
	b.addressOn(nodes[0], "a")
	b.guest(attach + " --reconnect && umount /mnt/a")
	b.mount("a", "nbd1")
	b.guest("seq $(cat /tmp/n) | cmp - /mnt/a/count")
	b.powerCut()
}
