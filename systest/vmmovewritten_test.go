package systest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// Nothing mirrors the writes of other programs while the disks of a VM that is off are copied.
func TestMoveNoticesWritesDuringTheCopy(t *testing.T) {
	b := newHypervisorBed(t)
	m := b.newMoved(virt.Domain{Name: "written", Disks: []virt.Disk{b.usedDisk("written.raw", "raw")}})
	for i, way := range []string{"protect", "release"} {
		command := m.haltAt(way, "copying")
		for _, disk := range []string{m.storage()[0], m.models[0]} {
			b.home.Run("qemu-io", "-f", "raw", "-c", fmt.Sprintf("write -P %d 0 4k", i+1), disk)
		}
		if command.end(syscall.SIGCONT) == 0 || !strings.Contains(command.said.String(), "during the copy") {
			t.Fatalf("vm %s has missed the write: %s", way, &command.said)
		}
		m.move(way)
	}
}

func TestMoveNoticesDamagedImages(t *testing.T) {
	b := newHypervisorBed(t)
	m := b.newMoved(virt.Domain{Name: "damaged", Disks: []virt.Disk{b.usedDisk("damaged.raw", "raw")}})
	refused := func(way, step string, original bool) {
		t.Helper()
		old := m.images()
		command := m.haltAt(way, step)
		files := slices.DeleteFunc(m.images(), func(path string) bool { return slices.Contains(old, path) || !strings.Contains(path, "vda") })
		if original {
			files = []string{m.storage()[0], m.models[0]}
		}
		for _, file := range files {
			b.home.Run("dd", "if=/bin/sh", "of="+file, "bs=4k", "count=1", "conv=notrunc,fsync")
		}
		if command.end(syscall.SIGCONT) == 0 || !strings.Contains(command.said.String(), "during the copy") {
			t.Fatalf("vm %s has missed a write to %q at step %s: %s", way, files, step, &command.said)
		}
		m.on(m.home, m.line(way, "--cancel")...)
	}
	m.virsh("start", m.name)
	refused("protect", "copied", false)
	m.move("protect")
	refused("release", "copied", false)
	m.virsh("destroy", m.name)
	refused("release", "copying", false)
	m.move("release")
	m.virsh("start", m.name)
	refused("protect", "copied", true)
}

func TestMoveKeepsTheLastImage(t *testing.T) {
	m := newHypervisorBed(t).newMoved(virt.Domain{Name: "gone"})
	m.move("protect")
	m.move("release")
	m.must(os.Remove(m.storage()[0]))
	m.refuses("current image", m.line("release", "--delete-originals", "--yes")...)
	m.holds(0, m.status().Originals[0])
}

func TestMoveRefusesOutdatedOriginals(t *testing.T) {
	b := newHypervisorBed(t)
	disks := []virt.Disk{b.usedDisk("first.raw", "raw")}
	m := b.newMoved(virt.Domain{Name: "first", Disks: disks})
	outdated := m.virsh("dumpxml", m.name)
	m.move("protect")
	twin := b.newMoved(virt.Domain{Name: "twin", Disks: disks})
	twin.refuses("out of date", twin.line("protect")...)

	m.move("release")
	current := m.virsh("dumpxml", m.name)
	m.home.DefineXML(outdated)
	m.refuses("out of date", m.line("protect")...)
	m.home.DefineXML(current)
	m.on(m.home, "vm", "protect", m.name, "--capture", "snapshot", "--group", "second")
	m.home.DefineXML(outdated)
	if _, err := m.home.Try("start", m.name); err == nil || !strings.Contains(err.Error(), "out of date") {
		t.Fatalf("the start on the original: %v", err)
	}
	m.home.Run("touch", disks[0].Path)
	m.virsh("start", m.name)
	m.home.Until("the warning", func() error {
		out, _ := m.typed(m.home, "status", "second").CombinedOutput() // it fails while health is Critical
		if !strings.Contains(string(out), "out of date") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	m.on(m.home, "vm", "protect", m.name, "--forget-originals")
}

// writeThroughLoop leaves no loop device behind, and the kernel names no process as the writer.
func writeThroughLoop(h *virt.Host, path string) {
	loop := strings.TrimSpace(h.Run("losetup", "--find", "--show", path))
	defer h.Run("losetup", "--detach", loop)
	h.Run("dd", "if=/dev/urandom", "of="+loop, "bs=4k", "count=1", "conv=fsync")
}

func TestMoveNoticesAWriteToAnExtent(t *testing.T) {
	b := newHypervisorBed(t)
	disk := b.home.NewDisk("split.vmdk", "vmdk", 1<<20)
	b.home.Run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=monolithicFlat", disk.Path, "1M")
	extent := strings.TrimSuffix(disk.Path, ".vmdk") + "-flat.vmdk"
	b.home.Run("chmod", "666", extent)
	m := b.newMoved(virt.Domain{Name: "split", Disks: []virt.Disk{disk}})
	m.virsh("start", m.name, "--paused")
	command := m.haltAt("protect", "copied")
	writeThroughLoop(b.home, extent)
	if command.end(syscall.SIGCONT) == 0 || !strings.Contains(command.said.String(), "during the copy") {
		t.Fatalf("vm protect has missed the write: %s", &command.said)
	}
	m.virsh("destroy", m.name)
	b.home.Run("cp", extent, m.models[0])
	m.move("protect") // libvirt misreads this disk's size while the VM is off
}
