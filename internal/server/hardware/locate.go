package hardware

import (
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// Locate calls found for the ranges of the bottom disks that store a range of a block device. It follows
// partitions, linear volumes, dm-crypt and complete md mirrors. It reports whether found has accepted a
// copy of each byte.
func (s System) Locate(device string, e redoubt.Extent, found func(disk string, e redoubt.Extent) bool) bool {
	return stack{System: s, segments: s.segments, mirrors: true}.descend(s.Block(device), e, found)
}

// stack is the layers of storage above the disks.
type stack struct {
	System
	segments func(sysfs.Device) []segment
	mirrors  bool // md mirrors are followed
}

func (s stack) descend(dev sysfs.Device, e redoubt.Extent, found func(string, redoubt.Extent) bool) (complete bool) {
	shifted := func(sectors uint64) redoubt.Extent {
		return redoubt.Extent{Off: e.Off + sectors*redoubt.SectorSize, Len: e.Len}
	}
	switch {
	case e.Empty() || e.End() > number(dev, "size")*redoubt.SectorSize:
		return false
	case dev.Whole() != dev:
		start := number(dev, "start")
		return start > 0 && s.descend(dev.Whole(), shifted(start), found)
	case s.isBottom(dev):
		return found(dev.Name(), e)
	case s.mirrors && isIdleMirror(dev):
		for _, name := range links(dev, "slaves") {
			member := sysfs.Device(filepath.Join(string(dev), "md", "dev-"+name))
			if member.Attribute("slot") != "none" { // a spare has no data
				complete = s.descend(s.Block(name), shifted(number(member, "offset")), found) || complete
			}
		}
		return complete
	}
	located := uint64(0)
	for _, g := range s.segments(dev) {
		part := e.Intersect(g.Extent)
		if !part.Empty() && s.descend(s.resolve("/sys/dev/block/"+g.lower), redoubt.Extent{Off: part.Off - g.Off + g.lowerOff, Len: part.Len}, found) {
			located += part.Len
		}
	}
	return located == e.Len
}

// isIdleMirror is false during a rebuild, which the next boot continues before it can be tracked.
func isIdleMirror(dev sysfs.Device) bool {
	return dev.Attribute("md/level") == "raid1" && dev.Attribute("md/degraded") == "0" && dev.Attribute("md/sync_action") == "idle"
}
