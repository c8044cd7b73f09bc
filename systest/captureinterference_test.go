package systest

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func (b *captureBed) awaitHealthWith(text string) {
	b.Helper()
	b.wait(b.node.daemon, "health to mention "+text, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if h := g.GetHealth().String(); !strings.Contains(h, text) {
			return errors.New(h)
		}
		return nil
	})
}

// QEMU's record of changed blocks lacks what other programs do to a running VM's image.
func TestCaptureNoticesInterference(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	image := b.newImage("disk", "qcow2", bytes.Repeat([]byte("vda\n"), 1<<19))
	backing := filepath.Join(b.at.Dir, "disk.raw")
	overwrite := func() { b.at.Run("dd", "if=/dev/urandom", "of="+backing, "bs=4k", "count=1", "conv=notrunc,fsync") }
	accept := func() { _, _ = b.try(b.at, "verify", vmName, "--accept-damage") } // it fails while the sites differ
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.awaitLatestWith("vda")
	b.on(b.at, "verify", vmName)

	b.must(b.at.daemon.Stop(time.Minute))
	overwrite()
	b.startDaemon(b.at)
	b.awaitHealthWith(`"differs"`)
	b.awaitHealthWith("and then fail back") // instead of a repair, which is refused

	overwrite()
	b.awaitHealthWith("was written to by process")
	accept()

	b.at.Virsh("destroy", vmName)
	b.at.Run("touch", backing) // so that the disk is compared
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "bookmark", vmName, "restarted")
	b.awaitHealthWith("was copied as it is")
	accept()

	b.must(b.at.daemon.Stop(time.Minute))
	b.at.Run("cp", "-a", image.Path, image.Path+".new")
	b.must(os.Rename(image.Path+".new", image.Path))
	b.startDaemon(b.at)
	b.awaitHealthWith("replaced while the VM")
}

// A flat VMDK has its data in another file than the one that the definition names.
func TestCaptureFollowsAnExtentFile(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	image := virt.Disk{Path: filepath.Join(b.at.Dir, "disk.vmdk"), Format: "vmdk"}
	b.at.Run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", image.Path, "2M")
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.awaitLatestWith("vda")
	content := bytes.Repeat([]byte("new\n"), 1<<19)
	b.at.Run("dd", "if="+b.newImage("new", "raw", content).Path, "of="+filepath.Join(b.at.Dir, "disk-flat.vmdk"), "bs=1M", "conv=notrunc")
	b.at.Until("a point with the change", func() error {
		if points := b.points(); !bytes.Equal(b.readPoint(points[len(points)-1], "vda"), content) {
			return errors.New("the newest point has other content")
		}
		return nil
	})
}

func TestCaptureNoticesWritesDuringReverse(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	content := bytes.Repeat([]byte("vda\n"), 1<<19)
	image, expected := b.newImage("disk", "qcow2", content), b.newImage("expected", "raw", content)
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.awaitLatestWith("vda")
	b.on(b.node, "failover", "planned", vmName, "--no-machine")
	b.on(b.node, "failover", "commit", vmName)
	b.on(b.node, "reverse", vmName, "--wait")
	b.on(b.at, "verify", vmName)
	b.at.Run("dd", "if=/dev/urandom", "of="+filepath.Join(b.at.Dir, "disk.raw"), "bs=4k", "count=1", "conv=notrunc,fsync")
	b.at.Until("the repair of the disk", func() error {
		return exec.CommandContext(b.ctx, "qemu-img", "compare", "--force-share", image.Path, expected.Path).Run()
	})
}

// libvirt does not know of an overlay that was added through QEMU's monitor, so snapshots lack its data.
func TestCaptureNoticesDivertedDisks(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	image := b.newImage("disk", "qcow2", make([]byte, 1<<20))
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.awaitLatestWith("vda")
	b.on(b.at, "group", "pause", vmName)
	overlay := image.Path + ".overlay"
	b.at.Run("install", "-m", "666", "/dev/null", overlay)
	t.Log(b.at.Virsh("qemu-monitor-command", vmName, `{"execute": "blockdev-snapshot-sync", "arguments":
		{"node-name": "libvirt-1-format", "snapshot-node-name": "overlay", "snapshot-file": "`+overlay+`"}}`))
	b.on(b.at, "group", "resume", vmName)
	b.awaitHealthWith("was switched to")
}

func TestCaptureNoticesADamagedCopy(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	image := b.newImage("disk", "raw", make([]byte, 1<<20))
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.awaitLatestWith("vda")
	b.at.Run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", image.Path+"2.vmdk", "1M")
	extent := image.Path + "2-flat.vmdk"
	b.at.Run("chmod", "666", extent)
	b.administer("blockcopy", "vda", image.Path+"2.vmdk", "--format", "vmdk", "--reuse-external", "--transient-job", "--wait")
	_, _ = b.try(b.at, "bookmark", vmName, "copying", "--timeout", "20s") // even a postponed snapshot looks at the images
	writeThroughLoop(b.at.Host, extent)
	b.awaitHealthWith(extent)
}

func TestCaptureNoticesAWriteBeforeAPivot(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.awaitLatestWith("vda")
	destination := filepath.Join(b.at.Dir, "copy.raw")
	b.administer("blockcopy", "vda", destination, "--format", "raw", "--transient-job", "--wait")
	_, _ = b.try(b.at, "bookmark", vmName, "copying", "--timeout", "20s") // even a postponed snapshot looks at the images
	b.at.Run("dd", "if=/dev/urandom", "of="+destination, "bs=4k", "count=1", "conv=notrunc,fsync")
	b.administer("blockjob", "vda", "--pivot")
	b.awaitHealthWith(destination)
}

func TestCaptureNoticesADiscard(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	device := b.at.NewLoopDisk("disk", 1<<20)
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{device}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.on(b.at, "bookmark", vmName, "before")

	// A device has no timestamps, so only an unbroken watch spares it a verification.
	starts := strings.Count(b.at.daemon.LogTail(1000), "redoubtd is ready")
	b.must(b.at.daemon.Signal(reloadSignal))
	b.until(func() bool { return strings.Count(b.at.daemon.LogTail(1000), "redoubtd is ready") > starts })
	b.at.Until("a bookmark", func() error { _, err := b.try(b.at, "bookmark", vmName, "reloaded"); return err })
	if log := b.at.daemon.LogTail(1000); strings.Contains(log, "may have written") {
		t.Error("a reload has started a verification:", log)
	}
	for range 2 { // a check may come between the discard and the close
		b.at.Run("blkdiscard", "--force", device.Path)
	}
	b.awaitHealthWith("were discarded")
}

// restartUnverified restarts the VM of a paused group once a verification is due, and resumes the group.
func (b *captureBed) restartUnverified() {
	b.Helper()
	b.at.Until("the check of the images", func() error {
		if !strings.Contains(b.at.daemon.LogTail(100), "may have written") {
			return errors.New("nothing was logged")
		}
		return nil
	})
	b.at.Virsh("destroy", vmName)
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "group", "resume", vmName)
}

// The kernel names no author for this write, and the restart comes before a verification.
func TestCaptureDoubtsAnUnverifiedChange(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	device := b.at.NewLoopDisk("disk", 1<<20)
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{device}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1s")
	b.on(b.at, "bookmark", vmName, "before")
	b.on(b.at, "group", "pause", vmName)
	b.at.Run("blkdiscard", "--force", "--zeroout", device.Path)
	b.restartUnverified()
	b.awaitHealthWith("was copied as it is")
}

// QEMU reopens the image, and the next check finds the same chain as the last one.
func TestCaptureTrustsAShortLivedOverlay(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.at.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{b.newImage("disk", "raw", make([]byte, 1<<20))}})
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.on(b.at, "bookmark", vmName, "before")
	b.on(b.at, "group", "pause", vmName)
	b.must(b.at.daemon.Signal(syscall.SIGSTOP))
	b.at.Virsh("snapshot-create-as", vmName, "overlay", "--disk-only", "--no-metadata")
	b.at.Virsh("blockcommit", vmName, "vda", "--active", "--pivot", "--wait")
	b.must(b.at.daemon.Signal(syscall.SIGCONT))
	b.restartUnverified()
	b.on(b.at, "bookmark", vmName, "after")
	b.on(b.at, "verify", vmName) // it fails while there is a warning of damage
}

func TestCaptureWatchesWithoutLibvirt(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.on(b.at, "bookmark", vmName, "before")
	b.at.KillLibvirtd()
	defer b.at.StartLibvirtd()
	b.at.Run("dd", "if=/dev/urandom", "of="+b.images[1].Path, "bs=4k", "count=1", "conv=notrunc,fsync")
	b.awaitHealthWith("was written to by process")
}

func TestCaptureNoticesAnEarlierReplacement(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.at.Virsh("start", vmName, "--paused")
	b.must(os.Rename(b.at.NewDisk("other", "raw", 1<<20).Path, b.images[1].Path))
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--no-wait")
	b.awaitHealthWith(b.images[1].Path + " is not the file")
}

func TestCaptureNoticesDamageToAMergedImage(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	b.defineSmall(false)
	b.at.Virsh("start", vmName, "--paused")
	b.on(b.at, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	b.awaitLatestWith("vda")
	b.on(b.at, "group", "pause", vmName)
	backing := filepath.Join(b.at.Dir, "vda.raw")
	b.at.Run("dd", "if=/dev/urandom", "of="+backing, "bs=4k", "count=1", "conv=notrunc,fsync")
	b.administer("blockpull", "vda", "--wait")
	b.at.Run("rm", backing)
	b.awaitHealthWith("was written to by process")
}
