package attachment

import (
	"context"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/blockdev"
)

func (d Disk) detach(ctx context.Context, force bool) error {
	device, detach := d.Device(), blockdev.Detach
	if device == "" {
		return os.RemoveAll(d.rule())
	}
	if force {
		detach = blockdev.DetachForce
	}
	unmap(ctx, filepath.Base(device))
	if err := detach(device); err != nil {
		return err
	}
	return d.unname(ctx, device)
}

// unmap deactivates the logical volumes on a device and on its partitions. They hold it also
// when they are not mounted, and a shutdown would wait for a daemon that is gone.
func unmap(ctx context.Context, device string) {
	for _, pattern := range []string{"holders/dm-*", device + "p*/holders/dm-*"} {
		holders, _ := filepath.Glob(filepath.Join("/sys/block", device, pattern))
		for _, holder := range holders {
			unmap(ctx, filepath.Base(holder))
			_ = run(ctx, "dmsetup", "remove", "--retry", "/dev/"+filepath.Base(holder)) // one that is used stays, and the detach says so
		}
	}
}
