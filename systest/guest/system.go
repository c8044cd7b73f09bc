package guest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

const systemInit = `#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
while read -r module; do insmod "/$module"; done </modules
mount -t ext4 /dev/vda /mnt
cp /bin/redoubt* /mnt/usr/bin/
cp /serve.sh /mnt/
[ ! -d /usr/share ] || cp -r /usr/share /mnt/usr/
cp /*.service /mnt/etc/systemd/system/
printf '[Unit]\nAfter=multi-user.target\n[Service]\nExecStart=/bin/sh /serve.sh\n' >/mnt/etc/systemd/system/serve.service
for unit in ssh.service e2scrub_reap.service getty.target timers.target; do ln -sf /dev/null /mnt/etc/systemd/system/$unit; done
printf '[Journal]\nForwardToKMsg=yes\nMaxLevelKMsg=info\n' >/mnt/etc/systemd/journald.conf
dmesg -n 7
ln -sf ../serve.service /mnt/etc/systemd/system/multi-user.target.wants/
exec switch_root /mnt /sbin/init
`

// System is a guest with systemd, udev and device mapper, whose disks outlive a boot.
type System struct {
	Dir   string            // a short path
	Root  string            // the first disk is made of this Debian tree, at the first boot
	Disks []string          // raw images: /dev/vdb and so on
	Files map[string]string // as in Contents; bin/redoubt*, usr/share and *.service are installed
	QEMU  []string          // further arguments
}

// Boot starts the system, without a network, and waits until it takes commands.
func (s System) Boot(ctx context.Context) (*Machine, error) {
	root := filepath.Join(s.Dir, "root.img")
	if _, err := os.Stat(root); errors.Is(err, os.ErrNotExist) {
		if _, err := run(ctx, s.Dir, "mke2fs", "-q", "-t", "ext4", "-d", s.Root, root, "8G"); err != nil {
			return nil, err
		}
	}
	var drives []string
	for _, d := range append([]string{root}, s.Disks...) {
		drives = append(drives, "-drive", "if=virtio,format=raw,cache=unsafe,file="+d)
	}
	return start(ctx, s.Dir, Contents{Init: []byte(systemInit), Files: s.Files,
		Modules: []string{"virtio_pci", "virtio_blk", "virtio_console", "nbd", "ext4", "crc32c_generic", "raid1", "dm_raid"}}, append(drives, s.QEMU...)...)
}

// Shutdown ends a System properly.
func (m *Machine) Shutdown(ctx context.Context) error {
	m.Run(ctx, "systemctl poweroff") // its answer may not come
	defer m.Kill()
	select {
	case <-m.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the guest does not shut down: %w\n%s", ctx.Err(), m.Console())
	}
}
