package systest

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestCaptureFollowsTheChanges(t *testing.T) { followTheChanges(t, virt.Options{}) }

func TestCaptureFollowsTheChangesWithBackports(t *testing.T) {
	followTheChanges(t, virt.Options{Backports: true})
}

// followTheChanges counts what the administration of a VM on qcow2 makes Redoubt read.
func followTheChanges(t *testing.T, o virt.Options) {
	b := newCaptureBed(t, 2, o)
	b.protectWithData("qcow2", "qcow2")
	// No cut comes between the change and the event, so the change is only in the bitmap that must survive.
	b.on(b.at, "group", "set", vmName, "capture.interval=1h")
	count := func(event string, do func()) {
		t.Helper()
		b.changeData()
		do()
		b.at.Until("a point after "+event, func() error { _, err := b.try(b.at, "bookmark", vmName, "after"); return err })
		b.readOnlyChanges(event)
	}
	before := b.data[0].read()
	count("a restart", func() {
		b.shutDown()
		b.at.Virsh("start", vmName)
		b.runsAt(b.at)
	})
	count("a migration", func() {
		b.at.Migrate(vmName, b.otherHost().Host, "--persistent")
		b.runsOn(b.otherHost())
	})
	b.capturedBy(b.at)
	count("an external snapshot and its commit", func() {
		b.administer("snapshot-create-as", "overlay", "--disk-only", "--no-metadata")
		b.on(b.at, "bookmark", vmName, "overlay")
		b.administer("blockcommit", "vdc", "--active", "--pivot")
	})
	if all := b.data[0].read() - before; all > 2*readLimit {
		t.Errorf("%d MiB were read in all, so a full read has followed one of the points", all>>20)
	}
}

// The next point is right after changes that no bitmap records, and Redoubt's bitmaps prevent no revert.
func TestCaptureAfterUntrackedChanges(t *testing.T) {
	b := newCaptureBed(t, 1, virt.Options{})
	h, content := b.at, make([]byte, 1<<20)
	image := b.newImage("vda", "qcow2", content)
	h.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{image}})
	start := func() { h.Virsh("start", vmName, "--paused") }
	start()
	b.on(h, "vm", "protect", vmName, "--capture", "snapshot", "--interval", "1h")
	write := func(block int) string {
		copy(content[block*4096:], bytes.Repeat([]byte{0xcd}, 4096)) // the default pattern of qemu-io
		return fmt.Sprintf("write -f %d 4k", block*4096)
	}
	guestWrites := func(block int) {
		h.Virsh("qemu-monitor-command", vmName, "--hmp", `qemu-io -d virtio-disk0/virtio-backend "`+write(block)+`"`)
	}
	check := func(event string) {
		t.Helper()
		b.on(h, "bookmark", vmName, "after")
		if points := b.points(); !bytes.Equal(b.readPoint(points[len(points)-1], "vda"), content) {
			t.Fatal("the newest point is wrong after", event)
		}
	}

	h.Virsh("destroy", vmName)
	h.Run("qemu-io", "-c", write(1), image.Path)
	start()
	check("an offline write")

	guestWrites(2)
	h.KillQEMU(vmName)
	h.Until("the end of QEMU", func() error {
		if state := h.Virsh("domstate", vmName); state != "shut off" {
			return errors.New(state)
		}
		return nil
	})
	start()
	check("a crash")

	h.daemon.Kill() // which leaves it to the hook to remove the bitmaps
	h.Virsh("snapshot-create-as", vmName, "inner")
	h.Virsh("snapshot-revert", vmName, "inner")
	b.startDaemon(h)
	before := bytes.Clone(content)
	guestWrites(3)
	check("an internal snapshot")
	b.administer("snapshot-revert", "inner")
	content = before
	check("a revert")
}
