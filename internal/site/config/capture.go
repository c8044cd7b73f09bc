package config

import (
	"regexp"
	"slices"
	"strconv"
	"time"
)

// The values of capture.mode.
const (
	CaptureContinuous = "continuous"
	CaptureSnapshot   = "snapshot"
)

// The keys of Capture, as in GroupKeys.
const (
	KeyCaptureMode     = "capture.mode"
	KeyCaptureInterval = "capture.interval"
	KeyCaptureVM       = "capture.vm"
	KeyCaptureExclude  = "capture.exclude"
	KeyCaptureServer   = "capture.server"
)

// Capture says how a group learns of the changes to its disks.
type Capture struct {
	Mode     string   `yaml:"mode"`     // `continuous` (Redoubt serves the disks) or `snapshot` (a VM keeps its own disks). It is fixed when the group is created; a policy sets the default of `redoubt vm protect`.
	Interval Duration `yaml:"interval"` // With `snapshot`: time between two recovery points, 1s to 24h.
	VM       string   `yaml:"vm"`       // With `snapshot`: UUID of the libvirt domain. `redoubt vm protect` sets it.
	Exclude  []string `yaml:"exclude"`  // With `snapshot`: targets of the VM's disks that are not added to the group.
	Server   bool     `yaml:"server"`   // With `snapshot`: the group is this whole host. `redoubt server protect` sets it.
	Hold     Duration `yaml:"hold"`     // For a server: the longest pause of its writes when a recovery point cannot be made without one, up to 10s. 0 never pauses them.
}

// Every returns the time between two cuts, or 0 with continuous capture.
func (c Capture) Every() time.Duration {
	if c.Mode != CaptureSnapshot {
		return 0
	}
	return c.Interval.Std()
}

// Captured reports whether the disk is read from snapshots of a VM.
func (d Disk) Captured() bool { return d.CapturedSize > 0 }

var canonicalUUID = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

func (k *checker) capture(key string, c Capture) {
	k.oneOf(key+".mode", c.Mode, CaptureContinuous, CaptureSnapshot)
	k.duration(key+".interval", c.Interval, Duration(time.Second), Duration(24*time.Hour))
	k.duration(key+".hold", c.Hold, 0, Duration(10*time.Second))
	if c.VM != "" && !canonicalUUID.MatchString(c.VM) {
		k.Add(key+".vm", strconv.Quote(c.VM)+" is not a UUID in lower case", "use the output of virsh domuuid")
	}
}

// captureFits checks the capture mode against the group's disks and other settings.
func (k *checker) captureFits(key string, g Group) {
	snapshot := g.Capture.Mode == CaptureSnapshot
	if !snapshot && g.Capture.Mode != CaptureContinuous {
		return // capture reports it
	}
	if snapshot != slices.ContainsFunc(g.Disks, Disk.Captured) {
		k.Add(key+".capture.mode", "the group's disks are not set up for "+g.Capture.Mode+" capture", "to change the mode of a VM, run redoubt vm release, then redoubt vm protect with --capture")
		return
	}
	if !snapshot && g.Capture.VM != "" {
		k.Add(key+".capture.vm", "applies only to snapshot capture", "remove the key")
	}
	if g.Capture.Server && (!snapshot || g.Capture.VM != "") {
		k.Add(key+".capture.server", "applies only to snapshot capture without capture.vm", "remove the key, and run redoubt server protect")
	}
	if snapshot && g.Lease != 0 {
		k.Add(key+".lease", "does not apply to snapshot capture, which cannot hold back the VM's writes", "remove the key, or use continuous capture")
	}
	if snapshot && g.Link.FirstCopy == "seed" {
		k.Add(key+".link.first_copy", "a VM with snapshot capture cannot be seeded", "let the first copy run over the network, or use continuous capture")
	}
	if snapshot && g.NBD.Listen != "" {
		k.Add(key+".nbd.listen", "does not apply to snapshot capture, which serves no disks", "remove the key, or use continuous capture")
	}
}

func (k *checker) capturedDisk(key string, d Disk) {
	if d.Path != "" {
		k.Add(key+".path", "cannot be combined with captured_size", "remove the path; libvirt knows where the VM's disks are")
	}
	if d.CapturedSize%512 != 0 {
		k.Add(key+".captured_size", "is not a multiple of 512 bytes", "use the capacity that virsh domblkinfo shows")
	}
}
