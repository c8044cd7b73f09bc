package freeze

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestRootUnderAnotherName(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a folder")
	}
	root, err := placeOf("/", 0)
	dir := t.TempDir()
	if here, hereErr := placeOf(dir, 0); err != nil || hereErr != nil || here.device != root.device {
		t.Skip("temporary files are not on the file system of /")
	}
	if out, err := exec.Command("mount", "--bind", dir, dir).CombinedOutput(); err != nil {
		t.Skipf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	if err := checkMount(dir, nil); err == nil || !strings.Contains(err.Error(), "is on the root file system") {
		t.Errorf("the file system of / would be frozen: %v", err)
	}
}

// TestSubvolumes: all subvolumes of Btrfs are frozen together, and a subvolume that
// is not mounted is no mount point, though each has a device number of its own.
func TestSubvolumes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a file system")
	}
	dir := t.TempDir()
	image, top, data := filepath.Join(dir, "image"), filepath.Join(dir, "top"), filepath.Join(dir, "data")
	for _, d := range []string{top, data} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 128<<20); err != nil {
		t.Fatal(err)
	}
	umount := func(at string) {
		t.Cleanup(func() {
			if out, err := exec.Command("umount", at).CombinedOutput(); err != nil {
				t.Errorf("umount: %v: %s", err, out)
			}
		})
	}
	run := func(name string, args ...string) {
		t.Helper()
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", name, err, out)
		}
	}
	run("mkfs.btrfs", "-q", image)
	run("mount", "-o", "loop", image, top)
	umount(top)
	run("btrfs", "subvolume", "create", filepath.Join(top, "data"))
	run("btrfs", "subvolume", "create", filepath.Join(top, "redoubt"))
	device, err := exec.Command("findmnt", "-no", "SOURCE", top).Output()
	if err != nil {
		t.Skip(err)
	}
	run("mount", "-o", "subvol=data", strings.TrimSpace(string(device)), data)
	umount(data)

	own := filepath.Join(top, "redoubt", "journal")
	if err := checkMount(data, []string{own}); err == nil || !strings.Contains(err.Error(), "is on this file system") {
		t.Errorf("the daemon's own file system would be frozen: %v", err)
	}
	if err := checkMount(data, []string{filepath.Join(dir, "journal")}); err != nil {
		t.Errorf("another file system: %v", err)
	}
	if err := checkMount(filepath.Join(top, "data"), nil); err == nil || !strings.Contains(err.Error(), "not a mount point") {
		t.Errorf("a subvolume that is not mounted: %v", err)
	}
}
