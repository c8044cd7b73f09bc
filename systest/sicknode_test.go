package systest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// A node is down for longer than the standby can keep the writes. Later it is down only briefly, and
// the serving node dies for good before that is repaired.
func TestProductionOutlastsMissingShards(t *testing.T) {
	b := newProductionBed(t, site.Options{})
	b.site.Source.Kill()
	b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
	status := func(n *site.Node) *adminv1.Group {
		return b.wait(n, "its status", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	}
	killThird := func() (standby, third *site.Node) {
		standby = b.awaitStandby()
		for _, n := range b.otherNodes() {
			if n != standby {
				third = n
			}
		}
		third.Kill()
		return standby, third
	}

	standby, third := killThird()
	c, data := b.connect(b.prod), bytes.Repeat([]byte("x"), 4<<20)
	for range 75 {
		b.must(c.WriteAt(data, 0))
		b.must(c.Sync())
	}
	b.healthSays(standby, "no-standby", "could not keep them")
	b.refusal(standby, "cannot be read without node "+b.prod.Name, "failover", "move", groupName)
	b.must(third.Start())
	b.until(func() bool { return !hasReason(status(standby), "no-standby") })

	standby, third = killThird()
	b.startWriters(b.prod)
	b.until(func() bool { return status(standby).GetRedundancy().GetDegradedSegments() > 2 })
	dead := b.prod
	dead.Kill()
	b.must(third.Start())
	b.checkWrites(b.awaitTakeover(standby), false)

	b.add(standby)
	b.refused(standby, "--accept-loss", "node", "remove", dead.Name, "--force")
	b.until(func() bool { // on a busy machine, other nodes may seem to be down for a moment
		return b.site.Call(b.ctx, standby, nil, "node", "remove", dead.Name, "--force", "--accept-loss") == nil
	})
	b.checkWrites(b.connect(third), false)
}

// hang makes all writes to a mounted file system wait until the test ends.
func (b *bed) hang(mount string) {
	b.Helper()
	tool(b, "fsfreeze", "--freeze", mount)
	b.Cleanup(func() { b.must(exec.Command("fsfreeze", "--unfreeze", mount).Run()) })
}

func TestProductionLeavesAHungLeader(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skip(err)
	}
	b := newBedOf(t, site.Options{SiteFlush: true})
	last := b.safe()
	for _, n := range b.site.Targets {
		b.onOwnDisk(n)
		b.must(n.Start())
		b.healthIs(n, "Normal", "")
	}
	var hung *site.Node
	b.wait(b.site.Targets[0], "a leader", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) (err error) {
		hung, err = b.site.Node(leader(st))
		return err
	})
	b.failover(hung, last)
	p := &productionBed{abroad: &abroad{bed: b, prod: hung}}
	standby := p.awaitStandby()
	p.startWriters(hung)

	b.ends = "the disk has not responded"
	b.hang(filepath.Join(hung.Dir, "data"))
	p.checkWrites(p.awaitTakeover(standby), false)
	for _, w := range p.writers {
		<-w.done // The hung node must not keep its clients waiting for ever.
	}
	p.startWriters(p.prod)
	p.stopWriters()
}

func TestReloadBesideAHungArchive(t *testing.T) {
	if err := site.CanMount(); err != nil {
		t.Skip(err)
	}
	b := oneNodeBed(t)
	n, share := b.site.Targets[0], filepath.Join(b.site.Targets[0].Dir, "share")
	b.must(os.Mkdir(share, 0o700))
	tool(b, "mke2fs", "-q", "-F", "-t", "ext4", share+".img", "200M")
	tool(b, "mount", "-o", "loop", share+".img", share)
	b.Cleanup(func() { b.must(syscall.Unmount(share, syscall.MNT_DETACH)) })
	b.must(os.Mkdir(share+"/archive", 0o700))
	b.safe()
	b.must(b.site.Call(b.ctx, n, nil, "key", "verify", "--key", b.site.RecoveryKey()))
	b.must(b.site.Call(b.ctx, n, nil, "archive", "setup", "--bucket", share+"/archive"))

	b.hang(share)
	b.must(b.site.Call(b.ctx, n, nil, "archive", "now", groupName, "--keep", "3d"))
	b.until(func() bool { return waitsForFrozenFileSystem(n.Pid()) })
	starts := func() int { return strings.Count(n.LogTail(1000), "redoubtd is ready") }
	before := starts()
	b.must(n.Signal(reloadSignal))
	b.until(func() bool { b.must(n.Check()); return starts() > before })
	b.change(10)
	b.judgePoint(n, b.safe())
}

// waitsForFrozenFileSystem reports whether a thread of the process, or of a child, does.
func waitsForFrozenFileSystem(pid any) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%v/task/*", pid))
	return slices.ContainsFunc(threads, func(thread string) bool {
		function, _ := os.ReadFile(thread + "/wchan")
		children, _ := os.ReadFile(thread + "/children")
		return bytes.HasPrefix(function, []byte("percpu_rwsem_wait")) ||
			slices.ContainsFunc(strings.Fields(string(children)), func(child string) bool { return waitsForFrozenFileSystem(child) })
	})
}

func TestNodeOutlastsALackOfDescriptors(t *testing.T) {
	b := newBed(t)
	b.change(50)
	b.safe()
	_, g, err := b.site.Status(b.ctx, b.site.Targets[0])
	b.must(err)
	n, err := b.site.Node(g.GetOwner())
	b.must(err)
	witness := b.site.Targets[(slices.Index(b.site.Targets, n)+1)%3]

	normal := b.limitDescriptors(n, 3)
	b.healthSays(witness, "exhausted", "run out of file descriptors")
	b.change(50)
	b.safe()
	status, _, err := b.site.Status(b.ctx, witness)
	if b.must(err); strings.Contains(status.String(), "delete") {
		t.Errorf("a hint advises a deletion: %v", status)
	}
	b.limitDescriptors(n, normal)
	b.healthIs(n, "Normal", "")
	last := b.safe()

	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid()))
	b.must(err)
	b.limitDescriptors(n, uint64(len(open))+6) // A failover opens about twice as many.
	b.failover(n, last)
}

func TestProductionLeavesAnExhaustedNode(t *testing.T) {
	b := newProductionBed(t, site.Options{})
	standby := b.awaitStandby()
	b.startWriters(b.prod)
	b.limitDescriptors(b.prod, 3)
	b.checkWrites(b.awaitTakeover(standby), false)
}

// limitDescriptors changes the limit of a running daemon, and returns the old one.
func (b *bed) limitDescriptors(n *site.Node, descriptors uint64) uint64 {
	var old unix.Rlimit
	b.must(unix.Prlimit(n.Pid(), unix.RLIMIT_NOFILE, nil, &old))
	b.must(unix.Prlimit(n.Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: descriptors, Max: old.Max}, nil))
	return old.Cur
}
