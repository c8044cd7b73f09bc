package sysfs

import (
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Loop is an attached loop device, and the part of a file that it shows. Only the file's name is
// known, because a look at the file may have to wait for a disk that this process is about to serve.
type Loop struct {
	Node     string
	File     string
	part     redoubt.Extent
	writable bool
}

// Loops is a list of loop devices.
type Loops []Loop

// AttachedLoops returns all loop devices that have a file.
func AttachedLoops() (loops Loops) {
	attached, _ := filepath.Glob("/sys/block/loop*/loop") // the pattern is valid
	for _, dir := range attached {
		if l := Device(filepath.Dir(dir)).Loop(); l.File != "" {
			loops = append(loops, l)
		}
	}
	return loops
}

// Loop returns a Loop without a file unless d is an attached loop device, or a partition of one.
func (d Device) Loop() Loop {
	whole := d.Whole()
	part := redoubt.Extent{Off: whole.number("loop/offset") + d.number("start")*redoubt.SectorSize, Len: d.number("size") * redoubt.SectorSize}
	return Loop{Node: whole.Node(), File: whole.Attribute("loop/backing_file"), part: part, writable: d.number("ro") == 0}
}

// WritableOver returns the node of a writable loop device over the file at path, or "".
func (loops Loops) WritableOver(path string) string {
	if name, err := filepath.EvalSymlinks(path); err == nil {
		path = name
	}
	for _, l := range loops {
		if l.writable && l.File == path {
			return l.Node
		}
	}
	return ""
}

// WritableSharing returns the node of another writable loop device that shows some of the same bytes as d, or "".
func (loops Loops) WritableSharing(d Device) string {
	own := d.Loop()
	if strings.HasSuffix(own.File, " (deleted)") { // several files can have had that name
		return ""
	}
	for _, l := range loops {
		overlaps := l.File == own.File && !l.part.Intersect(own.part).Empty()
		if overlaps && l.writable && l.Node != own.Node {
			return l.Node
		}
	}
	return ""
}
