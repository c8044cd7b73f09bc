package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// follower keeps a copy of disk vda by reading only the changes that the cuts report.
type follower struct {
	*bed
	since  string
	copy   []byte
	writes byte
}

// change writes to a block that no earlier call has written.
func (f *follower) change() {
	f.writes++
	f.write(block(uint64(f.writes)<<17), f.writes)
}

// follow takes a cut. If it reports the changes, they must be few, and make the copy equal to the disk.
func (f *follower) follow(event string, wantKnown bool) {
	f.Helper()
	unchanged := f.m.Unchanged(f.Context(), f.since, f.names)
	c := f.cut(f.since)
	now, read := make([]byte, diskSize), uint64(0)
	f.must(c.Disk("vda").ReadAt(now, 0))
	if unchanged && !bytes.Equal(now, f.copy) {
		f.Errorf("after %s, the disk counts as unchanged", event)
	}
	known, err := c.Disk("vda").Changed(func(e redoubt.Extent) {
		data := now[e.Off:e.End()]
		if read += uint64(copy(f.copy[e.Off:], data)); e.End() == diskSize { // see withZeroTail
			read -= uint64(bytes.Count(data, []byte{0}))
		}
	})
	if f.must(err); known && !bytes.Equal(now, f.copy) {
		f.Errorf("after %s, changes are missing", event)
	}
	if known != wantKnown || read > diskSize/16 {
		f.Errorf("after %s, known is %t, and %d bytes have changed", event, known, read)
	}
	f.since, f.copy = f.finish(c), now
}

func (f *follower) virsh(command string, args ...string) {
	f.Helper()
	f.Virsh(append([]string{command, f.vm}, args...)...)
}

func (f *follower) addOverlay() {
	f.change()
	f.virsh("snapshot-create-as", fmt.Sprint("overlay", f.writes), "--disk-only", "--no-metadata")
	f.change()
}

func TestCutsContinueOnlyProvenBitmaps(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		disk, base := localDisks(h)[0], filepath.Join(h.Dir, "base")
		f := &follower{bed: newBed(t, h, disk)}
		stop := func() { f.change(); f.virsh("destroy") }
		commit := func() { f.change(); f.virsh("blockcommit", "vda", "--active", "--shallow", "--pivot"); f.change() }
		f.start()
		f.follow("the start", false)

		stop()
		f.start()
		f.change()
		f.follow("a restart", true)
		f.change()
		f.virsh("managedsave")
		f.follow("a managed save", true)
		f.virsh("start")
		f.virsh("resume")
		f.virsh("suspend")
		f.change()
		f.follow("a restore", true)

		f.addOverlay()
		f.follow("an external snapshot", true)
		commit()
		f.follow("a commit", true)
		f.addOverlay()
		f.addOverlay()
		f.follow("two external snapshots", true)
		commit()
		f.follow("the commit of one of them", true)
		f.addOverlay()
		f.virsh("blockpull", "vda", "--base", disk.Path, "--wait")
		commit()
		f.follow("a pull between a snapshot and a commit", true)

		stop()
		h.Run("cp", disk.Path, disk.Path+".old")
		h.Run("qemu-io", "-c", "write -P 201 15M 4k", disk.Path)
		f.follow("a shutdown and an offline write", true)
		h.Run("cp", disk.Path+".old", disk.Path)
		f.start()
		f.follow("the return of an older copy", true)

		stop()
		f.follow("a shutdown", true)
		f.must(os.RemoveAll(f.m.o.ScratchDir))
		f.start()
		f.follow("the loss of the ranges that were read", false)

		for _, stayOff := range []bool{false, true} {
			followOffOrOn := func(event string) {
				if stayOff {
					f.follow(event, false)
				}
				f.start()
				f.follow(event+" and a start", false)
			}
			f.write(block(12<<20), 203)
			f.follow("a write near the end", true)
			stop()
			h.Run("qemu-img", "resize", "--shrink", disk.Path, "10M")
			h.Run("qemu-img", "resize", disk.Path, fmt.Sprint(diskSize))
			h.Run("qemu-io", "-c", fmt.Sprintf("write -P 204 %d 512", diskSize-512), disk.Path) // as when a GPT is repaired
			if stayOff {
				f.follow("shrinking and enlarging", true)
			}
			f.start()
			f.follow("shrinking, enlarging and a start", true)

			stop()
			f.start() // so that the image has the bitmap
			f.change()
			h.KillQEMU(f.vm)
			h.Until("the end of QEMU", func() error { _, err := f.m.inspectStopped(t.Context(), nil); return err })
			followOffOrOn("a crash")

			stop()
			h.Run("qemu-io", "-c", fmt.Sprintf("write -P %d 14M 4k", f.writes), base)
			followOffOrOn("a write to the backing file")

			stop()
			h.Run("qemu-img", "snapshot", "-c", "inner", disk.Path)
			h.Run("qemu-io", "-c", "write -P 202 13M 4k", disk.Path)
			f.follow("an offline snapshot", true)
			_, err := f.m.Interference(t.Context(), f.names)
			f.must(err)
			h.Run("qemu-img", "snapshot", "-a", "inner", disk.Path)
			h.Run("qemu-img", "snapshot", "-d", "inner", disk.Path)
			followOffOrOn("an offline revert")
		}

		stop()
		f.must(f.m.ForgetStopped(t.Context()))
		if info := h.Run("qemu-img", "info", disk.Path); strings.Contains(info, bitmapPrefix) {
			t.Error("bitmaps are left:", info)
		}
	})
}

func TestReleasedCutIDs(t *testing.T) {
	if id := parseCutID("ABCDEFGH2345"); id.Bitmap != "ABCDEFGH2345" || len(id.Disks) > 0 {
		t.Errorf("the cut of a running VM is %v", id)
	}
	if id := parseCutID("vda=01&vdb=02"); id.Bitmap != "" || id.Disks["vdb"].Stamp != "02" {
		t.Errorf("the cut of a VM that is off is %v", id)
	}
}

// QEMU 7.2 does not load the images of a VM that arrives paused until it is resumed.
func TestCutsAfterAPausedMigration(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		other := virt.NewHostWith(t, virt.Options{Backports: strings.HasSuffix(t.Name(), "backports"), SharedLoopback: true})
		disk := h.NewDisk("a", "qcow2", diskSize)
		f := &follower{bed: newBed(t, h, disk)}
		f.must(os.Chmod(disk.Path, 0o666)) // the first host does not know that the file is shared, and takes it back
		f.virsh("start")
		f.write(block(diskSize-4096), 1) // Zeros at the end would count as changed.
		f.follow("the start", false)
		f.change()
		h.Migrate(f.vm, other, "--suspend")
		o := f.m.o
		o.Libvirt = libvirt.New(other.Socket)
		f.Host, f.m = other, New(o)
		if c, err := f.m.Cut(t.Context(), f.since, f.names); !errors.Is(err, capture.ErrBusy) {
			f.must(err)
			f.finish(f.wantChanges(c, true, block(1<<17)))
		}
		f.virsh("resume")
		f.change()
		f.follow("the migration", true)
	})
}
