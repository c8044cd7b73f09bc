package source

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

// loopDevice shows a new file as a block device, until detach.
func loopDevice(t *testing.T, file string) (dev string, detach func()) {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("loop devices want root")
	}
	out, err := exec.Command("losetup", "--find", "--show", file).Output()
	if err != nil {
		t.Skip("no loop device: ", err)
	}
	dev = strings.TrimSpace(string(out))
	done := false
	detach = func() {
		if !done {
			done = true
			_ = exec.Command("losetup", "--detach", dev).Run()
		}
	}
	t.Cleanup(detach)
	return dev, detach
}

// Two devices that change names are not served as each other, and nothing is
// written to them; a device that has another name and is the same one is served.
func TestDevicesChangeNames(t *testing.T) {
	b := newLossBed(t)
	dir := t.TempDir()
	addDisk(t, &b.cfg, "logs", 1<<20)
	disks := b.cfg.Groups[0].Disks
	names := func(devs ...string) {
		t.Helper()
		for i, dev := range devs {
			disks[i].Path = filepath.Join(dir, "sd"+string(rune('a'+i)))
			_ = os.Remove(disks[i].Path)
			b.must(os.Symlink(dev, disks[i].Path))
		}
	}
	files := []string{disks[0].Path, disks[1].Path}
	one, detach := loopDevice(t, files[0])
	two, _ := loopDevice(t, files[1])
	names(one, two)
	b.live(b.write('a'))

	before, err := os.ReadFile(files[1])
	b.must(err)
	names(two, one)
	h, err := Open(b.cfg)
	if err == nil {
		h.Close()
	}
	hint := redoubt.Hint(err)
	if !errors.Is(err, redoubt.ErrState) || !strings.Contains(err.Error(), "which is disk logs") || !strings.Contains(hint, "by-id") {
		t.Fatalf("%v; hint: %s", err, hint)
	}
	if after, err := os.ReadFile(files[1]); err != nil || string(after) != string(before) {
		t.Errorf("the other disk was written to, %v", err)
	}

	detach()
	other := filepath.Join(dir, "taken")
	b.must(os.WriteFile(other, make([]byte, 1<<20), 0o600))
	fresh, _ := loopDevice(t, other) // most likely has the number that is free now
	one, _ = loopDevice(t, files[0])
	names(one, two)
	b.live(b.holds('a'))

	// Replaced on purpose: taken by the operator's word, and not believed to be equal.
	names(fresh, two)
	_, err = Open(b.cfg)
	_, word, ok := strings.Cut(redoubt.Hint(err), "touch ")
	if !ok {
		t.Fatalf("%v; hint: %s", err, redoubt.Hint(err))
	}
	b.goOn(word)
	for range 2 {
		b.live(func(g *Group) {
			if !g.Role().Replaced {
				t.Error("a new disk is taken for the old one")
			}
		})
	}
	names(one, two)
	if h, err := Open(b.cfg); err == nil {
		h.Close()
		t.Error("the word was good for more than once")
	}
}

// fakeSysfs makes folders as sysfs has them, of files by their path below it.
func fakeSysfs(t *testing.T, files map[string]string) (root string) {
	t.Helper()
	root = filepath.Join(t.TempDir(), "sys")
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// A device is known by the best that there is, which is what an earlier version has
// stored; by its place on the bus, however the kernel numbers it, if there is nothing better.
func TestDeviceNames(t *testing.T) {
	const slot = "devices/pci0000:00/0000:00:05.0/"
	root := fakeSysfs(t, map[string]string{
		slot + "virtio2/block/vdb/size": "8", slot + "virtio2/block/vdb/vdb1/partition": "1", slot + "virtio2/block/vdb/vdb1/start": "2048",
		slot + "virtio3/block/vdc/size":                                                     "8",
		"devices/pci0000:00/0000:00:06.0/virtio2/block/vdb/serial":                          "data",
		"devices/pci0000:00/0000:00:07.0/virtio4/host3/target3:0:1/3:0:1:2/block/sda/size":  "8",
		"devices/pci0000:00/0000:00:08.0/ata2/host1/target1:0:0/1:0:0:0/block/sdb/size":     "8",
		"devices/pci0000:00/0000:00:09.0/host4/target4:0:0/4:0:0:0/block/sdc/device/wwid":   "naa.5000c500 a",
		"devices/pci0000:00/0000:00:09.0/host4/target4:0:0/4:0:0:0/block/sdc/device/serial": "",
		"devices/virtual/block/zd0/size":                                                    "8",
		"devices/virtual/block/dm-3/dm/uuid":                                                "LVM-x",
	})
	for dir, want := range map[string]string{
		slot + "virtio2/block/vdb":                                                    "bus:pci0000:00/0000:00:05.0",
		slot + "virtio3/block/vdc":                                                    "bus:pci0000:00/0000:00:05.0",
		slot + "virtio2/block/vdb/vdb1":                                               "bus:pci0000:00/0000:00:05.0 partition 1 at 2048",
		"devices/pci0000:00/0000:00:06.0/virtio2/block/vdb":                           "serial:data, bus:pci0000:00/0000:00:06.0",
		"devices/pci0000:00/0000:00:07.0/virtio4/host3/target3:0:1/3:0:1:2/block/sda": "bus:pci0000:00/0000:00:07.0/0:1:2",
		"devices/pci0000:00/0000:00:08.0/ata2/host1/target1:0:0/1:0:0:0/block/sdb":    "",
		"devices/pci0000:00/0000:00:09.0/host4/target4:0:0/4:0:0:0/block/sdc":         "wwid:naa.5000c500 a, bus:pci0000:00/0000:00:09.0/0:0:0",
		"devices/virtual/block/zd0":                                                   "",
		"devices/virtual/block/dm-3":                                                  "dm:LVM-x",
	} {
		if got := strings.Join(namesIn(filepath.Join(root, dir)), ", "); got != want {
			t.Errorf("%s: %q, want %q", dir, got, want)
		}
	}
}

// A device that had no name when it was noted, or a less good one, is the same one.
func TestDeviceGetsABetterName(t *testing.T) {
	b := newLossBed(t)
	disk := &b.cfg.Groups[0].Disks[0]
	disk.Path, _ = loopDevice(t, disk.Path)
	b.live(b.write('a'))
	path := filepath.Join(b.cfg.groupDir("g"), identityFile)
	marks := func(change func(map[redoubt.DiskID]imageMark)) string {
		t.Helper()
		id, _, err := readIdentity(filepath.Dir(path))
		b.must(err)
		was := id.Images[1].Device
		change(id.Images)
		b.must(writeIdentity(path, id))
		return was
	}
	best := marks(func(m map[redoubt.DiskID]imageMark) { delete(m, 1) })
	b.live(func(g *Group) {
		b.holds('a')(g)
		if g.Role().Replaced {
			t.Error("the device is taken for another one")
		}
	})
	if got := marks(func(map[redoubt.DiskID]imageMark) {}); got != best || got == "" {
		t.Errorf("noted as %q, and then as %q", best, got)
	}
	marks(func(m map[redoubt.DiskID]imageMark) { m[1] = imageMark{Device: "serial:other"} })
	h, err := Open(b.cfg)
	if err == nil {
		h.Close()
	}
	if !errors.Is(err, redoubt.ErrState) {
		t.Errorf("another device: %v", err)
	}
}
