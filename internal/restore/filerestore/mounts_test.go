package filerestore

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

func TestVolumesOfDevices(t *testing.T) {
	dir := t.TempDir()
	c := exec.Command("bash", "-ec", `mkdir -p nbd0 sda/sda2 sdb; echo 2 >sda/sda2/partition
		dm() { mkdir -p $1/{dm,slaves}; echo $2 >$1/dm/uuid; echo $3 >$1/dm/name; ln -s $PWD/$4 $1/slaves; }
		dm lv LVM-x my--vg-my--root sda/sda2; dm pool LVM-x-tpool vg-pool-tpool nbd0; dm thin LVM-y vg-home pool
		dm luks CRYPT-x a-b nbd0; dm inluks LVM-z vg-root luks; dm part part3-x nbd0p3 nbd0`)
	if c.Dir = dir; c.Run() != nil {
		t.Fatal("cannot create the devices")
	}
	names := diskNames{"/dev/nbd0": "data", "/dev/sda": "system", "/run/shop/logs": "logs"}
	for device, want := range map[string]string{"nbd0": "data", "sda/sda2": "system:2", "sdb": "", "lv": "system:2/my-root",
		"thin": "data/home", "luks": "", "inluks": "", "part": "data:3"} {
		if got := names.volume(sysfs.Device(dir + "/" + device)); got != want {
			t.Errorf("%s is the volume %q, want %q", device, got, want)
		}
	}
	for uid, want := range map[int]string{os.Geteuid(): "logs", os.Geteuid() + 1: ""} {
		if got := names.mountedAt(sysfs.Mount{Number: "0:50", Type: "fuse.ext4", Source: "/run/shop/logs", Options: fmt.Sprint("rw,user_id=", uid)}); got != want {
			t.Errorf("the FUSE mount of user %d is the volume %q, want %q", uid, got, want)
		}
	}
}

func TestPathsOfAWholeServer(t *testing.T) {
	h := &Host{disks: []string{"sda"}, mounts: []mount{{sysfs.Mount{Point: "/"}, "/sda:2/@"}, {sysfs.Mount{Point: "/shop"}, "/sda:3"}, {sysfs.Mount{Point: "/shop/nfs"}, ""}}}
	for typed, want := range map[string]string{"": "/", "/": "/", "/etc/fstab": "/sda:2/@/etc/fstab", "/sda:1/EFI": "/sda:1/EFI",
		"/shop/": "/sda:3", "/shopping": "/sda:2/@/shopping", "/shop/nfs/a": "/shop/nfs/a"} {
		if got := h.VolumePath(typed); got != want {
			t.Errorf("%q is %q, want %q", typed, got, want)
		}
	}
}
