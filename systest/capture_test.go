package systest

import (
	"bytes"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

var capturePoints = flag.Int("capture.points", 5, "points for each kind of storage in TestCapturePoints")

// withEachLibvirt runs a test with the installed libvirt, and with that of Debian's backports.
func withEachLibvirt(t *testing.T, test func(*testing.T, virt.Options)) {
	t.Run("installed", func(t *testing.T) { test(t, virt.Options{}) })
	t.Run("backports", func(t *testing.T) { test(t, virt.Options{Backports: true}) })
}

// Every point is a prefix of the guest's writes to two disks, and nothing between two cuts is a point.
func TestCapturePoints(t *testing.T) {
	withEachLibvirt(t, func(t *testing.T, o virt.Options) {
		for _, kind := range []string{"qcow2", "raw", "rbd"} {
			t.Run(kind, func(t *testing.T) {
				t.Parallel()
				b := newCaptureBed(t, 1, o)
				b.boot(kind, kind)
				b.protect()
				b.checkMorePoints(*capturePoints)
				b.onlyCutsOpen()
				t.Logf("%s: %d points are right; longest stall %s", strings.TrimSpace(b.at.Run("libvirtd", "--version")), b.checked, b.longestStall())
			})
		}
	})
}

// checkMorePoints checks at least n further points that differ from each other.
func (b *captureBed) checkMorePoints(n int) {
	b.Helper()
	for want := b.checked + n; b.checked < want; {
		// Asking the emulated guest costs more than a cut, so several points are checked at a time.
		time.Sleep(time.Duration(min(want-b.checked-1, 10)) * time.Second)
		b.runsOn(b.at)
		b.awaitPoint()
	}
}

// onlyCutsOpen checks that every position between the last few points is refused.
func (b *captureBed) onlyCutsOpen() {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	points, refused := b.points(), 0
	for i := max(1, len(points)-5); i < len(points); i++ {
		at := pointPosition(points[i])
		resolve := func() error {
			_, err := c.ResolvePoint(b.ctx, &adminv1.ResolvePointRequest{Group: vmName, Point: at.String()})
			return err
		}
		b.must(resolve())
		for at.LSN--; at.LSN > pointPosition(points[i-1]).LSN; at.LSN-- {
			if resolve() == nil {
				b.Fatalf("%s lies between two cuts, and is offered as a point", at)
			}
			if refused++; refused > 1 {
				continue
			}
			if _, err := b.try(b.node, "failover", "test", vmName, "--no-machine", "--at", at.String()); err == nil {
				b.Fatalf("%s lies between two cuts, and a test failover opens it", at)
			}
		}
	}
	if refused == 0 {
		b.Fatal("there is no position between the listed points")
	}
}

func TestCaptureLifeCycle(t *testing.T) { captureLifeCycle(t, virt.Options{}, "qcow2", "rbd") }

func TestCaptureLifeCycleWithBackports(t *testing.T) {
	captureLifeCycle(t, virt.Options{Backports: true}, "rbd", "raw")
}

// captureLifeCycle takes a VM through each kind of failover and back into its own storage.
func captureLifeCycle(t *testing.T, o virt.Options, vda, vdb string) {
	b := newCaptureBed(t, 1, o)
	b.on(b.node, "safeguards", "set", "--delay", "0s") // or the branch would outlast the test
	home := b.at
	b.boot(vda, vdb)
	definition := home.Virsh("dumpxml", vmName, "--inactive")
	b.protect()
	b.checkMorePoints(2)
	b.onlyCutsOpen()

	b.on(b.node, "failover", "test", vmName)
	if test := b.node.Running()[0]; b.node.Acknowledged(test, 0).N <= b.acked.N {
		t.Fatalf("%s has not started from the newest point", test)
	}
	b.on(b.node, "failover", "cleanup", vmName)
	b.on(home, "bookmark", vmName, "frozen", "--app")
	b.runsOn(home)
	b.stillProtected("a test failover and an application-consistent bookmark")

	b.on(b.node, "failover", "planned", vmName)
	b.startsNowhere()
	b.movedTo(b.node)
	b.failBack(home)

	t.Log("unplanned failover, while the original runs on without its daemon")
	chosen, kept := b.newest, len(b.entries)
	home.daemon.Kill()
	b.runsOn(home)
	lost := b.acked
	b.rewind()
	b.on(b.node, "failover", "unplanned", vmName, "--at", pointPosition(chosen).String())
	b.startDaemon(home)
	b.startsNowhere()
	abandoned := b.checkDisks("the stopped original", b.readImage(b.images[0]), b.readImage(b.images[1]))
	b.runsAt(b.node)
	b.failBack(home)
	if b.entries[kept].Boot == lost.Boot || b.entries[kept-1].Boot != lost.Boot {
		t.Fatal("the VM has not started from the chosen point")
	}
	b.checkAndDropBranch(len(abandoned), lost)
	b.on(home, "verify", vmName)

	b.on(home, "vm", "release", vmName)
	if nodes := home.Virsh("qemu-monitor-command", vmName, `{"execute":"query-named-block-nodes"}`); strings.Contains(nodes, "dirty-bitmaps") {
		t.Errorf("a bitmap is left after the release: %s", nodes)
	}
	if now := home.Virsh("dumpxml", vmName, "--inactive"); now != definition {
		t.Errorf("the definition has changed from\n%s\nto\n%s", definition, now)
	}
	b.runsOn(home)
	b.shutDown()
	if entries := b.checkDisks("the released VM", b.readImage(b.images[0]), b.readImage(b.images[1])); !hasEntry(entries, b.acked) {
		t.Errorf("the VM's own disks lack %+v", b.acked)
	}
	home.Virsh("start", vmName, "--paused")
}

// checkAndDropBranch checks that the host's branch has the disks as they were before the failback.
func (b *captureBed) checkAndDropBranch(want int, lost ledger.Entry) {
	b.Helper()
	r := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, b.node.daemon, r, "branch", "list", vmName))
	for _, branch := range r.Branches {
		if branch.KeptBy == "history" {
			continue
		}
		read := func(disk string) []byte {
			return b.readDisk(&adminv1.ReadPointRequest{Group: vmName, Disk: disk, Branch: branch.Id})
		}
		if got := b.checkDisks("branch "+branch.Id, read("vda"), read("vdb")); len(got) != want || !hasEntry(got, lost) {
			b.Fatalf("branch %s has %d entries; the original had %d", branch.Id, len(got), want)
		}
		b.on(b.node, "branch", "remove", vmName, branch.Id)
		return
	}
	b.Fatalf("the host keeps no branch of the overwritten blocks: %v", r)
}

// What an administrator does to a VM keeps working, and causes neither a wrong point nor a full copy.
func TestCaptureSurvivesAdministration(t *testing.T) {
	withEachLibvirt(t, func(t *testing.T, o virt.Options) {
		t.Run("internal-snapshot", func(t *testing.T) { revertSnapshot(newCaptureBed(t, 1, o)) })
		t.Run("disks", func(t *testing.T) { administerDisks(newCaptureBed(t, 1, o)) })
	})
}

func revertSnapshot(b *captureBed) {
	b.boot("qcow2", "qcow2")
	b.protect()
	b.at.Virsh("snapshot-create-as", vmName, "before")
	b.runsOn(b.at)
	b.stillProtected("an internal snapshot")
	// The guest would repeat the same entries after the revert, so the ballast shows the difference.
	original := b.ballast[0]
	b.writeBallast(ledger.Size)
	b.checkMorePoints(3)
	b.rewind()
	b.changeBallast(0, ledger.Size, original)
	b.administer("snapshot-revert", "before")
	b.runsOn(b.at)
	b.stillProtected("the revert")
	b.at.Virsh("snapshot-delete", vmName, "before")
	b.runsOn(b.at)
	b.stillProtected("the snapshot's deletion")
}

// writeBallast has the guest write one block of vda.
func (b *captureBed) writeBallast(off int) {
	b.changeBallast(0, off, bytes.Repeat([]byte("y\n"), 2048))
	b.at.Shell(vmName, fmt.Sprintf("yes | dd of=/dev/vda bs=4096 count=1 seek=%d iflag=fullblock conv=fsync", off/4096))
}

// awaitDisk checks points until the newest one has a disk, or no longer has it.
func (b *captureBed) awaitDisk(name string, want bool) {
	b.Helper()
	c := b.dialNode()
	defer c.Close()
	b.at.Until("the change of disk "+name, func() error {
		b.checkMorePoints(1)
		r, err := c.ResolvePoint(b.ctx, &adminv1.ResolvePointRequest{Group: vmName, Point: pointPosition(b.newest).String()})
		if b.must(err); slices.ContainsFunc(r.Disks, func(d *adminv1.PointDisk) bool { return d.Name == name }) != want {
			return fmt.Errorf("the newest point has %v", r.Disks)
		}
		return nil
	})
}

// refusedDuringACut lists the virsh commands that do not wait for an open cut, and so need a pause.
var refusedDuringACut = []string{"blockcommit", "blockcopy", "blockpull", "blockresize", "detach-disk", "snapshot-revert"}

// administer runs a virsh command on the VM as the manual says.
func (b *captureBed) administer(command string, args ...string) {
	b.Helper()
	if slices.Contains(refusedDuringACut, command) {
		b.on(b.at, "group", "pause", vmName)
		defer b.on(b.at, "group", "resume", vmName)
	}
	b.at.Virsh(append([]string{command, vmName}, args...)...)
}

func administerDisks(b *captureBed) {
	b.boot("qcow2", "raw")
	b.protect()
	virsh := func(command string, args ...string) {
		b.Helper()
		b.administer(command, args...)
		b.runsOn(b.at)
		b.stillProtected(command)
	}
	virsh("snapshot-create-as", "overlay", "--disk-only", "--no-metadata")
	for _, disk := range capturedDisks {
		virsh("blockcommit", disk, "--active", "--shallow", "--pivot")
	}
	b.changeBallast(0, capturedSize, make([]byte, 1<<20))
	virsh("blockresize", "vda", fmt.Sprint(capturedSize+1<<20, "B"))
	b.writeBallast(capturedSize)
	b.stillProtected("a write behind the old end")
	plugged := bytes.Repeat([]byte("vdc\n"), 1<<19)
	virsh("attach-disk", b.newImage("vdc", "raw", plugged).Path, "vdc", "--persistent")
	b.awaitDisk("vdc", true)
	if !bytes.Equal(b.readPoint(b.newest, "vdc"), plugged) {
		b.Fatal("the point has wrong data on the hot-plugged disk")
	}
	virsh("detach-disk", "vdc", "--persistent")
	b.awaitDisk("vdc", false)

	b.shutDown()
	b.at.Virsh("start", vmName)
	b.runsAt(b.at)
	b.stillProtected("a cold start")

	b.shutDown()
	changeOffline := func(disk int, fill byte) {
		b.changeBallast(disk, ledger.Size, bytes.Repeat([]byte{fill}, 4096))
		b.at.Run("qemu-io", "-f", b.images[disk].Format, "-c", fmt.Sprintf("write -P %d %d 4k", fill, ledger.Size), b.images[disk].Source())
	}
	for disk, name := range capturedDisks {
		changeOffline(disk, 1)
		b.stillProtected("an offline change of " + name)
	}
	b.at.daemon.Kill()
	changeOffline(1, 2)
	b.at.Virsh("start", vmName)
	b.runsAt(b.at)
	b.startDaemon(b.at)
	b.stillProtected("an offline change and a start without the daemon")
}
