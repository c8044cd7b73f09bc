package hardware

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/server"
)

var notADisk = regexp.MustCompile(`^((loop|ram|zram|nbd|dm-|sr|fd|zd|drbd|mtdblock|mmcblk\d+boot)\d+|md[\d_].*)$`)

// Disks returns the disks at the bottom of the storage stack, each named after its device.
func (s System) Disks() ([]server.Disk, error) { return s.DisksWithoutReading(nil) }

// DisksWithoutReading is like Disks, but takes the ContentID of these disks from an earlier result. So an
// excluded disk can sleep, or hang.
func (s System) DisksWithoutReading(earlier []server.Disk) ([]server.Disk, error) {
	entries, err := os.ReadDir(s.Path("/sys/block"))
	if err != nil {
		return nil, &redoubt.Error{Op: "list the disks", Err: err, Hint: "mount sysfs at /sys"}
	}
	queues := map[string][]string{}
	var bottom []sysfs.Device
	for _, e := range entries {
		dev := s.Block(e.Name())
		if s.isBottom(dev) && number(dev, "size") > 0 {
			bottom = append(bottom, dev)
		}
		if disk := sysfs.NVMeNamespace(dev.Name()); disk != dev.Name() {
			queues[disk] = append(queues[disk], dev.Name())
		} else if isMultipath(dev) {
			queues[dev.Name()] = links(dev, "slaves")
		}
	}
	var disks []server.Disk
	for _, dev := range bottom {
		d := s.describe(dev, queues[dev.Name()])
		same := func(k server.Disk) bool { return sameDevice(k, d) && sameSize(k, d) && k.Serial == d.Serial }
		if i := slices.IndexFunc(earlier, same); i >= 0 {
			d.ContentID = earlier[i].ContentID
		} else {
			d.ContentID = contentID(s.Path(dev.Node()))
		}
		disks = append(disks, d)
	}
	return disks, nil
}

func (s System) isBottom(dev sysfs.Device) bool {
	if isMultipath(dev) {
		return true
	}
	if notADisk.MatchString(dev.Name()) || dev.Whole() != dev {
		return false
	}
	isPath := number(dev, "hidden") == 1 || slices.ContainsFunc(links(dev, "holders"), func(name string) bool { return isMultipath(s.Block(name)) })
	return !isPath && len(links(dev, "slaves")) == 0
}

func isMultipath(dev sysfs.Device) bool {
	return strings.HasPrefix(dev.Name(), "dm-") && strings.HasPrefix(dev.Attribute("dm/uuid"), "mpath-")
}

func (s System) describe(dev sysfs.Device, paths []string) server.Disk {
	d := server.Disk{
		Name: dev.Name(), Device: dev.Name(), Queues: paths,
		Size:           number(dev, "size") * redoubt.SectorSize,
		Sector:         uint32(number(dev, "queue/logical_block_size")),
		PhysicalSector: uint32(number(dev, "queue/physical_block_size")),
	}
	if paths == nil {
		d.Queues = []string{d.Device}
	}
	queue := s.Block(d.Queues[0])
	d.Serial, d.WWID = serial(queue), identifier(cmp.Or(queue.Attribute("wwid"), queue.Attribute("device/wwid")))
	switch {
	case cmp.Or(dev.Attribute("queue/zoned"), "none") != "none":
		d.Unsupported = "it is a zoned disk"
	case number(dev, "queue/dax") == 1:
		d.Unsupported = "it is persistent memory, which programs can write directly"
	case len(links(queue, "mq")) == 0:
		d.Unsupported = "its driver bypasses the kernel's request queues"
	case d.Size > redoubt.MaxDiskSize:
		d.Unsupported = fmt.Sprintf("it is larger than %d TiB", redoubt.MaxDiskSize>>40)
	}
	return d
}

func serial(dev sysfs.Device) string {
	const header = 4 // of a SCSI page of vital product data
	if page := dev.Attribute("device/vpd_pg80"); len(page) > header {
		return identifier(page[header:])
	}
	return identifier(cmp.Or(dev.Attribute("serial"), dev.Attribute("device/serial")))
}

// identifier removes the padding and the unprintable bytes from a text of a device's firmware.
func identifier(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }), " ")
}

// Block returns the disk, partition or mapping with the given kernel name.
func (s System) Block(name string) sysfs.Device { return s.resolve("/sys/class/block/" + name) }

// resolve follows one symbolic link. It runs before each cut, and filepath.EvalSymlinks would examine
// each of a dozen directories.
func (s System) resolve(link string) sysfs.Device {
	link = s.Path(link)
	to, err := os.Readlink(link)
	if err != nil {
		return sysfs.Device(link) // a device that is gone has no attributes
	} else if !filepath.IsAbs(to) {
		to = filepath.Join(filepath.Dir(link), to)
	}
	return sysfs.Device(to)
}

// DeviceAt returns the kernel's name of the block device at a path in /dev, or "" if there is none.
func (s System) DeviceAt(path string) string {
	if !strings.HasPrefix(path, "/dev/") {
		return ""
	}
	node := s.resolve(path)
	if node.Name() != filepath.Base(path) { // without udev, LVM's links lead to /dev/mapper
		path = "/dev" + strings.TrimPrefix(string(node), s.Path("/dev"))
	}
	if dev := s.Block(node.Name()); dev.Attribute("dev") != "" && s.Path(dev.Node()) == string(node) {
		return dev.Name()
	}
	for _, dir := range s.Glob("/sys/block/dm-*") { // without udev, /dev/mapper has no links
		if "/dev/mapper/"+s.Text(dir+"/dm/name") == path {
			return filepath.Base(dir)
		}
	}
	return ""
}

// Beneath returns the kernel's names of the bottom disks that store a block device.
func (s System) Beneath(name string) []string {
	dev := s.Block(name).Whole()
	if dev.Attribute("dev") != "" && s.isBottom(dev) {
		return []string{dev.Name()}
	}
	var disks []string
	for _, lower := range links(dev, "slaves") {
		disks = append(disks, s.Beneath(lower)...)
	}
	slices.Sort(disks)
	return slices.Compact(disks)
}

// DeviceNumbered returns the kernel's name of the block device with the number MAJOR:MINOR, or "".
func (s System) DeviceNumbered(number string) string {
	if dev := s.resolve("/sys/dev/block/" + number); dev.Attribute("dev") != "" {
		return dev.Name()
	}
	return ""
}

// Mounts returns the system's mounts, oldest first.
func (s System) Mounts() []sysfs.Mount { return sysfs.ParseMounts(s.Text("/proc/self/mountinfo")) }

// MountedAt returns the kernel's name of the block device that is mounted at dir, or "".
func (s System) MountedAt(dir string) (name string) {
	for _, m := range s.Mounts() {
		if m.Point != dir {
			continue
		}
		if name = s.DeviceNumbered(m.Number); name == "" {
			name = s.DeviceAt(m.Source) // Btrfs has device numbers of its own
		}
	}
	return name
}

func number(dev sysfs.Device, attribute string) uint64 {
	n, _ := strconv.ParseUint(dev.Attribute(attribute), 10, 64)
	return n
}

// links returns the names in one of a device's directories.
func links(dev sysfs.Device, dir string) (names []string) {
	entries, _ := os.ReadDir(filepath.Join(string(dev), dir)) // not every kind of device has it
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
