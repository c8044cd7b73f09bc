package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestNamesThatPassAreWarnedOf(t *testing.T) {
	for path, warned := range map[string]bool{
		"/dev/sdb": true, "/dev/sdaa1": true, "/dev/vdb": true, "/dev/nvme0n1": true, "/dev/nvme1n2p3": true, "/dev/dm-4": true, "/dev/loop7": true,
		"/dev/disk/by-id/wwn-0x5000c500": false, "/dev/mapper/vg-data": false, "/dev/vg/data": false, "/srv/images/sdb": false, "/dev/md/home": false,
	} {
		c := &Config{Source: &Source{Groups: []Group{{Disks: []Disk{{Name: "data", Path: path}}}}}}
		got := c.Warnings()
		if (len(got) == 1) != warned || warned && !strings.Contains(got[0], "groups[0].disks[0].path: "+path) {
			t.Errorf("%s: %q", path, got)
		}
	}
}

// A disk without a name of its own is known by its place on the bus.
func TestBothRolesAreWarnedOf(t *testing.T) {
	c := &Config{Source: &Source{}, Target: &Target{}}
	if got := c.Warnings(); len(got) != 1 || !strings.Contains(got[0], "a second redoubtd") {
		t.Errorf("%q", got)
	}
}

func TestNamesThatStay(t *testing.T) {
	dir := t.TempDir()
	link := func(dev, name string) {
		t.Helper()
		dev, name = filepath.Join(dir, dev), filepath.Join(dir, "disk", name)
		if err := errors.Join(os.WriteFile(dev, nil, 0o600), os.MkdirAll(filepath.Dir(name), 0o700), os.Symlink(dev, name)); err != nil {
			t.Fatal(err)
		}
	}
	link("vda", "by-path/pci-0000:00:04.0")
	link("vda", "by-id/virtio-root")
	link("vdb", "by-path/pci-0000:00:05.0")
	for dev, want := range map[string]string{"vda": "disk/by-id/virtio-root", "vdb": "disk/by-path/pci-0000:00:05.0", "vdc": ""} {
		if want != "" {
			want = filepath.Join(dir, want)
		}
		if got := aliasOf(filepath.Join(dir, "disk"), filepath.Join(dir, dev)); got != want {
			t.Errorf("%s: %q, want %q", dev, got, want)
		}
	}
}
