package sysfs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fakeSysfs changes to a directory with the given files. A text that starts with "../" makes a link.
func fakeSysfs(t *testing.T, files map[string]string) {
	t.Chdir(t.TempDir())
	for path, text := range files {
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if strings.HasPrefix(text, "../") {
			err = errors.Join(err, os.Symlink(text, path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(text+"\n"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestStackedDevices(t *testing.T) {
	fakeSysfs(t, map[string]string{
		"sda/sda2/partition": "2", "sda/sda2/holders/dm-0": "../../../dm-0", "sdb/size": "8",
		"dm-0/slaves/sda2": "../../sda/sda2", "dm-0/slaves/sdb": "../../sdb",
	})
	if got := Device("dm-0").Disks(); !slices.Equal(got, []Device{"sda", "sdb"}) {
		t.Errorf("the volume is on %v", got)
	}
	if got := Device("sda").Above(); !slices.Equal(got, []Device{"sda/sda2", "dm-0"}) {
		t.Errorf("above the disk are %v", got)
	}
}

func TestSectors(t *testing.T) {
	fakeSysfs(t, map[string]string{
		"new/stat":           "       1 2 3 4 5 6 70 8 9 10 11 12 13 140 15 16 17",
		"old/stat":           "1 2 3 4 5 6 70 8 9 10 11",
		"off/queue/iostats":  "0",
		"off/off1/partition": "1",
		"off/off1/stat":      "0 0 0 0 0 0 0 0 0 0 0 0 0 0 0",
		"dm/queue/iostats":   "0",
		"dm/stat":            "1 0 0 0 0 0 8 0 0 0 0 0 0 0 0",
	})
	for d, want := range map[Device]Sectors{"new": {70, 140, true}, "old": {70, 0, false}, "off/off1": {}, "dm": {8, 0, true}, "gone": {}} {
		if got := d.Sectors(); got != want {
			t.Errorf("%s: got %+v, want %+v", d, got, want)
		}
	}
}

func TestLoopsThatShareBytes(t *testing.T) {
	files := map[string]string{"loop0/loop0p1/partition": "1", "loop0/loop0p1/start": "4", "loop0/loop0p1/size": "4", "loop2/ro": "1"}
	for name, offset := range map[string]string{"loop0": "0", "loop1": "3584", "loop2": "0", "loop3": "8192"} {
		files[name+"/loop/backing_file"], files[name+"/loop/offset"], files[name+"/size"] = "/no/image", offset, "8"
	}
	fakeSysfs(t, files)
	loops := Loops{Device("loop2").Loop(), Device("loop0").Loop(), Device("loop1").Loop(), Device("loop3").Loop()}
	for d, want := range map[Device]string{"loop0": "/dev/loop1", "loop0/loop0p1": "/dev/loop1", "loop3": "", "sda": ""} {
		if got := loops.WritableSharing(d); got != want {
			t.Errorf("%s shares bytes with %q, want %q", d, got, want)
		}
	}
	if got, other := loops.WritableOver("/no/image"), loops.WritableOver("/no/other"); got != "/dev/loop0" || other != "" {
		t.Errorf("over the image is %q, and over another file %q", got, other)
	}
}

func TestMountsOfDevices(t *testing.T) {
	mounts := ParseMounts(`22 28 0:21 / /proc rw,relatime shared:12 - proc proc rw
40 28 7:5 / /mnt/my\040shop rw,relatime - ext4 /dev/loop5 rw
41 28 43:1 / /srv rw,relatime shared:3 master:2 - xfs /dev/nbd0p1 rw
42 28 43:1 /a /srv/a rw,relatime - xfs /dev/nbd0p1 rw
43 28 7:50 / /other rw - ext4 /dev/loop50 rw
44 28 0:50 / /nameless rw - tmpfs  rw
`)
	if got := mountPoints(mounts, []string{"/dev/loop5", "/dev/nbd0"}); !slices.Equal(got, []string{"/mnt/my shop", "/srv", "/srv/a"}) {
		t.Errorf("%q", got)
	}
	if got := mountPoints(mounts, nil); len(got) != 0 {
		t.Errorf("of no device: %q", got)
	}
	if got := mounts[len(mounts)-1]; got != (Mount{ID: "44", Parent: "28", Number: "0:50", Point: "/nameless", Root: "/", Type: "tmpfs", Options: "rw"}) {
		t.Errorf("without a source: %+v", got)
	}
}
