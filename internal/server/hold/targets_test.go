package hold

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

func TestTargets(t *testing.T) {
	sys := t.TempDir()
	t.Chdir(sys)
	// Each entry has a device, the word that stands for its number, and the devices on top of it.
	for _, entry := range []string{"sda disk", "sda/sda1 boot", "sda/sda2 part dm-0", "sdb mirror dm-0", "sdc btrfs", "loop0 image",
		"dm-0 crypt dm-1 dm-2 dm-3", "dm-1 root", "dm-2 swap", "dm-3 raw"} {
		f := strings.Fields(entry)
		err := errors.Join(os.MkdirAll(f[0]+"/holders", 0o700), os.WriteFile(f[0]+"/dev", []byte(f[1]), 0o600))
		if strings.HasPrefix(f[0], "dm-") {
			err = errors.Join(err, os.Mkdir(f[0]+"/dm", 0o700), os.WriteFile(f[0]+"/dm/name", []byte(f[1]), 0o600))
		}
		for _, upper := range f[2:] {
			err = errors.Join(err, os.Symlink(sys+"/"+upper, f[0]+"/holders/"+upper))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s := storage{sys: sys, loops: sysfs.Loops{{Node: "/dev/loop0", File: "/bootleg.img"}}, mounts: []sysfs.Mount{
		{Number: "0:5", Point: "/dev"}, {Number: "root", Point: "/"}, {Number: "root", Point: "/usr"}, {Number: "boot", Point: "/boot"},
		{Number: "image", Point: "/mnt"}, {Number: "0:40", Point: "/srv", Source: "/dev/sdc"}}}
	for _, c := range []struct {
		mode               Mode
		disks, swaps, want string
	}{
		{Pause, "sda sdb", "/dev/dm-2", "[filesystem boot volume root volume raw]"},
		{Pause, "sdb", "/dev/dm-2 /swap.img", "[filesystem root volume raw]"},
		{Pause, "sdb", "/dev/dm-2 /dev/loop0", "[filesystem root volume raw]"},
		{Pause, "sdc", "", "[filesystem 0:40]"},
		{Freeze, "sda sdb", "", "[filesystem boot filesystem image filesystem root]"},
	} {
		s.swaps = strings.Fields(c.swaps)
		if got, err := s.targets(c.mode, strings.Fields(c.disks)); err != nil || fmt.Sprint(got) != c.want {
			t.Errorf("%+v: got %v, %v", c, got, err)
		}
	}
	if _, err := s.targets(Pause, []string{"sdz"}); !errors.Is(err, redoubt.ErrNotFound) {
		t.Errorf("a missing disk: %v", err)
	}
}
