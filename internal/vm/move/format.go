package move

import (
	"context"
	"fmt"
	"slices"
)

// Formats are the image formats that Release can write.
var Formats = []string{"raw", "qcow2", "vmdk", "vdi"}

// releaseFormat returns the format of the image that a released disk gets, "" for raw. It tells the
// operator if that may not be the format that the disk had before it was protected.
func (pl *planner) releaseFormat(k *disk) string {
	format, known := pl.Formats[k.Export]
	switch {
	case pl.options.Format != "":
		format = pl.options.Format
	case pl.options.VolumeGroup != "":
		if known && format != "raw" {
			pl.report.Warn(fmt.Sprintf("disk %s will be raw, not its original format %s, because it is moving to a logical volume", k.Target, format))
		}
		format = "raw"
	case !known:
		pl.report.Warn(fmt.Sprintf("the original format of %s was not recorded, so it becomes raw; --format qcow2 gives an image that can hold snapshots", k.Target))
		format = "raw"
	case !slices.Contains(Formats, format):
		pl.report.Warn(fmt.Sprintf("disk %s had the format %s before it was protected; Redoubt cannot write that format, so the disk becomes qcow2", k.Target, format))
		format = "qcow2"
	}
	if format == "raw" {
		return ""
	}
	return format
}

// hasMetadata reports whether the move writes an image that is not raw.
func (p *plan) hasMetadata() bool {
	return p != nil && slices.ContainsFunc(p.Disks, func(k disk) bool { return k.Image.Format != "" })
}

// virtualSize returns the size of the disk in an image that no machine is writing to.
func virtualSize(ctx context.Context, path, format string) (uint64, error) {
	var info struct {
		Size uint64 `json:"virtual-size"`
	}
	err := askTool(ctx, &info, "qemu-img", "info", "--force-share", "--output=json", "-f", format, path)
	return info.Size, err
}
