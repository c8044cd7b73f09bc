package move

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

const lvmInit = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin:/sbin DM_DISABLE_UDEV=1
mkdir -p /run/lock
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
while read -r module; do insmod "/$module"; done </modules
truncate -s 64M /pv && losetup /dev/loop0 /pv && lvm vgcreate pool /dev/loop0
lvm lvcreate --name web-vda-protected --size 4m pool
GUEST_VOLUME_GROUP=pool /bin/move.test -test.run '^TestVolumeGroup$' -test.v
poweroff -f
`

// The test runs itself in a guest, which has a device mapper and no volumes to lose.
func TestVolumeGroup(t *testing.T) {
	if group := os.Getenv("GUEST_VOLUME_GROUP"); group != "" {
		useVolumeGroup(t, group)
		return
	}
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil || testing.Short() {
		t.Skip("no guest: -short, or no QEMU")
	}
	self, err := os.Executable()
	must(t, err)
	initrd := filepath.Join(t.TempDir(), "initrd")
	kernel, err := guest.Image(t.Context(), initrd, guest.Contents{Init: []byte(lvmInit), Modules: []string{"loop", "dm_mod"},
		Programs: []string{"sbin/lvm"}, Files: map[string]string{"bin/move.test": self}})
	if errors.Is(err, guest.ErrNoPackages) {
		t.Skip(err)
	}
	must(t, err)
	ctx, cancel := guest.WithPatience(t.Context())
	defer cancel()
	out, err := exec.CommandContext(ctx, "qemu-system-x86_64", "-accel", "tcg", "-m", "512", "-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot",
		"-kernel", kernel, "-initrd", initrd, "-append", "console=ttyS0 quiet panic=-1 no_timer_check cryptomgr.notests").CombinedOutput()
	if !bytes.Contains(out, []byte("--- PASS")) {
		t.Fatalf("%v\n%s", err, out)
	}
}

func useVolumeGroup(t *testing.T, group string) {
	ctx := t.Context()
	place := func(size uint64) (image, error) {
		p := &plan{Direction: protect, Disks: []disk{{Target: "vda", Image: image{Size: size}}}}
		err := (&placer{Host: &Host{report: logged{t}}, domain: &libvirt.Domain{Name: "web"}, plan: p, volumeGroup: group}).placeInVolumeGroup(ctx)
		return p.Disks[0].Image, err
	}
	for size, hint := range map[uint64]string{64 << 20: "extend", 5 << 20: "blockresize web vda 8388608B"} {
		if _, err := place(size); !strings.Contains(redoubt.Hint(err), hint) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	im, err := place(8 << 20)
	must(t, err)
	must(t, errors.Join(im.create(ctx), im.create(ctx), im.sync()))
	f, err := os.Open(im.Path)
	must(t, err)
	if size, _ := f.Seek(0, io.SeekEnd); size != 8<<20 {
		t.Errorf("%s has %d bytes", im.Path, size)
	}
	must(t, errors.Join(f.Close(), im.remove(ctx), im.remove(ctx)))
	if g, err := readVolumeGroup(ctx, group); err != nil || len(g.volumes) != 1 || !g.has("web-vda-protected") {
		t.Errorf("want the volume that was there before, alone: %+v, %v", g, err)
	}
}

type logged struct{ t *testing.T }

func (l logged) Say(format string, v ...any)   { l.t.Logf(format, v...) }
func (l logged) Warn(warnings ...string)       { l.t.Log(warnings) }
func (logged) Progress(string, uint64, uint64) {}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
