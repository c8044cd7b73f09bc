package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

func TestCutsOfLocalDisks(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		disks := localDisks(h)
		b := newBed(t, h, disks...)
		b.m.o.ScratchDir = filepath.Join(h.Dir, "missing", "scratch")
		defer syscall.Umask(syscall.Umask(0o077)) // as in redoubtd.service
		b.testRunning()
		b.testStopped(disks)

		open, err := b.m.Open(t.Context(), []string{"vdb"})
		b.must(err)
		if _, err := h.Try("start", b.vm); err == nil {
			t.Fatal("the VM has started on a disk that is open for writing")
		}
		raw, defined := disks[1].Path, h.Virsh("dumpxml", b.vm)
		if h.Command(t.Context(), "qemu-io", "-f", "raw", "-c", "write 0 512", raw).Run() == nil {
			t.Error("qemu-io has written to a disk that is open for writing")
		}
		h.Run("cp", raw, raw+".copy")
		h.DefineXML(strings.Replace(defined, raw, raw+".copy", 1))
		if open.Disk("vdb").Sync() == nil {
			t.Error("Sync has missed that the definition names another image")
		}
		h.DefineXML(defined)
		b.must(open.Disk("vdb").Sync())
		h.Run("mv", raw+".copy", raw)
		if open.Disk("vdb").Sync() == nil {
			t.Error("Sync has missed that the image was replaced")
		}
		b.must(open.Close())

		b.names = b.names[:1]
		c := b.cut("")
		b.wantData(c, block(8<<20), 99)
		b.wantUnchanged(b.finish(c), true)
		h.Run("qemu-io", "-c", "write 8M 4k", filepath.Join(h.Dir, "base"))
		b.wantUnchanged(c.ID(), false)

		indirect := fmt.Sprintf(`json:{"file":{"driver":"file","filename":%q}}`, filepath.Join(h.Dir, "base"))
		h.Run("qemu-img", "rebase", "-u", "-F", "qcow2", "-b", indirect, disks[0].Path)
		if _, err := b.m.Cut(t.Context(), "", b.names); !strings.Contains(fmt.Sprint(err), "not a plain path") {
			t.Error("a cut with a backing image that cannot be watched returned", err)
		}

		h.Virsh("undefine", b.vm)
		b.wantBusy()
		b.must(b.m.Forget(t.Context()))
	})
}

func TestCutsOfRBD(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		disk := virt.NewCeph(t, h).NewDisk("a", diskSize)
		b := newBed(t, h, disk)
		b.testRunning()
		b.testStopped([]virt.Disk{disk})
	})
}

func (b *bed) testRunning() {
	b.start()
	if _, err := b.m.Open(b.Context(), b.names); err == nil {
		b.Fatal("the disks of a running VM were opened")
	}
	b.write(block(0), 1)
	c := b.wantChanges(b.cut(""), false)
	b.write(block(0), 2)
	b.wantData(c, block(0), 1)
	first := b.finish(c)
	b.wantUnchanged(first, false)

	b.write(block(1<<20), 3)
	c = b.cut(first)
	b.write(block(2<<20), 4)
	b.wantData(c, block(0), 2)
	b.wantData(c, block(2<<20), 0)
	second := b.finish(b.wantChanges(c, true, block(0), block(1<<20)))

	// A caller that has crashed names the older cut again.
	third := b.finish(b.wantChanges(b.cut(first), true, block(0), block(1<<20), block(2<<20)))
	b.wantUnchanged(third, true)
	last := b.finish(b.wantChanges(b.cut(second), false))
	b.awaitClean()

	b.Virsh("destroy", b.vm)
	b.wantUnchanged(last, false)
	b.start()
	b.wantUnchanged(last, false)
	c = b.cut(last)
	if known, err := c.Disk(b.names[len(b.names)-1]).Changed(func(redoubt.Extent) {}); known || err != nil {
		b.Fatalf("the changes of a raw disk after a restart: %t, %v", known, err)
	}
	b.finish(c)
	b.Virsh("destroy", b.vm)
}

func (b *bed) testStopped(disks []virt.Disk) {
	c := b.wantChanges(b.cut(""), false)
	b.wantData(c, block(1<<20), 3)
	first := b.finish(c)
	b.m = New(b.m.o)
	if size, err := b.m.Size(b.Context(), "vda"); err != nil || size != diskSize {
		b.Fatalf("Size returned %d, %v", size, err)
	}
	b.wantUnchanged(first, true)

	c = b.wantChanges(b.cut(first), true)
	for _, k := range disks {
		b.Host.Run("qemu-io", "-f", k.Format, "-c", "write -P 5 0 4k", k.Source())
	}
	if c.Check() == nil {
		b.Fatal("Check has missed a write")
	}
	b.must(c.Close())
	b.wantUnchanged(first, false)

	// A second domain on the same disks stands for the VM on another host.
	c = b.wantChanges(b.cut(first), false)
	b.Define(virt.Domain{Name: "elsewhere", Disks: disks})
	b.Virsh("start", "elsewhere", "--paused")
	if c.Check() == nil {
		b.Fatal("Check has missed a start")
	}
	b.must(c.Close())
	for _, name := range b.names {
		_, cutErr := b.m.Cut(b.Context(), "", []string{name})
		if _, err := b.m.Open(b.Context(), []string{name}); err == nil || !errors.Is(cutErr, capture.ErrBusy) {
			b.Fatalf("%s is in use, but Open returned %v and Cut %v", name, err, cutErr)
		}
	}
	b.Virsh("destroy", "elsewhere")

	open, err := b.m.Open(b.Context(), b.names)
	b.must(err)
	for _, name := range b.names {
		d := open.Disk(name)
		b.must(errors.Join(d.WriteAt(bytes.Repeat([]byte{6}, 512), 512), d.Zero(block(1<<20), true), d.Sync()))
	}
	b.must(open.Close())
	for _, k := range disks {
		b.Host.Run("qemu-io", "-f", k.Format, "-c", "read -P 5 0 512", "-c", "read -P 6 512 512", "-c", "read -P 0 1M 4k", k.Source())
	}
}

func TestCutsGiveWay(t *testing.T) {
	virt.Require(t, "virtnbdbackup")
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize))
		b.start()

		t.Log("an internal snapshot waits for the cut, and a revert loses the changes")
		c := b.cut("")
		snapshot := h.Command(t.Context(), "virsh", "snapshot-create-as", b.vm, "inner")
		b.must(snapshot.Start())
		<-c.Yield()
		id := b.finish(c)
		b.must(snapshot.Wait())
		b.write(block(0), 1)
		id = b.finish(b.wantChanges(b.cut(id), true, block(0)))
		b.wantUnchanged(id, false) // one more cut removes the bitmap from before the snapshot
		id = b.finish(b.cut(id))
		h.Virsh("snapshot-revert", b.vm, "inner")
		b.wantUnchanged(id, false)
		id = b.finish(b.wantChanges(b.cut(id), false))
		h.Virsh("snapshot-delete", b.vm, "inner")

		t.Log("resize")
		h.Virsh("blockresize", b.vm, "vda", fmt.Sprint(2*diskSize, "B"))
		b.wantUnchanged(id, false)
		b.write(block(2*diskSize-4096), 1) // Zeros at the end would count as changed below the overlay.
		id = b.finish(b.wantChanges(b.cut(id), true, redoubt.Extent{Off: diskSize, Len: diskSize}))

		t.Log("an overlay comes and goes between two cuts, and another one stays for a cut")
		h.Virsh("snapshot-create-as", b.vm, "brief", "--disk-only", "--no-metadata")
		b.write(block(0), 2)
		b.wantUnchanged(id, false)
		h.Virsh("blockcommit", b.vm, "vda", "--active", "--wait")
		b.wantBusy()
		h.Virsh("blockjob", b.vm, "vda", "--pivot")
		id = b.finish(b.wantChanges(b.cut(id), true, redoubt.Extent{Len: 64 << 10}))
		h.Virsh("snapshot-create-as", b.vm, "outer", "--disk-only", "--no-metadata")
		id = b.finish(b.wantChanges(b.cut(id), true))
		h.Virsh("blockcommit", b.vm, "vda", "--active", "--pivot")

		t.Log("virtnbdbackup starts during a cut")
		for _, level := range []string{"full", "inc"} {
			b.write(block(0), 3)
			c = b.wantChanges(b.cut(id), true, block(0))
			h.Run("virtnbdbackup", "-d", b.vm, "-l", level, "-o", filepath.Join(h.Dir, "backup"))
			id = b.finish(c)
		}

		t.Log("another program aborts the cut, and begins a backup of its own")
		c = b.cut(id)
		h.Virsh("domjobabort", b.vm)
		h.Run("virtnbdbackup", "-d", b.vm, "-l", "copy", "--startonly", "-S", h.Dir, "-f", filepath.Join(h.Dir, "root/var/lib/libvirt/qemu/nbd"), "-o", filepath.Join(h.Dir, "copy"))
		if c.Check() == nil {
			t.Fatal("Check has missed the abort")
		}
		b.must(c.Close())
		b.wantBusy()
		b.must(b.m.Forget(t.Context()))
		h.Virsh("backup-dumpxml", b.vm)
		if nodes := b.nodes(); strings.Contains(nodes, bitmapPrefix) || !strings.Contains(nodes, "virtnbdbackup.1") {
			t.Fatal("Forget has left Redoubt's bitmaps, or removed others:", nodes)
		}
	})
}

// A QEMU that would crash must be refused. The disk is a volume, which no other test has.
func TestCutsWithAnIOThread(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		h.Virsh("pool-create-as", "pool", "dir", "--build", "--target", filepath.Join(h.Dir, "pool"))
		h.Virsh("vol-create-as", "pool", "a", "16M")
		b := newBed(t, h)
		b.DefineXML(strings.Replace(h.Virsh("dumpxml", b.vm), "<devices>", `<iothreads>1</iothreads><devices><disk type='volume'>
			<driver name='qemu' type='raw' iothread='1'/><source pool='pool' volume='a'/><target dev='vda' bus='virtio'/></disk>`, 1))
		b.names = []string{"vda"}
		b.finish(b.cut(""))
		predicted := b.m.CheckSupported(t.Context())
		h.Virsh("start", b.vm)
		h.Until("the firmware to use the disk", func() error {
			if stats := h.Virsh("domblkstat", b.vm, "vda"); strings.Contains(stats, "rd_req 0") {
				return errors.New(stats)
			}
			return nil
		})
		c, err := b.m.Cut(t.Context(), "", b.names)
		if err == nil {
			b.finish(c)
		}
		b.awaitClean()
		if (err == nil) != (predicted == nil) || err != nil && strings.HasSuffix(t.Name(), "backports") {
			t.Fatalf("CheckSupported returned %v, and Cut %v", predicted, err)
		}
	})
}

// The guest opens a channel during a cut, as its agent does when it boots. The cut must still end,
// and libvirt must notice the connection.
func TestCutsLoseNoChannelEvent(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBedWith(t, h, virt.Domain{Guest: true, Disks: []virt.Disk{h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize)},
			Devices: `<channel type='null'><target type='virtio' name='late'/></channel>`})
		h.Virsh("start", b.vm)
		h.AwaitGuest(b.vm)
		c := b.cut("")
		h.Shell(b.vm, `exec 3</dev/$(grep -l late /sys/class/virtio-ports/*/name | cut -d/ -f5); sleep 3600 >/dev/null 2>&1 &`)
		id := b.finish(c)
		b.awaitClean()
		h.Until("libvirt to notice the connection", func() error {
			if xml := h.Virsh("dumpxml", b.vm); !strings.Contains(xml, "name='late' state='connected'") {
				return errors.New(xml)
			}
			return nil
		})
		b.finish(b.wantChanges(b.cut(id), true))
	})
}

func TestCutGivesWayToAResize(t *testing.T) {
	onBothVersions(t, func(t *testing.T, h *virt.Host) {
		b := newBed(t, h, h.NewDisk("a", "qcow2", diskSize), h.NewDisk("b", "raw", diskSize))
		b.start()
		since := b.finish(b.cut(""))
		b.write(block(0), 1)
		before, err := b.m.inspect(t.Context(), b.names)
		b.must(err)
		h.Virsh("blockresize", b.vm, "vdb", "32M")
		if _, err := b.m.cutRunning(t.Context(), before, since); !errors.Is(err, errDisksChanged) {
			t.Fatalf("a cut with the old size returned %v", err)
		}
		b.awaitClean()
		c := b.cut(since)
		b.wantData(c, block(0), 1)
		b.finish(c)
	})
}
