package service

import (
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/target/export"
)

// The shell chooses between the kernel's client and nbdfuse, because the daemon's sandbox hides the kernel's modules.
const (
	mountScript = `uri={uri}
dir={dir}
if modprobe -q nbd; then disk=$(redoubt disk attach "$uri"); else
  mkdir -p /run$dir; nbdfuse /run$dir/nbd "$uri" &
  while kill -0 $! && [ ! -e /run$dir/nbd ]; do sleep 0.1; done
  disk=$(losetup -fP --show /run$dir/nbd); fi
if blkid -p "$disk" | grep -q '"xfs"'; then options=nouuid; else options=defaults; fi
mkdir -p $dir && mount -o $options "$disk" $dir  # with partitions: ${disk}p1`
	unmountScript = `dir={dir}; disk=$(findmnt -no SOURCE $dir | grep -Eo '^/dev/(loop|nbd)[0-9]+')
umount $dir && case $disk in
  /dev/loop*) losetup -d $disk; umount -l /run$dir ;;
  *) redoubt disk detach $disk ;; esac`
)

// addMountCommands says how to mount the disks of an export, unless they are for a VM that runs on them.
func addMountCommands(x *adminv1.Export) {
	for _, d := range x.Disks {
		if x.Placement != nil || d.Name == vm.DefinitionDisk {
			continue
		}
		dir := "/mnt/" + x.Group + "-" + d.Name
		if x.Kind == string(export.KindTest) {
			dir += "-" + x.Id
		}
		fill := strings.NewReplacer("{uri}", shell.Quote(d.Uri), "{dir}", shell.Word(dir))
		x.MountCommands = append(x.MountCommands, strings.Split(fill.Replace(mountScript), "\n")...)
		x.UnmountCommands = append(x.UnmountCommands, strings.Split(fill.Replace(unmountScript), "\n")...)
	}
}
