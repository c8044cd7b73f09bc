package guest

import (
	"context"
	_ "embed"
	"maps"
	"os"
	"path/filepath"
)

//go:embed iscsi.sh
var iscsiScript []byte

// BootISCSI is like BootOnline for a guest that is both an iSCSI target and an initiator. It has LIO,
// NBD and loop devices, libiscsi's tools, open-iscsi and sg_persist. c may add the programs of ntfs-3g,
// qemu-utils and udev. The guest's file /iscsi.sh defines shell functions that use open-iscsi.
func BootISCSI(ctx context.Context, dir string, c Contents, network string, qemu ...string) (*Machine, error) {
	script := filepath.Join(dir, "iscsi.sh")
	if err := os.WriteFile(script, iscsiScript, 0o644); err != nil {
		return nil, err
	}
	files := map[string]string{"iscsi.sh": script}
	maps.Copy(files, c.Files)
	c.Files = files
	c.packages = []string{"busybox-static", "libiscsi-bin", "ntfs-3g", "open-iscsi", "qemu-utils", "sg3-utils", "udev"}
	c.Modules = append([]string{"nbd", "loop", "fuse", "virtio_blk", "ext4", "iscsi_target_mod", "target_core_iblock", "iscsi_tcp", "sd_mod"}, c.Modules...)
	c.Programs = append([]string{"bin/iscsi-test-cu", "bin/iscsi-inq", "bin/iscsi-ls", "bin/iscsi-perf", "bin/iscsi-readcapacity16",
		"sbin/iscsid", "sbin/iscsiadm", "bin/sg_persist"}, c.Programs...)
	m, err := BootOnline(ctx, dir, c, network, append([]string{"-cpu", "qemu64,-cx16", "-m", "1536"}, qemu...)...)
	if err != nil {
		return nil, err
	}
	if _, err := m.Run(ctx, "mkdir -p /run/lock /etc/iscsi /var/lib && echo root:x:0:0::/:/bin/sh >/etc/passwd && mount -t configfs configfs /sys/kernel/config"); err != nil {
		m.Kill()
		return nil, err
	}
	return m, nil
}
